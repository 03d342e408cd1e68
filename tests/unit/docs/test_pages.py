"""Examples in the documentation are valid, and links lead to existing pages."""

import json
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any

import pytest

from lockflight.api.changerequest import ChangeRequestSpec
from lockflight.api.common import ChangeType
from lockflight.api.kinds import BY_NAME, KINDS, Kind
from lockflight.cli.process_schema import validate
from lockflight.crdgen import structural
from tests.documents import ROOT, Example, examples, links, mappings, pages, resolves


def _name(path: Path) -> str:
    return str(path.relative_to(ROOT))


@pytest.mark.parametrize("example", list(examples()), ids=str)
def test_the_model_accepts_every_example(example: Example) -> None:
    metadata: dict[str, Any] = {"namespace": "payments", **example.obj["metadata"]}
    parsed = BY_NAME[example.kind].model.model_validate({**example.obj, "metadata": metadata})
    assert parsed.kind == example.kind


@pytest.mark.parametrize("example", list(examples()), ids=str)
def test_the_schema_and_its_rules_accept_every_example(example: Example) -> None:
    result = validate(example.obj)
    assert result.invalid_fields + result.broken_rules == []


@cache
def _spec_fields() -> dict[str, dict[str, Any]]:
    return {kind.name: structural(kind.model.model_fields["spec"].annotation)["properties"] for kind in KINDS}


@cache
def _chart_values() -> list[set[str]]:
    return [set(json.loads(path.read_text())["properties"]) for path in ROOT.glob("charts/*/values.schema.json")]


def _readings(excerpt: dict[str, Any]) -> Iterator[dict[str, Any]]:
    """The objects from which an excerpt may be: it shows ``spec``, some of its fields, or some fields of those."""
    if "apiVersion" in excerpt or any(excerpt.keys() <= values for values in _chart_values()):
        return
    for kind, fields in _spec_fields().items():
        if excerpt.get("kind", kind) != kind:
            continue
        if (spec := excerpt.get("spec", excerpt)).keys() & fields.keys():
            yield {"kind": kind, "spec": spec}
        for name, field in fields.items():
            if excerpt.keys() <= field.get("properties", {}).keys():
                yield {"kind": kind, "spec": {name: excerpt}}


def _mistakes(excerpt: dict[str, Any]) -> list[str]:
    """What is wrong in the reading that fits best. An excerpt may leave out fields, and shorten a value with "…"."""
    problems = (validate(obj).invalid_fields for obj in _readings(excerpt))
    mistakes = ([each for each in found if "it is missing" not in each and "…" not in each] for found in problems)
    return min(mistakes, key=len, default=[])


def test_the_schemas_accept_every_excerpt() -> None:
    assert [(_name(page), found) for page in pages() for each in mappings(page) if (found := _mistakes(each))] == []


@pytest.mark.parametrize(
    "excerpt", [{"spec": {"tier": "Prod"}}, {"entry": {"branch": ["main"]}}, {"emergency": {"bypass": ["Freeze"]}}]
)
def test_a_mistake_in_an_excerpt_is_found(excerpt: dict[str, Any]) -> None:
    assert _mistakes(excerpt)


CHANGES = [e for e in examples() if e.kind == "ChangeRequest" and "production" in e.obj["spec"]["environments"]]


@pytest.mark.parametrize("example", CHANGES, ids=str)
def test_an_example_of_a_change_to_production_can_be_approved(example: Example) -> None:
    spec = ChangeRequestSpec.model_validate(example.obj["spec"])
    assert spec.states_security_impact
    assert spec.rollback_plan is not None
    assert spec.type is not ChangeType.NORMAL or (spec.risk is not None and spec.risk.assessment)


@pytest.mark.parametrize("kind", KINDS, ids=lambda kind: kind.name)
def test_a_kind_has_a_page_with_an_example(kind: Kind) -> None:
    assert any(e.kind == kind.name and e.page == f"docs/kinds/{kind.name.lower()}.md" for e in examples())


@pytest.mark.parametrize("page", pages(), ids=_name)
def test_links_lead_somewhere(page: Path) -> None:
    broken = [link for link in links(page) if "://" not in link and not resolves(page, link)]
    assert broken == []
