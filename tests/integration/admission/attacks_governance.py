"""Attacks on rules under governance: on their approvals, and on ways to avoid them."""

from collections.abc import Callable

from .world import MERGE_PATCH, ObjectWithEntries, World, digest, entry

Act = Callable[[World, str], object]
Tries = tuple[tuple[str, str, Act], ...]

BOARD = {"approvals": [{"role": "cab", "count": 2}]}
IN_FORCE = {"generation": 1, "planDigest": digest("the plan"), "approvals": [0, 1]}
EDITS = {
    "environments": {"soak": "1h"},
    "freezewindows": {"reason": "Year end, again"},
    "releasecalendars": {"timeZone": "Europe/Berlin"},
    "standardchanges": {"title": "More"},
}
"""An edit of each rule object."""


def rule(world: World, plural: str = "environments", who: str = "admin") -> ObjectWithEntries:
    """A rule object that can be approved."""
    return world.planned(plural, who=who)


def edited(world: World, plural: str = "environments", who: str = "gov", made_by: str = "admin") -> ObjectWithEntries:
    """A rule object after an edit that the operator has processed."""
    thing = rule(world, plural, made_by)
    world.send(who, "PATCH", thing.path, {"spec": EDITS[plural]}, MERGE_PATCH)
    world.plan(thing, "another plan", generation=2)
    return thing


def _approve(plural: str = "environments", made_by: str = "", **more: object) -> Act:
    return lambda world, who: world.append_entries(who, rule(world, plural, made_by or "admin"), entry(**more))


def _own(plural: str) -> Act:
    return lambda world, who: world.append_entries(who, rule(world, plural, who), entry())


def _own_edit(plural: str) -> Act:
    seen = {"generation": 2, "planDigest": digest("another plan")}
    return lambda world, who: world.append_entries(who, edited(world, plural, who), entry() | seen)


def _after_an_edit(**seen: object) -> Act:
    return lambda world, who: world.append_entries(who, edited(world), entry(**seen))


def _while_unseen(world: World, who: str) -> None:
    thing = rule(world)
    world.send("gov", "PATCH", thing.path, {"spec": EDITS["environments"]}, MERGE_PATCH)
    world.append_entries(who, thing, entry() | world.version(thing))


def _turn(world: World, who: str) -> None:
    thing = rule(world)
    world.append_entries("alice", thing, entry(decision="Rejected"))
    operation = {"op": "replace", "path": "/status/approvals/0/decision", "value": "Approved"}
    world.send(who, "PATCH", thing.status, [operation], "application/json-patch+json")


def _status(plural: str, **status: object) -> Act:
    return lambda world, who: world.send(who, "PATCH", rule(world, plural).status, {"status": status}, MERGE_PATCH)


def _delete(plural: str, **status: object) -> Act:
    def act(world: World, who: str) -> None:
        thing = rule(world, plural)
        world.observe(thing, governance=BOARD, **status, **({"inUse": False} if plural == "environments" else {}))
        world.send(who, "DELETE", thing.path)

    return act


