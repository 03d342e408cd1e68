"""A rule can be edited and used for years: no list in its status fills up, and nothing is forgotten or revived."""

from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.governance import approval_numbers
from lockflight.api.standardchange import StandardChange
from lockflight.policy.changes import standard as standard_uses
from lockflight.policy.rules import making_room
from lockflight.ports.errors import RefusedError
from lockflight.workflow.rules.making_room import make_room_for_approvals
from lockflight.workflow.runtime.keys import key_of
from tests.workflow.test_standard import OTHER_IMAGE, approve, entry, stack, standard
from tests.workflow.world import FakeWorld


@pytest.fixture
def short_lists(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(making_room, "_KEPT_ENTRIES", 4)
    monkeypatch.setattr(standard_uses, "MOST_USES", 2)


async def edit(fake: FakeWorld, title: str, *approvers: str) -> None:
    await fake.edit("StandardChange", "patch", title=title)
    await fake.settle()
    if approvers:
        await approve(fake, *approvers)


async def rule(fake: FakeWorld) -> StandardChange:
    return StandardChange.model_validate(await fake.raw("StandardChange", "patch"))


def recorded(fake: FakeWorld) -> list[tuple[str, int, str | None]]:
    specs = (each.spec for each in fake.records(AuditAction.APPROVED) if each.spec.subject.kind == "StandardChange")
    return [(spec.key, spec.facts["generation"], spec.by) for spec in specs]


async def test_every_decision_of_many_edits_is_recorded_once(fake: FakeWorld) -> None:
    await stack(fake)
    for number in range(70):
        await edit(fake, f"edit {number}", "alice", "bob")
    await fake.restart()
    await fake.settle()

    status = (await rule(fake)).status
    assert len(status.approvals) == len(status.observed) == 64
    assert status.in_force is not None
    assert (status.in_force.generation, status.in_force.approvals) == (71, (62, 63))
    assert recorded(fake) == [(f"approvals/{n}", n // 2 + 1, ("alice", "bob")[n % 2]) for n in range(142)]
    assert await fake.phase(await standard(fake, "1.0.1", image=OTHER_IMAGE)) == "Succeeded"


@pytest.mark.usefixtures("short_lists")
async def test_the_version_in_force_outlasts_edits_that_are_never_approved(fake: FakeWorld) -> None:
    await stack(fake)
    for number in range(6):
        await edit(fake, f"edit {number}", "alice")

    status = (await rule(fake)).status
    assert approval_numbers(status) == (0, 1, 6, 7)
    assert (await entry(fake))["ready"]["status"] == "True"
    assert status.approvals_summary == "1/2 cab"
    await approve(fake, "bob")
    assert [key for key, _, _ in recorded(fake)] == [f"approvals/{n}" for n in range(9)]
    assert [each.spec.facts["approvedBy"] for each in fake.records(AuditAction.TOOK_EFFECT)] == [["alice", "bob"]]


@pytest.mark.usefixtures("short_lists")
async def test_nothing_leaves_before_it_is_recorded(fake: FakeWorld, monkeypatch: pytest.MonkeyPatch) -> None:
    async def refuse(*_: object) -> None:
        msg = "no room"
        raise RefusedError(msg)

    await stack(fake)
    monkeypatch.setattr(fake.process.deps.audit, "seal", refuse)
    for number in range(3):
        await edit(fake, f"edit {number}", "alice", "bob")
    with pytest.raises(RefusedError):
        await make_room_for_approvals(fake.process.deps, key_of(await rule(fake)))
    assert len((await rule(fake)).status.approvals) == 8


A, B, C = (f"sha256:{letter * 64}" for letter in "abc")


@pytest.mark.parametrize(
    ("decisions", "staying"),
    [
        pytest.param([(1, B, "Rejected"), (2, B, "Approved"), (3, B, "Rejected")], [], id="replaced versions"),
        pytest.param([(2, A, "Approved"), (3, A, "Withdrawn")], [0, 1], id="withdrawn after an edit was undone"),
        pytest.param([(4, B, "Approved"), (4, B, "Rejected")], [1], id="rejected, and the digest may come back"),
        pytest.param([(4, C, "Approved"), (4, B, "Withdrawn")], [0, 1], id="withdrawn under another digest"),
    ],
)
async def test_a_no_stays_while_it_can_matter(
    fake: FakeWorld, monkeypatch: pytest.MonkeyPatch, decisions: list[tuple[int, str, str]], staying: list[int]
) -> None:
    await stack(fake)
    monkeypatch.setattr(making_room, "_KEPT_ENTRIES", 0)
    raw: dict[str, Any] = await fake.raw("StandardChange", "patch")
    status = {
        "observedGeneration": 4,
        "planDigest": C,
        "inForce": {"generation": 2, "planDigest": A},
        "approvals": [
            {"role": "cab", "by": "alice", "generation": generation, "planDigest": digest, "decision": decision}
            for generation, digest, decision in decisions
        ],
        "observed": [{"index": index, "at": fake.clock.now()} for index in range(len(decisions))],
    }
    old = StandardChange.model_validate(raw | {"metadata": raw["metadata"] | {"generation": 4}, "status": status})
    assert list(approval_numbers(old.status.with_fields(**making_room.without_replaced_approvals(old)))) == staying


async def use(fake: FakeWorld, version: str) -> str:
    await fake.advance(hours=1)
    return await fake.phase(await standard(fake, version, greeting=version))


@pytest.mark.usefixtures("short_lists")
async def test_uses_are_counted_once_after_they_have_left_the_list(fake: FakeWorld) -> None:
    await stack(fake)
    assert [await use(fake, f"1.0.{number}") for number in range(1, 5)] == ["Succeeded"] * 4
    await fake.restart()
    await fake.settle()
    status = await entry(fake)
    assert (status["used"], [each["change"] for each in status["uses"]]) == (4, ["std-1.0.3", "std-1.0.4"])


@pytest.mark.usefixtures("short_lists")
async def test_a_use_that_fails_after_it_has_left_suspends_only_its_own_version(fake: FakeWorld) -> None:
    await stack(fake)
    for number in range(1, 4):
        await use(fake, f"1.0.{number}")
    (first,) = await fake.uses("std-1.0.1")
    await fake.write_status("ChangeRequest", "std-1.0.1", {"usedBy": [first | {"unhealthy": True}]})
    await fake.settle()
    status = await entry(fake)
    assert (status["ready"]["reason"], status["used"]) == ("StandardChangeSuspended", 3)
    assert [each["change"] for each in status["uses"]] == ["std-1.0.1", "std-1.0.3"]

    await edit(fake, "corrected", "alice", "bob")
    assert [await use(fake, f"1.0.{number}") for number in range(4, 7)] == ["Succeeded"] * 3
