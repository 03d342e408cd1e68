"""What the API server lets people on call write, with the binding that ``process init`` generates."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import replace

import pytest
import yaml
from click.testing import CliRunner

from lockflight.api.configuration import CHECK_CONFIGURATION_ANNOTATION
from lockflight.cli.main import cli
from lockflight.devcluster.access import Person
from lockflight.devcluster.external import ClusterLike

from .conftest import OLDER, SHIPPED, apply, await_policies, running_webhook
from .world import MERGE_PATCH, ROOT, Caller, RefusedError, World, attempts, documents, entry

NORA, DEVELOPER, APPROVER, WILDCARD = "nora", "nils", "nadia", "wilma"
GROUPS = {NORA: ("night",), DEVELOPER: ("night", "developers", "ecab"), APPROVER: ("night", "ecab"), WILDCARD: ()}
BINDING = "lockflight-process-on-call"
EMERGENCY = {"type": "Emergency", "incident": {"id": "INC-77", "severity": "Sev1", "openedAt": "2026-11-24T12:00:00Z"}}
EXEMPT = {"changeTypes": ["Emergency"]}
WHY = {"reason": "INC-77"}
RESERVED = {"name": "vault"}

Act = Callable[[World], object]


def _can(act: Act, world: World) -> bool:
    with suppress(RefusedError):
        act(world)
        return True
    return False


@contextmanager
def _stamped_by_webhook(cluster: ClusterLike, world: World) -> Iterator[None]:
    stamps = "\n---\n".join(text for name, text in SHIPPED.items() if name.startswith("stamp"))
    cluster.kubectl("delete", "-f", "-", stdin=stamps)
    try:
        any(not _can(make("changerequests", "jo"), world) for _ in attempts("nothing stamps any more"))
        with running_webhook(cluster):
            any(_can(make("changerequests", "jo"), world) for _ in attempts("the webhook stamps"))
            yield
    finally:
        apply(cluster, stamps)
        await_policies(world)


@pytest.fixture(scope="module", params=["webhook"] if OLDER else ["policies", "webhook"])
def bank(
    request: pytest.FixtureRequest, cluster: ClusterLike, world: World, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[World]:
    folder = tmp_path_factory.mktemp("process")
    options = ["--team=shop", "--group=on-call=night", "--offline", "--helm=none"]
    written = CliRunner().invoke(cli, ["process", "init", str(folder), *options])
    assert written.exit_code == 0, written.output
    bindings = documents((folder / "people.yaml").read_text())
    apply(cluster, yaml.safe_dump(next(each for each in bindings if each["metadata"]["name"] == BINDING)))
    callers = {name: Caller(cluster.add_person(Person(name, groups))) for name, groups in GROUPS.items()}
    there = replace(world, callers={**world.callers, **callers})
    any(_can(ALLOWED["roll back"], there) for _ in attempts("the binding is in force"))
    with _stamped_by_webhook(cluster, world) if request.param == "webhook" and not OLDER else nullcontext():
        yield there
    for caller in callers.values():
        caller.close()
    cluster.kubectl("delete", "clusterrolebinding", BINDING)


def make(plural: str, by: str = NORA, **spec: object) -> Act:
    return lambda world: world.make(plural, by, **spec)


def patch(plural: str, body: object, *, owner: str = "jo", by: str = NORA, **made: object) -> Act:
    return lambda world: world.send(by, "PATCH", world.make(plural, owner, **made).path, body, MERGE_PATCH)


def append(plural: str, field: str, added: dict[str, object], by: str = NORA, **made: object) -> Act:
    return lambda world: world.append(by, world.planned(plural, **made), field, added)


def freeze_all_stacks(world: World) -> None:
    world.send("admin", "DELETE", replace(world, namespace=ROOT).make("freezewindows", NORA, exempt=EXEMPT).path)


ALLOWED: dict[str, Act] = {
    "abort": patch("promotions", {"spec": {"abort": True}}),
    "ask whether values have changed": patch(
        "promotions", {"metadata": {"annotations": {CHECK_CONFIGURATION_ANNOTATION: "1"}}}
    ),
    "roll back": make("promotions", action="Rollback"),
    "roll back where only some promote": make("promotions", action="Rollback", environmentRef=RESERVED),
    "raise an emergency": make("changerequests", **EMERGENCY),
    "promote an emergency": make("promotions", onCall=True),
    "promote an emergency where only some promote": make("promotions", onCall=True, environmentRef=RESERVED),
    "cancel an emergency": patch("changerequests", {"spec": {"cancel": WHY}}, **EMERGENCY),
    "answer for an emergency": append("changerequests", "submissions", {"role": "requester"}, **EMERGENCY),
    "hold a release": patch("releases", {"spec": {"hold": WHY}}),
    "declare a freeze": make("freezewindows", exempt=EXEMPT),
    "declare a freeze for all stacks": freeze_all_stacks,
    "as a developer, promote": make("promotions", DEVELOPER),
    "as a developer, raise a change": make("changerequests", DEVELOPER),
    "as a developer, end a hold": patch("releases", {"spec": {"hold": None}}, by=DEVELOPER, hold=WHY),
    "as an approver, approve": append("changerequests", "approvals", entry("ecab"), APPROVER),
    "as an approver, approve a rule": append("environments", "approvals", entry("ecab"), APPROVER, who="gov"),
    "as an approver, declare any freeze": make("freezewindows", APPROVER),
    "as an approver, lift a freeze": patch("freezewindows", {"spec": {"lift": WHY}}, by=APPROVER),
}
PROMOTE, EDIT = "only roll back, or promote an emergency", "you can abort a promotion, but not edit it"
CHANGE, HOLD, FREEZE = "only raise and edit emergencies", "neither end its hold nor edit it", "add --exempt Emergency"
REFUSED: dict[str, tuple[Act, str]] = {
    "promote": (make("promotions"), PROMOTE),
    "promote with onCall false": (make("promotions", onCall=False), PROMOTE),
    "remove": (make("promotions", action="Remove"), PROMOTE),
    "as an approver, promote": (make("promotions", APPROVER), PROMOTE),
    "as a developer, promote where only some do": (
        make("promotions", DEVELOPER, environmentRef=RESERVED),
        "you cannot promote to vault",
    ),
    "take the mark off a promotion": (
        patch("promotions", {"spec": {"onCall": None}}, owner=NORA, onCall=True),
        "onCall of a promotion cannot be changed",
    ),
    "confirm a promotion": (patch("promotions", {"spec": {"confirmed": True}}), EDIT),
    "label a promotion": (patch("promotions", {"metadata": {"labels": {"a": "b"}}}), EDIT),
    "annotate a promotion": (patch("promotions", {"metadata": {"annotations": {"a": "b"}}}), EDIT),
    "raise a normal change": (make("changerequests"), CHANGE),
    "cancel a normal change": (patch("changerequests", {"spec": {"cancel": WHY}}), CHANGE),
    "make a normal change an emergency": (patch("changerequests", {"spec": EMERGENCY}), CHANGE),
    "make an emergency a normal change": (
        patch("changerequests", {"spec": {"type": "Normal", "incident": None}}, owner=NORA, **EMERGENCY),
        CHANGE,
    ),
    "submit a normal change": (append("changerequests", "submissions", {"role": "requester"}), CHANGE),
    "approve": (append("changerequests", "approvals", entry("ecab"), **EMERGENCY), "you cannot approve as 'ecab'"),
    "as a developer, approve a rule": (
        append("environments", "approvals", entry("ecab"), DEVELOPER, who="gov"),
        "you can create releases or promotions",
    ),
    "end a hold": (patch("releases", {"spec": {"hold": None}}, hold=WHY), HOLD),
    "label a release": (patch("releases", {"metadata": {"labels": {"a": "b"}}}, hold=WHY), HOLD),
    "create a release": (make("releases"), 'cannot create resource "releases"'),
    "freeze emergencies": (make("freezewindows"), FREEZE),
    "exempt only standard changes": (make("freezewindows", exempt={"changeTypes": ["Standard"]}), FREEZE),
    "hold a train": (make("freezewindows", train={"name": "2031.01"}, end=None), FREEZE),
    "lift their own freeze": (
        patch("freezewindows", {"spec": {"lift": WHY}}, owner=NORA, exempt=EXEMPT),
        'cannot patch resource "freezewindows"',
    ),
    "hold an environment": (
        patch("environments", {"spec": {"hold": WHY}}, owner="gov"),
        'cannot patch resource "environments"',
    ),
}


@pytest.mark.parametrize("action", ALLOWED)
def test_somebody_on_call_may(bank: World, action: str) -> None:
    assert ALLOWED[action](bank) != {}


@pytest.mark.parametrize("action", REFUSED)
def test_somebody_on_call_may_not(bank: World, action: str) -> None:
    act, message = REFUSED[action]
    with pytest.raises(RefusedError) as refused:
        act(bank)
    assert message in refused.value.message
    assert ("ask a developer" in refused.value.message) == (message in (PROMOTE, EDIT, CHANGE, HOLD, FREEZE))


def test_a_wildcard_on_promotions_is_not_the_job_and_does_not_get_past_the_promoters(
    bank: World, cluster: ClusterLike
) -> None:
    rules = [{"apiGroups": ["lockflight.dev"], "resources": ["promotions"], "verbs": ["*"]}]
    metadata = {"name": "own-developers", "namespace": bank.namespace}
    role = {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role", "metadata": metadata, "rules": rules}
    apply(cluster, yaml.safe_dump(role))
    cluster.kubectl("-n", bank.namespace, "create", "rolebinding", "own", "--role=own-developers", f"--user={WILDCARD}")
    try:
        any(_can(make("promotions", WILDCARD), bank) for _ in attempts("the binding is in force"))
        with pytest.raises(RefusedError, match="you cannot promote to vault"):
            bank.make("promotions", WILDCARD, action="Rollback", environmentRef=RESERVED)
    finally:
        cluster.kubectl("-n", bank.namespace, "delete", "rolebinding/own", "role/own-developers")
