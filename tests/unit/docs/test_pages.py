"""Examples in the documentation are valid, and links lead to existing pages."""

from pathlib import Path
from typing import Any

import pytest

from lockflight.api.changerequest import ChangeRequestSpec
from lockflight.api.common import ChangeType
from lockflight.api.kinds import BY_NAME, KINDS, Kind
from lockflight.readers.crd_schema import validate
from tests.documents import ROOT, Example, examples, links, pages, resolves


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
