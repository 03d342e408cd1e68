"""``--set``: single values on top of all others of a release."""

import re
from collections.abc import Collection, Sequence
from typing import Any, Final

import click

from lockflight.api.release import ChartComponent, EnvironmentValues, ReleaseSpec
from lockflight.policy.plans.release_values import (
    ValuePath,
    by_path,
    component_layers,
    from_layers,
    selects_image,
    values_in,
    with_value,
    yielding,
)

FORM: Final = "[[ENV][/COMPONENT]:]PATH=VALUE"
_EVERYWHERE: Final = "*"
_KEY: Final = r"(?:\\\.|[^\s\\.=:\[\]])+"
# An unset variable must neither empty a tag nor give one environment's value to all.
_SETTING: Final = re.compile(
    rf"(?:(?!:)(?P<environment>[-a-z0-9]*|\*)(?:/(?P<component>[-a-z0-9]+))?:)?(?P<path>{_KEY}(?:\.{_KEY})*)=(?P<text>.+)",
    re.DOTALL,
)
_WORDS: Final = {"true": True, "false": False, "null": None}


def with_settings(spec: ReleaseSpec, given: Sequence[str], environments: Collection[str]) -> ReleaseSpec:
    """``spec`` with the values of ``--set``. ``environments`` is empty if unknown. Raises click.UsageError."""
    for text in given:
        setting = _SETTING.fullmatch(text)
        if setting is None:
            msg = f"--set: write {FORM}, such as image.tag=1.4.1; lists and empty values need --values"
            raise click.UsageError(msg)
        try:
            spec = _with_setting(spec, setting, environments)
        except click.UsageError as error:
            msg = f"--set {text.partition('=')[0]}: {error.message}"
            raise click.UsageError(msg) from error
    return spec


def _with_setting(spec: ReleaseSpec, setting: re.Match[str], environments: Collection[str]) -> ReleaseSpec:
    part, entries = _component(spec, setting["component"]), dict(spec.environments or {})
    path = tuple(key.replace("\\.", ".") for key in re.findall(_KEY, setting["path"]))
    place = None if setting["environment"] == _EVERYWHERE else setting["environment"]
    before = _values_at(spec, part, path, [place] if place else ["", *entries])
    value = _typed(setting["text"], is_text=selects_image(path) or any(isinstance(each, str) for each in before))
    if place:
        if environments and place not in environments:
            msg = f"there is no environment {place}: use one of {', '.join(sorted(environments))}, or /COMPONENT"
            raise click.UsageError(msg)
        own = entries.get(place, EnvironmentValues())
        layers = component_layers(own)
        layers[part.name] = with_value(layers.get(part.name), path, value)
        return spec.with_fields(environments=entries | {place: from_layers(own.values, layers)})
    if not setting["environment"] and not selects_image(path) and any(each != before[0] for each in before):
        rest = f"/{part.name}:{setting['path']}=VALUE"
        msg = f"it differs by environment: write ENV{rest} for one, or '{_EVERYWHERE}{rest}' for all"
        raise click.UsageError(msg)
    components = tuple(
        each.with_fields(values=with_value(each.values, path, value)) if each.name == part.name else each
        for each in spec.components or spec.parts()
    )
    is_alone = len(spec.parts()) == 1
    entries = {name: yielding(own, part.name, {path: value}, is_alone=is_alone) for name, own in entries.items()}
    return spec.with_fields(chart=None, components=components, environments=entries or None)


def _component(spec: ReleaseSpec, name: str | None) -> ChartComponent:
    charts = [part for part in spec.parts() if not part.manifests]
    if not charts:
        msg = "manifests take no values: change their overlay, and give --manifests"
        raise click.UsageError(msg)
    meant = [part for part in charts if name in (None, part.name)]
    if len(meant) != 1:
        msg = f"write /COMPONENT:PATH=VALUE, with one of {', '.join(part.name for part in charts)}"
        raise click.UsageError(msg)
    return meant[0]


def _values_at(spec: ReleaseSpec, part: ChartComponent, path: ValuePath, environments: Sequence[str]) -> list[Any]:
    """What the environments have at ``path``. Raises click.UsageError if their values have another shape."""
    found = []
    for name in environments:
        for other, value in by_path(values_in(spec, part, name)).items():
            if other == path:
                found.append(value)
            elif value is not None and other[: len(path)] == path[: len(other)]:
                msg = f"component {part.name} has the value {'.'.join(other)} instead: set that one"
                raise click.UsageError(msg)
    return found


def _typed(text: str, *, is_text: bool) -> Any:
    """As Helm reads it, but a text stays one: a chart would print the tag 20261230 as 2.026123e+07."""
    if re.search(rf"(?<!\\),{_KEY}(\.{_KEY})*=", text):
        msg = "repeat --set for each value, or write \\, for a comma in this one"
        raise click.UsageError(msg)
    if text == "null" or (text in _WORDS and not is_text):
        return _WORDS[text]
    is_number = not is_text and re.fullmatch(r"0|-?[1-9][0-9]{0,14}", text)
    return int(text) if is_number else text.replace("\\,", ",")
