"""The API server enforces every enum, pattern, limit, and required field of the CRDs.

The cases are derived: from each example of the documentation, each constraint of each field is broken once. They are
sent side by side, one test for a kind, and every constraint that does not hold is listed.
"""

from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from lockflight.api.kinds import BY_NAME, KINDS, Kind
from lockflight.crdgen import structural

from .objects import Json, full, put
from .server import JSON_PATCH, RefusedError, Server
from .violations import Violation, names, violations, walk

LISTS = {"ChangeRequest": "approvals", "Promotion": "signOffs", "StandardChange": "approvals"}
ENTRY = {
    "role": "cab",
    "decision": "Approved",
    "comment": "read it",
    "by": "alice",
    "groups": ["cab"],
    "generation": 1,
    "planDigest": "sha256:" + "0" * 64,
}


def _schema(kind: str) -> Json:
    """Without former spellings, whose schema is a copy."""
    found: Json = structural(BY_NAME[kind].model, without=frozenset({"metadata"}))["properties"]
    return found


def _not_refused(attempts: Sequence[tuple[Violation, Callable[[], object]]]) -> list[str]:
    """Send every violation. Returns those that the API server accepts, or refuses for another reason."""

    def problem(tried: tuple[Violation, Callable[[], object]]) -> str:
        violation, attempt = tried
        try:
            attempt()
        except RefusedError as refused:
            if any(violation.says in cause.message for cause in refused.causes):
                return ""
            return f"{violation}: want '{violation.says}', the API server says: {refused}"
        return f"{violation}: accepted"

    assert attempts
    with ThreadPoolExecutor(8) as pool:
        return [found for found in pool.map(problem, attempts) if found]


@pytest.mark.parametrize("kind", KINDS, ids=lambda kind: kind.name)
def test_the_examples_have_every_field(kind: Kind) -> None:
    schema = _schema(kind.name)["spec"]
    found = {path for example in full(kind.name) for _, _, path, _ in walk(schema, example["spec"], "spec", ())}
    assert set(names(schema, "spec")) - found == set()


@pytest.mark.parametrize("kind", KINDS, ids=lambda kind: kind.name)
def test_the_examples_are_accepted(server: Server, kind: Kind) -> None:
    for example in full(kind.name):
        stored = server.try_create(example)
        assert stored["spec"].keys() == example["spec"].keys(), "nothing is pruned, no default is added"


@pytest.mark.parametrize("kind", KINDS, ids=lambda kind: kind.name)
def test_every_constraint_of_a_spec_is_enforced(server: Server, kind: Kind) -> None:
    schema = _schema(kind.name)["spec"]
    broken: dict[str, tuple[Violation, Json]] = {}
    for example in full(kind.name):
        for violation in violations(schema, example["spec"], "spec", ("spec",)):
            broken.setdefault(str(violation), (violation, example))
    attempts = [
        (violation, partial(server.try_create, put(example, violation.steps, violation.value)))
        for violation, example in broken.values()
    ]
    assert _not_refused(attempts) == []


@pytest.mark.parametrize("kind", LISTS)
def test_every_constraint_of_an_entry_is_enforced(server: Server, kind: str) -> None:
    name, stored = LISTS[kind], server.create(full(kind)[0])
    attempts = []
    for violation in violations(_schema(kind)["status"]["properties"][name]["items"], ENTRY, f"status.{name}[]"):
        entry = put(ENTRY, violation.steps, violation.value) if violation.steps else violation.value
        patch = [{"op": "add", "path": f"/status/{name}/-", "value": entry}]
        attempts.append((violation, partial(server.patch_status, stored, patch, JSON_PATCH, dry_run=True)))
    assert _not_refused(attempts) == []


def test_an_unknown_field_is_named(server: Server) -> None:
    with pytest.raises(RefusedError, match=r'unknown field "spec.entry.branch"'):
        server.try_create(put(full("Environment")[0], ("spec", "entry", "branch"), "main"))


@pytest.mark.parametrize("zone", ["Z", "+01:00", ".000Z"])
def test_a_time_with_a_zone_is_refused_with_the_right_spelling(server: Server, zone: str) -> None:
    freeze = full("FreezeWindow")[0]
    with pytest.raises(RefusedError, match="use the form 2026-12-18T18:00:00, without Z"):
        server.try_create({**freeze, "spec": {**freeze["spec"], "start": f"2026-01-01T00:00:00{zone}"}})
