"""Applies the options ``--set`` and ``--set-json`` to a release's spec: single Helm values on top of all others."""

import json
import re
from collections.abc import Collection, Sequence
from typing import Any, Final

import click

from lockflight.api.release import ChartComponent, EnvironmentValues, ReleaseSpec
from lockflight.policy.plans.values.file import PRINTED_WITH_EXPONENT, read_values_file, write_values_file
from lockflight.policy.plans.values.of_release import (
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
_KEY: Final = r"(?:\\\.|[^\s\\.,=:\[\]])+"
# An unset variable must neither empty a tag nor give one environment's value to all.
_SETTING: Final = re.compile(
    rf"(?:(?!:)(?P<environment>[-a-z0-9]*|\*)(?:/(?P<component>[-a-z0-9]+))?:)?(?P<path>{_KEY}(?:\.{_KEY})*)=(?P<text>.+)",
    re.DOTALL,
)
_WORDS: Final = {"true": True, "false": False, "null": None}
_WHOLE_NUMBER: Final = re.compile(r"(?P<sign>[-+]|(?!0.))0*(?P<digits>[0-9]{1,19})")
"""Helm takes 007 for text, but -007 for a number."""
_INT64: Final = range(-(2**63), 2**63)
_ESCAPED: Final = re.compile(r"\\(.)", re.DOTALL)


def with_settings(
    spec: ReleaseSpec, given: Sequence[str], environments: Collection[str], as_json: Sequence[str]
) -> ReleaseSpec:
    """``spec`` with the values of ``--set-json``, and then those of ``--set``, which is Helm's order.

    ``environments`` is empty if unknown. Raises click.UsageError.
    """
    for option, text in (*(("--set-json", each) for each in as_json), *(("--set", each) for each in given)):
        setting = _SETTING.fullmatch(text)
        if setting is None:
            msg = f"{option}: write {FORM}, such as pool.size=20; give a whole list or an empty text with --set-json"
            raise click.UsageError(msg)
        try:
            spec = _with_setting(spec, setting, environments, is_json=option == "--set-json")
        except click.UsageError as error:
            msg = f"{option} {text.partition('=')[0]}: {error.message}"
            raise click.UsageError(msg) from error
    return spec


def _subject(spec: ReleaseSpec, setting: re.Match[str]) -> tuple[ChartComponent, ValuePath, str | None]:
    """The component, the path, and the environment, which is None for all."""
    path = tuple(key.replace("\\.", ".") for key in re.findall(_KEY, setting["path"]))
    place = None if setting["environment"] == _EVERYWHERE else setting["environment"] or None
    return _component(spec, setting["component"]), path, place


def _with_setting(
    spec: ReleaseSpec, setting: re.Match[str], environments: Collection[str], *, is_json: bool
) -> ReleaseSpec:
    (part, path, place), entries = _subject(spec, setting), dict(spec.environments or {})
    before = _values_at(spec, part, path, [place] if place else ["", *entries])
    value = _from_json(setting["text"]) if is_json else _typed(setting, path, before)
    if place:
        if environments and place not in environments:
            msg = f"there is no environment {place}: use one of {', '.join(sorted(environments))}, or /COMPONENT"
            raise click.UsageError(msg)
        own = _with_own(entries.get(place, EnvironmentValues()), part, path, value)
        return spec.with_fields(environments=entries | {place: own})
    if not setting["environment"] and not selects_image(path) and any(each != before[0] for each in before):
        rest = f"/{part.name}:{setting['path']}=VALUE"
        msg = f"it differs by environment: write ENV{rest} for one, or '{_EVERYWHERE}{rest}' for all"
        raise click.UsageError(msg)
    components = tuple(
        each.with_fields(values=with_value(each.values, path, value)) if each.name == part.name else each
        for each in spec.components or spec.parts()
    )
    is_alone = len(spec.parts()) == 1
    # If an environment merely fell back to an unchanged value for all, that would look as if its own was forgotten.
    is_unchanged = by_path(part.values or {}).get(path, ...) == value
    for name, own in entries.items():
        had_own = by_path(values_in(spec, part, name)).get(path, value) != value
        entries[name] = yielding(own, part.name, {path: value}, is_alone=is_alone)
        if is_unchanged and had_own and spec.based_on:
            entries[name] = _with_own(entries[name], part, path, value)
    return spec.with_fields(chart=None, components=components, environments=entries or None)


def _with_own(own: EnvironmentValues, part: ChartComponent, path: ValuePath, value: Any) -> EnvironmentValues:
    layers = component_layers(own)
    return from_layers(own.values, layers | {part.name: with_value(layers.get(part.name), path, value)})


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


def _typed(setting: re.Match[str], path: ValuePath, before: Sequence[Any]) -> Any:
    """What to store, so that the chart renders it as with Helm's ``--set``. Raises click.UsageError if nothing does.

    Helm gets a release's values as a file, where each number is a float. A template prints a large one with an
    exponent, and ``toYaml`` puts quotes around its digits as text, so only the author knows which the chart needs.
    Where the chart is known to take digits as text, as for a tag, they stay text.
    """
    text = _unescaped(setting["text"])
    value, texts = as_helm_reads(text), [each for each in before if isinstance(each, str)]
    if not isinstance(value, int):
        return value
    is_large = abs(value) >= PRINTED_WITH_EXPONENT
    # As text, false and 0 would count as true in a condition.
    is_switch = isinstance(value, bool) or value == 0
    takes_digits = selects_image(path) or any(is_large or each.isdecimal() for each in texts)
    if takes_digits and not is_switch and str(value) == text:
        return text
    option = f"--set-json '{setting.string.partition('=')[0]}="
    as_text, as_typed = f"{option}{json.dumps(text)}'", f"{option}{json.dumps(value)}'"
    if is_large:
        msg = (
            f"a template would print this number with an exponent, like 1e+06: write {as_text}, or {as_typed} if the "
            "chart needs a number, as for toYaml or its schema"
        )
        raise click.UsageError(msg)
    if texts and (is_switch or str(value) != text):
        msg = f"it was text so far, but Helm reads this as {json.dumps(value)}: write {as_typed}, or {as_text} for text"
        raise click.UsageError(msg)
    return value


def _unescaped(text: str) -> str:
    """Remove backslashes as Helm does. Raises click.UsageError if Helm would not take the text for one value."""
    syntax = _ESCAPED.sub("_", text)
    if syntax.startswith("{"):
        msg = """give a list like --set-json 'hosts=["a","b"]', or write \\{ for a brace at the start of a text"""
    elif syntax.endswith(",") or not set(syntax.partition(",")[2]).isdisjoint("=["):
        msg = "repeat --set for each value, or write \\, for a comma in this one"
    elif syntax.endswith("\\"):
        msg = "write \\\\ for a backslash"
    else:
        return _ESCAPED.sub(r"\1", text)
    raise click.UsageError(msg)


def as_helm_reads(text: str) -> str | int | None:
    """The value that ``helm --set`` makes of a text."""
    if text.casefold() in _WORDS:
        return _WORDS[text.casefold()]
    found = _WHOLE_NUMBER.fullmatch(text)
    return number if found and (number := int(found["sign"] + found["digits"])) in _INT64 else text


def _from_json(text: str) -> Any:
    """Parse JSON with the numbers and the limits of a values file. Raises click.UsageError."""
    try:
        given = {"value": json.loads(text)}
        # Unlike Helm, Python reads NaN and infinite numbers.
        json.dumps(given, allow_nan=False)
        value = read_values_file(write_values_file(given))["value"]
    except (ValueError, RecursionError) as error:
        msg = """write one value in JSON, such as 'limit="10485760"' or 'hosts=["a","b"]'"""
        raise click.UsageError(msg) from error
    if isinstance(value, dict):
        msg = "set each value of a map by its own path"
        raise click.UsageError(msg)
    return value
