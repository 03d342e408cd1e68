"""Former spellings: read as today's, covered by every rule, and listed in the changelog."""

import re

import pytest
from pydantic import ValidationError

from lockflight.api import reasons
from lockflight.api.common import API_VERSION
from lockflight.api.environment import EnvironmentSpec, EnvironmentStatus
from lockflight.formats import spellings
from lockflight.policy.changes.unauthorized import UnauthorizedWrite, continued_finding, finding_of
from lockflight.policy.plans.model import Ref
from lockflight.policy.targets.drift.manifest_comparison import Difference
from lockflight.readers.crd_schema import validate
from tests.documents import ROOT

RENAMED = (*spellings.FIELDS, *spellings.VALUES)


def _spec(**standard: object) -> EnvironmentSpec:
    return EnvironmentSpec.model_validate({"tier": "Production", "changeControl": {"standard": standard}})


def test_both_names_are_accepted_only_with_the_same_value() -> None:
    cab = [{"role": "cab", "count": 1}]
    assert _spec(catalogue=cab) == _spec(catalog=cab) == _spec(catalog=cab, catalogue=[{"role": "cab"}])
    with pytest.raises(ValidationError, match="remove catalogue"):
        _spec(catalog=cab, catalogue=[{"role": "cab", "count": 2}])


def test_process_check_accepts_former_spellings() -> None:
    control = {"standard": {"catalogue": [{"role": "cab"}]}}
    spec = {"tier": "Production", "changeControl": control, "data": {"allowed": ["Anonymised"]}}
    checked = validate({"apiVersion": API_VERSION, "kind": "Environment", "metadata": {"name": "live"}, "spec": spec})
    assert (checked.manifest["spec"], checked.invalid_fields, checked.broken_rules) == (spec, [], [])


def test_an_edit_replaces_the_former_name() -> None:
    stored = {"takesOver": [1], "putBack": {}}
    assert spellings.replacing("ChangeRequest.spec", stored, {"acceptDrift": [2]}) == {
        "acceptDrift": [2],
        "takesOver": None,
    }


def test_a_condition_under_both_types_is_read_once() -> None:
    common = {"reason": "Mended", "lastTransitionTime": "2026-12-01T09:00:00Z"}
    rows = [
        {"type": "GlassBroken", "status": "True", **common},
        {"type": "BreakGlassActive", "status": "False", **common},
    ]
    (condition,) = EnvironmentStatus.model_validate({"conditions": rows}).conditions
    assert (condition.status, condition.reason) == ("False", reasons.BREAK_GLASS_ENDED)


def test_former_reasons_lead_to_todays_and_are_not_used_again() -> None:
    today, renamed = (
        {v for v in vars(reasons).values() if isinstance(v, str)},
        {**spellings.REASONS, **spellings.CONDITION_TYPES},
    )
    assert set(renamed.values()) - today == set()
    assert renamed.keys() & today == set()


def test_the_changelog_lists_every_former_spelling() -> None:
    page = (ROOT / "CHANGELOG.md").read_text()
    pairs = [*((r.old, r.new) for r in RENAMED), *spellings.REASONS.items(), *spellings.CONDITION_TYPES.items()]
    assert [(old, new) for old, new in pairs if f"`{old}` → `{new}`" not in page] == []


def test_rules_of_the_api_server_name_both_spellings() -> None:
    for path in (*(ROOT / "crds").glob("*.yaml"), *(ROOT / "manifests/policies").rglob("*.yaml")):
        text = path.read_text()
        for renamed in RENAMED:
            form = r"(?:self|Self|\.spec)\.\??{}\b" if isinstance(renamed, spellings.RenamedField) else "'{}'"
            today, former = (len(re.findall(form.format(name), text)) for name in (renamed.new, renamed.old))
            assert former >= today, f"{path.name}: a rule about {renamed.new} lacks {renamed.old}"


CONTAINER = "spec.containers[app]"


@pytest.mark.parametrize(
    ("recorded", "field", "what", "is_same"),
    [
        (f"{CONTAINER}.image is b, rendered was a", f"{CONTAINER}.image", "is b, promoted was a", True),
        (f"{CONTAINER}.image is b, rendered was a", f"{CONTAINER}.image", "is c, promoted was a", False),
        ("/spec/x is 5, promoted was 1, field manager kubectl", "spec.x", "is 5, promoted was 1", True),
        (f"{CONTAINER}.env is another", f"{CONTAINER}.env[LEVEL].value", "differs", True),
        (f"{CONTAINER}.env is another", f"{CONTAINER}.envFrom", "was added", False),
    ],
)
def test_a_finding_in_former_words_is_continued(recorded: str, field: str, what: str, *, is_same: bool) -> None:
    difference = Difference(
        Ref("apps/v1", "Deployment", "app"), "/spec/x", what, manager="kubectl", field=field, pod="p"
    )
    earlier = UnauthorizedWrite("Pods of Deployment app", recorded)
    assert continued_finding(difference, [earlier]) == (earlier if is_same else finding_of(difference))


def test_a_write_with_emergency_access_in_former_words_is_continued() -> None:
    difference = Difference(
        Ref("apps/v1", "Deployment", "app"), "", "was written by gus with emergency access", by="gus"
    )
    earlier = UnauthorizedWrite("Deployment app", "was written by gus, who broke the glass", "gus")
    assert continued_finding(difference, [earlier]) == earlier