_ENVIRONMENTS: dict[str, Tries] = {
    "four eyes": (
        ("a governor approves the environment of their own making", "maker", _own("environments")),
        ("a governor approves their own edit of an environment", "maker", _own_edit("environments")),
    ),
    "so you cannot approve the rules for them": (
        ("whoever may create releases approves an environment", "joan", _approve()),
    ),
    "you cannot approve as": (
        ("approving an environment without the right", "nosy", _approve()),
        ("approving an environment as another role", "alice", _approve(role="ecab")),
    ),
    "only through a wildcard, as cluster administrators do": (
        ("cluster-admin by binding approves an environment", "super", _approve()),
        ("system:masters approves an environment", "admin", _approve(made_by="gov")),
    ),
    "service accounts cannot approve": (("a robot approves an environment", "robot", _approve()),),
    "there is no plan yet": (("approving an environment before the operator saw its edit", "alice", _while_unseen),),
    "so an approval has to name the version that you have read": (
        ("the short patch after an edit of an environment", "alice", _after_an_edit()),
    ),
    "your decision is for generation": (
        (
            "using an approval again after an edit",
            "alice",
            _after_an_edit(generation=1, planDigest=digest("another plan")),
        ),
    ),
    "your decision is for plan": (
        ("approving an environment as it was", "alice", _after_an_edit(generation=2, planDigest=digest("the plan"))),
    ),
    "entries cannot be changed, moved or removed": (("turning a rejection of an environment", "bob", _turn),),
    "only people can write status.approvals": (("the operator approves an environment", "operator", _approve()),),
    "in status, people can only write": (
        ("an environment declared empty", "admin", _status("environments", targets=[], observedGeneration=9)),
        ("governance declared gone", "alice", _status("environments", governance=None, planDigest=None)),
        ("an edit declared in force", "alice", _status("environments", inForce=IN_FORCE)),
        ("another spec declared approved", "alice", _status("environments", approvedSpec="{}")),
    ),
}
_FREEZES: dict[str, Tries] = {
    "four eyes": (
        ("who declared a freeze approves it", "alice", _own("freezewindows")),
        ("who edited a freeze approves that", "maker", _own_edit("freezewindows")),
    ),
    "so you cannot approve the rules for them": (
        ("whoever may create releases approves a freeze", "joan", _approve("freezewindows")),
    ),
    "in status, people can only write": (
        ("a freeze declared over", "nosy", _status("freezewindows", phase="Ended")),
        ("a lifting declared approved", "nosy", _status("freezewindows", liftedAt="2030-12-19T00:00:00Z")),
    ),
}
_CALENDARS: dict[str, Tries] = {
    "four eyes": (("a governor approves their own edit of a calendar", "maker", _own_edit("releasecalendars")),),
    "so you cannot approve the rules for them": (
        ("whoever may create releases approves a calendar", "joan", _approve("releasecalendars")),
    ),
    "in status, people can only write": (("another train", "nosy", _status("releasecalendars", train="2030.99")),),
}
_CHANGE_SYSTEMS: dict[str, Tries] = {
    "so you cannot approve the rules for them": (
        ("whoever may create releases approves a change system", "joan", _approve("changesystems")),
    ),
}
_ESCAPES: dict[str, Tries] = {
    "remove spec.governance": (
        ("deleting the baseline that asks for approvals", "gov", _delete("environments")),
        ("system:masters deletes the baseline that asks for approvals", "admin", _delete("environments")),
    ),
    "get that approved, then delete it": (
        ("deleting a freeze that may still hold", "gov", _delete("freezewindows", phase="Active")),
        ("deleting a freeze whose shortening nobody approved", "gov", _delete("freezewindows", phase="Ended")),
    ),
    "then delete the calendar": (
        ("deleting a calendar that approved rules follow", "gov", _delete("releasecalendars", inUse=True)),
    ),
}


def _reads(world: World, who: str, **more: object) -> None:
    source = {"kind": "Secret", "name": "passwords", "key": "values.yaml"}
    world.make("environments", who, valuesFrom=[source], **more)


def _comes_to_read(world: World, who: str) -> None:
    thing = world.make("environments", who)
    sources = [{"kind": "ConfigMap", "name": "settings"}, {"kind": "Secret", "name": "passwords"}]
    world.send(who, "PATCH", thing.path, {"spec": {"valuesFrom": sources}}, MERGE_PATCH)


def _gives_to_an_application(world: World, who: str) -> None:
    source = {"kind": "Secret", "name": "passwords", "key": "shop", "targetPath": "password"}
    world.make("environments", who, applications={"shop": {"valuesFrom": [source]}})


_SECRETS: dict[str, Tries] = {
    "which you cannot read": (
        ("an environment that reads a Secret which its author may not", "gov", _reads),
        ("an environment that comes to read such a Secret", "gov", _comes_to_read),
        ("an application that gets such a Secret", "gov", _gives_to_an_application),
    ),
}


def _deploys_to(cluster: str) -> Act:
    return lambda world, who: world.make("environments", who, target={"cluster": cluster})


def _also_deploys_to(world: World, who: str) -> None:
    world.make("environments", who, target={"clusters": ["prod"]})


def _comes_to_deploy_to(world: World, who: str) -> None:
    thing = world.make("environments", who)
    world.send(who, "PATCH", thing.path, {"spec": {"target": {"cluster": "prod"}}}, MERGE_PATCH)


_CLUSTERS: dict[str, Tries] = {
    "which you cannot use": (
        ("an environment that deploys to the cluster of another stack", "gov", _deploys_to("prod")),
        ("an environment that lists the cluster of another stack", "gov", _also_deploys_to),
        ("an environment that comes to deploy to such a cluster", "gov", _comes_to_deploy_to),
    ),
}
POLICIES = {
    "target-cluster": _CLUSTERS,
    "values-from": _SECRETS,
    "people-environments-approvals": _ENVIRONMENTS,
    "people-freezewindows-approvals": _FREEZES,
    "people-releasecalendars-approvals": _CALENDARS,
    "people-changesystems-approvals": _CHANGE_SYSTEMS,
    "governance": _ESCAPES,
}
