"""Attacks by one person with two names, and with names that belong to nobody in particular."""

from collections.abc import Callable, Mapping
from typing import Any

from lockflight.api.release import REVISION_EXTRA, STARTED_BY_EXTRA
from tests.names import CAB, DEVELOPER, OBJECT_ID, SAM, STS

from .attacks_tickets import SOURCE, with_source, write
from .world import API, JSON_PATCH, MERGE_PATCH, ObjectWithEntries, World, append, digest, entry

Act = Callable[[World, str], object]
Tries = tuple[tuple[str, str, Act], ...]

_GROUPS = {"promotions": "qa", "changerequests": "cab", "environments": "cab"}
_REVIEW = {"role": "cab", "outcome": "Successful", "summary": "As planned"}


def planned_by(world: World, name: str, plural: str = "changerequests", **spec: object) -> ObjectWithEntries:
    """An object with a plan, created by the user with this name."""
    obj = world.manifest(plural, **spec)
    world.send("admin", "POST", f"{API}/namespaces/{world.namespace}/{plural}", obj, as_user=name)
    entries = "signOffs" if plural == "promotions" else "approvals"
    thing = ObjectWithEntries(plural, world.namespace, obj["metadata"]["name"], entries)
    world.plan(thing)
    return thing


def decide_as(
    world: World, name: str, thing: ObjectWithEntries, value: Mapping[str, Any], entries: str = "", group: str = ""
) -> None:
    """Append an entry as the user with this name, who is in the group that may decide."""
    patch = append(entries or thing.entries, value)
    world.send("admin", "PATCH", thing.status, patch, JSON_PATCH, as_user=name, as_group=group or _GROUPS[thing.plural])


def _approve(creator: str, approver: str, plural: str = "changerequests", role: str = "cab", **spec: object) -> Act:
    return lambda world, _: decide_as(world, approver, planned_by(world, creator, plural, **spec), entry(role))


def _reject(name: str) -> Act:
    return lambda world, _: decide_as(world, name, world.planned(), entry(decision="Rejected"))


def _approve_own_edit(world: World, _: str) -> None:
    change = world.planned()
    world.send("admin", "PATCH", change.path, {"spec": {"title": "More"}}, MERGE_PATCH, as_user=f"{STS}/Dev/{SAM}")
    world.plan(change, generation=2)
    decide_as(world, f"{CAB}/{SAM}", change, entry() | world.version(change))


def _approve_own_submission(world: World, _: str) -> None:
    change = world.planned()
    decide_as(world, f"{DEVELOPER}/{SAM}", change, {"role": "requester"}, "submissions", "developers")
    decide_as(world, f"{CAB}/{SAM}", change, entry())


def _submit(name: str) -> Act:
    return lambda world, _: decide_as(world, name, world.planned(), {"role": "requester"}, "submissions", "developers")


def _for(principal: str, creator: str = "jo") -> Act:
    decision = entry(onBehalfOf=principal, planDigest=digest("the plan"))
    return lambda world, who: world.append_entries(who, planned_by(world, creator), decision)


def _review_own_work(world: World, _: str) -> None:
    change = world.planned(implementer=SAM)
    world.observe(change, phase="Review")
    decide_as(world, f"oidc:{SAM}", change, _REVIEW, "review")


def _decide_on_own_commits(plural: str, role: str) -> Act:
    def act(world: World, _: str) -> None:
        thing = world.planned(plural)
        coverage = {"environment": "production", "authors": [{"name": f"Sam <{SAM}>", "versions": ["2.3.0"]}]}
        world.observe(thing, covers=coverage if plural == "promotions" else [coverage])
        decide_as(world, f"oidc:{SAM}", thing, entry(role))

    return act


def _waive_own_commits(world: World, who: str) -> None:
    source = {"repository": "https://git.example/payments", "commit": "a" * 40, "authors": ["T. <tess@bank.example>"]}
    waiver = {"type": "unit-tests", "result": "NotApplicable", "role": "test-lead", "reason": "No code"}
    world.append_entries(who, world.planned("releases", source=source), waiver)


def _waive_found_commits(world: World, who: str) -> None:
    waiver = {"type": "pull-request", "result": "NotApplicable", "role": "test-lead", "reason": "Mine"}
    release = with_source(world)
    write(world, "connector", release, source={"authors": [*SOURCE["authors"], "t-42 <tess@bank.example>"]})
    world.append_entries(who, release, waiver)


def _waive_own_run(world: World, who: str) -> None:
    waiver = {"type": "unit-tests", "result": "NotApplicable", "role": "test-lead", "reason": "No code"}
    world.append_entries(who, world.planned("releases", source={"startedBy": "tess@bank.example"}), waiver)


def _release_from_ci(**source: str) -> Act:
    def act(world: World, who: str) -> None:
        obj, path = world.manifest("releases", source=source or None), f"{API}/namespaces/{world.namespace}/releases"
        claims = {REVISION_EXTRA: "a" * 40, STARTED_BY_EXTRA: "sam"} if source else {REVISION_EXTRA: "a" * 40}
        world.callers[who].send("POST", path, obj, as_user="service-account-github-74", as_extra=claims)

    return act


def _delegate(name: str, deputy: str) -> Act:
    def act(world: World, _: str) -> None:
        obj = world.manifest("delegations", **{"from": name, "to": deputy})
        world.send(
            "admin", "POST", f"{API}/namespaces/{world.namespace}/delegations", obj, as_user=name, as_group="cab"
        )

    return act


_SAME = "may be the same person as"

POLICIES: dict[str, dict[str, Tries]] = {
    "people-changerequests-approvals": {
        _SAME: (
            (
                "raising with one role and approving with another",
                "admin",
                _approve(f"{DEVELOPER}/{SAM}", f"{CAB}/{SAM}"),
            ),
            ("approving as a session whose @ became -", "admin", _approve(f"oidc:{SAM}", f"{CAB}/sam-bank.example")),
            (
                "the requester approves with an OIDC prefix",
                "admin",
                _approve("jo", f"oidc:{SAM}", requestedBy=f"Sam <{SAM}>"),
            ),
            ("a Git author approves", "admin", _decide_on_own_commits("changerequests", "cab")),
            ("editing in an ordinary session and approving as oneself", "admin", _approve_own_edit),
            ("submitting with one role and approving with another", "admin", _approve_own_submission),
            ("a deputy approves for the creator's other name", "dan", _for(SAM, f"{DEVELOPER}/{SAM}")),
            ("a relay approves for the creator's address", "relay", _for(SAM, f"oidc:{SAM}")),
        ),
        "only a person can ": (
            ("approving with a session name of one's own choice", "admin", _approve("jo", f"{STS}/CAB/carol")),
            ("rejecting as EKSGetTokenAuth", "admin", _reject(f"{STS}/CAB/EKSGetTokenAuth")),
            ("approving as the shared administrator", "admin", _approve("jo", "kube:admin")),
            ("a job in Jenkins approves", "admin", _approve("jo", "https://jenkins.bank.example/job/payments/")),
            ("a cloud's service account approves", "admin", _approve("jo", "ci@bank.iam.gserviceaccount.com")),
        ),
        "onBehalfOf must be another person, but": (
            ("a deputy of one's own other name", "dan", _for("oidc:dan")),
            ("a relay for a session name", "relay", _for(f"{STS}/CAB/carol")),
        ),
        "is not known to be one person": (
            ("raising as EKSGetTokenAuth and approving as oneself", "admin", _approve(f"{STS}/D/EKSGetTokenAuth", SAM)),
            ("approving what a service principal wrote", "admin", _approve(OBJECT_ID, SAM)),
        ),
    },
    "people-changerequests-submissions": {
        "only a person can submit": (("a pipeline with a cloud role submits", "admin", _submit(f"{STS}/ci/run-7")),),
    },
    "people-changerequests-review": {
        _SAME: (("reviewing one's own work under another name", "admin", _review_own_work),),
    },
    "people-promotions-signoffs": {
        _SAME: (
            (
                "promoting with one role and signing off with another",
                "admin",
                _approve(f"{DEVELOPER}/{SAM}", f"{CAB}/{SAM}", "promotions", "qa"),
            ),
            ("a Git author signs off", "admin", _decide_on_own_commits("promotions", "qa")),
        ),
    },
    "people-releases-evidence": {
        _SAME: (
            ("a Git author waives the evidence of the release", "tess", _waive_own_commits),
            ("an author whom the Git server names waives the review", "tess", _waive_found_commits),
            ("whoever started the CI run waives its evidence", "tess", _waive_own_run),
        ),
    },
    "releases": {
        "source.revision must be": (
            ("a CI job names another commit", "admin", _release_from_ci(revision="b" * 40, startedBy="sam")),
            ("a CI job names no commit", "admin", _release_from_ci()),
        ),
        "source.startedBy must be": (
            ("a CI job hides who started it", "admin", _release_from_ci(revision="a" * 40)),
            ("a CI job blames somebody else", "admin", _release_from_ci(revision="a" * 40, startedBy="kim")),
        ),
    },
    "people-environments-approvals": {
        _SAME: (
            (
                "writing a rule with one role and approving it with another",
                "admin",
                _approve(f"{DEVELOPER}/{SAM}", f"{CAB}/{SAM}", "environments"),
            ),
        ),
    },
    "delegations": {
        "only a person can delegate": (("a session delegates", "admin", _delegate(f"{STS}/CAB/carol", "dan")),),
        "only a person can be a deputy": (("delegating to a shared name", "admin", _delegate(SAM, "kube:admin")),),
        "may be yourself": (("delegating to one's own other name", "admin", _delegate(SAM, f"{CAB}/{SAM}")),),
    },
}
