"""The histories, under the rules of ``process init``. Each begins on February 1, with 1.0.0 in production.

Train 2027.02 enters UAT on February 16 and production on the 23rd. Train 2027.03 does so on the same days of March.
"""

import asyncio
import json
from collections.abc import Awaitable, Callable
from dataclasses import replace
from datetime import date
from pathlib import Path

from lockflight.api.auditrecord import AuditAction
from lockflight.api.change_records import Bypass
from lockflight.api.history import EventType
from lockflight.api.routes import RouteKind
from lockflight.ports.helm import HelmJob, Rendered
from tests.comparing import compare_targets
from tests.fakes.helm import rendering
from tests.fakes.metrics_servers import FakeMetricsServers
from tests.fakes.tools import merged
from tests.tables.accounts.facts import Reading
from tests.tables.accounts.people import AFTERWARDS, ANY_TIME, CARRIED_OUT, REQUESTS, People
from tests.tables.accounts.table import GATES, LISTS, Channel
from tests.waiting import MAX_WAIT
from tests.workflow.audit.test_unreadable_facts import DAMAGE, damage
from tests.workflow.bank import BOARD, EVIDENCE
from tests.workflow.company import Company, live
from tests.workflow.fleet import small_fleet
from tests.workflow.measured import WATCH, MeasuredWorld
from tests.workflow.world import ROOT

FIRST = "payments-1.0.0"
HISTORIES: dict[str, Callable[..., Awaitable[People]]] = {}
_PLAYED: dict[str, list[Reading]] = {}


def history(beginning=live):
    def register(play):
        async def played(folder: Path, **options) -> People:
            people = People(await beginning(folder), **options)
            _note_first_release(people)
            await play(people, people.company)
            return people

        HISTORIES[play.__name__] = played
        return play

    return register


async def readings_of(name: str, folder: Path) -> list[Reading]:
    """Each history is played once."""
    if name not in _PLAYED:
        _PLAYED[name] = (await HISTORIES[name](folder)).readings
    return _PLAYED[name]


@history()
async def train(people: People, company: Company):
    """A change that says all it can, and on which the board decides in every way that lets it go on."""
    secret = await _with_secret(people)
    release = await people.build("1.1.0")
    robot = await people.attest(release, "unit-tests", "Failed")
    await people.attest(release, "unit-tests", by=robot, explains=True)
    await people.attest(release, "licenses", "Withdrawn", by=await people.attest(release, "licenses"))
    await people.attest(release, "integration-tests", "NotApplicable", explains=True)
    await people.pass_system_test(release)
    change = await people.raise_change(
        "chg-2",
        release,
        RouteKind.TRAIN,
        expectedOutcome=people.mark("text"),
        requestedBy=people.mark("owner"),
        implementer=people.mark("engineer"),
        impact={"services": [people.mark("text")], "downtime": "17m", "customers": people.mark("text")},
        risk={"impact": "Medium", "likelihood": "Low"},
        rollbackPlan={"steps": [people.mark("text"), people.mark("text")], "until": "2027-02-25T15:43:00Z"},
        schedule={"start": "2027-02-23T08:19:00Z", "end": "2027-02-23T16:37:00Z"},
        externalRefs=[
            {"system": "tracker", "id": people.mark("text"), "url": f"https://{people.mark('text')}.example"}
        ],
        ticket="CHG0047113",
    )
    people.note_secret(change, secret)
    comment, submitter = people.note_text("submission.comment", change), people.mark("developer")
    await people.run(submitter, f"change submit {change} --comment {comment}")
    people.note("submission", change, submitter)

    await company.until("2027-02-16")
    await people.sign_off(release, "uat", EventType.SIGN_OFF_DEFERRED)
    await people.sign_off(release, "uat")
    await people.defer(change)
    await people.read(change, Channel.MINUTES)

    await company.until("2027-02-18")
    await people.run("jo", f"change answer {change} --comment {people.note_text('submission.answers', change)}")
    await people.read(change, *REQUESTS)
    await people.withdraw(change, await people.approve(change))
    await people.approve_with_condition(change)
    await people.run(absent := people.mark("member"), "delegate to dora --role cab --reason Vacation --end 2w")
    await people.run("dora", f"approve {change} --role cab --on-behalf-of {absent}")
    people.note_decision("approval.onBehalfOf", change, "dora", absent)
    await people.confirm(change)
    await people.take_back_condition(change)
    await people.read(change, Channel.MINUTES)

    await company.until("2027-02-23")
    await people.see_deployed(change, "1.1.0")
    await people.review(change, "WithIssues")
    people.note_count(change, "2/2 cab")
    people.note_train(change, "2027.02", 1)
    await people.read(change, *CARRIED_OUT, Channel.MINUTES, Channel.DELIVERY)


@history()
async def second_thoughts(people: People, company: Company):
    """Approvals end in every way, one comes during an outage, and a held release is overtaken by the next one."""
    release = await people.build("1.1.0")
    await people.pass_system_test(release)
    change = await people.raise_change("chg-2", release, RouteKind.TRAIN)
    await company.until("2027-02-16")
    await people.sign_off(release, "uat")
    await people.approve(change)
    assessment, editor = people.mark("text"), people.mark("developer")
    await people.act(change, editor, f"change edit {change} --assessment {assessment}", "edit")
    people.note_spec(change, {"risk": {"assessment": assessment}})
    people.note_void(change, f"edit.*{editor}")
    await people.approve_as_board(change)

    await company.until("2027-02-17")
    await _require_approvals(company, 3)
    people.note_void(change, "changeControl")
    await people.act(change, people.mark("manager"), f"change hold {change} --reason Wait", "on hold")
    await people.act(change, people.mark("manager"), f"change unhold {change}", "hold.*ended")
    await company.until("2027-02-18")
    await people.approve_unseen(change, hours=2)
    await people.approve_as_board(change)
    await people.read(change, Channel.MINUTES, Channel.RECORD)
    await people.act(change, people.mark("manager"), f"hold {release} --reason Leak", "on hold|PutOnHold")

    await company.until("2027-02-25", hour=9)
    people.note_void(change, "expire")
    await company.until("2027-03-01")
    await _require_approvals(company, 2)
    successor = await people.build("1.2.0")
    await people.pass_system_test(successor)
    later = await people.raise_change("chg-3", successor, RouteKind.TRAIN, contains=[release])
    await company.until("2027-03-16")
    await people.sign_off(successor, "uat")
    await people.approve_as_board(later)
    await company.until("2027-03-23")
    await people.see_deployed(later, "1.2.0")
    people.note_train(later, "2027.02", 0)
    people.note_train(later, "2027.03", 1)
    await people.read(later, *LISTS, Channel.DELIVERY)
    people.note_count(change, "0/[23] cab")
    await people.read(change, *AFTERWARDS)


@history()
async def refused_emergency(people: People, company: Company):
    """One member of the board ratifies an emergency, and another refuses."""
    fix = await people.build("1.0.1", f"--hotfix-of {FIRST}")
    change, person = "chg-2", people.mark("engineer")
    await people.run(person, f"emergency deploy {fix} --env production --incident INC-7 --reason Down --name {change}")
    people.note_change(change, person, RouteKind.EMERGENCY, {"releaseRef": {"name": fix}, "type": "Emergency"})
    await people.approve(change, role="ecab")
    await people.test(fix, "system-test")
    await people.see_deployed(change, "1.0.1")
    await company.until("2027-02-04")
    await people.approve(change, ratifies=True)
    await people.read(change, *LISTS)
    await people.run(member := people.mark("member"), f"reject {change} --role cab --reason Needless")
    people.note_decision("ratification refused", change, member)
    await people.read(change, *CARRIED_OUT, Channel.MINUTES)


@history()
async def late_replacement(people: People, company: Company):
    """The candidate is held, fails a test, and is rejected in UAT. A fix takes its place on a train that is held."""
    candidate = await people.build("1.1.0")
    robot = await people.attest(candidate, "unit-tests", "Failed")
    await people.attest(candidate, "unit-tests", by=robot, explains=True)
    await people.report(candidate, "integration", "regression", "Failed")
    await people.run("jo", f"promote {candidate} --env integration")
    await people.pass_system_test(candidate)
    first = await people.raise_change("chg-2", candidate, RouteKind.TRAIN)
    await company.until("2027-02-16")
    await people.sign_off(candidate, "uat", EventType.SIGN_OFF_REJECTED)
    reason = people.note_event_with_reason(EventType.HELD, candidate, holder := people.mark("manager"))
    await people.run(holder, f"hold {candidate} --reason {reason}")
    await people.read(first, *ANY_TIME)
    await people.run("jo", f"change cancel {first} --reason {(reason := people.mark('text'))}")
    people.note_spec(first, {"cancel": {"reason": reason}})
    await people.read(first, *AFTERWARDS)

    fix = await people.build("1.1.1")
    replaces = {"release": candidate, "train": "2027.02"}
    change = await people.raise_change("chg-3", fix, RouteKind.TRAIN, contains=[candidate], replaces=replaces)
    await people.pass_system_test(fix)
    await people.approve(change)
    reason = people.note_event_with_reason(EventType.TRAIN_HELD, change, holder := people.mark("manager"))
    await people.act(change, holder, f"train hold --reason {reason}", "train.*on hold")
    await people.read(change, *REQUESTS)
    await people.approve_as_board(change)
    await people.read(change, Channel.MINUTES, Channel.RECORD)
    await people.act(change, people.mark("manager"), "train unhold", "ended by")
    await people.read(change, Channel.RECORD, Channel.AUDIT, Channel.PACK)


@history()
async def second_attempt(people: People, company: Company):
    """The board rejects a release, and approves it later. It fails in production, and the next one contains it."""
    release = await people.build("1.1.0")
    await people.pass_system_test(release)
    first = await people.raise_change("chg-2", release, RouteKind.TRAIN)
    await company.until("2027-02-16")
    await people.sign_off(release, "uat")
    await people.defer(first)
    await company.until("2027-02-17")
    await people.approve_with_condition(first)
    await people.reject(first)
    people.note_count(first, "1/2 cab")
    await people.read(first, *AFTERWARDS, Channel.MINUTES)

    await people.run("jo", f"hold {release} --reason Wait")
    await people.run("jo", f"unhold {release}")
    people.note_event(EventType.RESUMED, release)
    second = await people.raise_change("chg-3", release, RouteKind.TRAIN)
    await people.read(second, *REQUESTS)
    await people.approve_as_board(second)
    await people.run("jo", f"change answer {second} --comment Settled")
    await people.confirm(second)
    await people.run("jo", f"promote {release} --env production")
    company.helm.fail("payments-app", people.note_text("message of Helm", release), at="wait")
    await company.until("2027-02-23")
    assert await company.phase(people.promotion(release, "production")) == "RolledBack"
    people.note_event(EventType.BACKED_OUT, release, "production")
    await people.run("jo", f"change cancel {second} --reason Broken")
    await people.review(second, "Failed")
    await people.read(second, *AFTERWARDS)

    third = await people.raise_change("chg-4", release, RouteKind.TRAIN)
    await people.read(third, *REQUESTS)
    await people.reject(third)
    await people.read(third, Channel.RECORD)
    await _next_train(people, release)


@history()
async def rolled_back(people: People, company: Company):
    """A release is rolled back after days, under a change of its own. The next one contains it."""
    release, change = await _on_train(people)
    await people.review(change)
    await company.until("2027-03-01")
    back, spec = f"{FIRST}-production-back", people.statements()
    reason = people.note_event_with_reason(EventType.ROLLED_BACK, release, person := people.mark("engineer"))
    assessment, security = spec["risk"]["assessment"], spec["impact"]["security"]
    line = (
        f"rollback payments --env production --reason {reason} --assessment {assessment} --security-impact {security}"
        " --earlier-secrets"
    )
    await people.run(person, line)
    typed = {key: spec[key] for key in ("type", "environments", "risk", "impact")}
    people.note_change(back, person, RouteKind.ROLLBACK, {**typed, "reason": reason, "releaseRef": {"name": FIRST}})
    people.note_spec(back, {"earlierSecrets": True})
    await people.read(back, *REQUESTS)
    await people.approve_as_board(back)
    await people.see_deployed(back, "1.0.0")
    await people.review(back)
    await people.read(back, *CARRIED_OUT, Channel.MINUTES)
    await people.read(change, *AFTERWARDS)
    await _next_train(people, release)


@history()
async def unhealthy(people: People, company: Company):
    """A release has trouble in every environment, and at last fails its watch period. The next one contains it."""
    prometheus = company.process.deps.metrics_servers = FakeMetricsServers(company.clock)
    company.process.deps.options = replace(company.process.deps.options, metrics_servers=MeasuredWorld.servers)
    await _edit_environment(company, "production", **WATCH)
    await _edit_environment(company, "integration", onFailure="Hold")
    company.helm.fail("payments-app", message := people.mark("text"), at="wait")
    release = await people.build("1.1.0")
    people.note("message of Helm", release, message)
    assert await company.phase(people.promotion(release, "integration")) == "Failed"
    people.note_event(EventType.FAILED, release, "integration")
    await people.run("jo", f"promote {release} --env integration")
    await people.pass_system_test(release)
    await company.until("2027-02-16")
    await _abort_while_helm_runs(company, release, "uat")
    people.note_event(EventType.ABORTED, release, "uat")
    await people.run("jo", f"promote {release} --env uat")
    await people.sign_off(release, "uat", EventType.SIGN_OFF_WITHDRAWN, by=await people.sign_off(release, "uat"))
    await people.run("jo", f"promote {release} --env uat")
    await people.sign_off(release, "uat")
    change = await people.raise_change("chg-2", release, RouteKind.TRAIN)
    await people.read(change, *REQUESTS)
    await people.approve_as_board(change)
    await company.until("2027-02-23")
    await people.see_deployed(change, "1.1.0")
    prometheus.report(0.2)
    await company.advance(minutes=2)
    assert await company.running("production") == {"app": "1.0.0"}
    people.note_event(EventType.UNHEALTHY, release, "production")
    people.note_event(EventType.ROLLED_BACK, release, "production")
    await people.review(change, "BackedOut")
    await people.read(change, *AFTERWARDS)
    await _next_train(people, release)


@history()
async def standard(people: People, company: Company):
    """A patch goes live after the candidate was built. The board accepts that the train undoes it."""
    candidate = await people.build("1.1.0")
    await people.pass_system_test(candidate)
    await company.until("2027-02-02")
    patch = await people.build("1.0.1")
    pattern = {"type": "Standard", "standardChangeRef": {"name": "patch-upgrade"}}
    change = await people.raise_change("chg-2", patch, RouteKind.STANDARD, **pattern)
    for environment in ("integration", "system-test"):
        await people.run("jo", f"promote {patch} --env {environment}")
        await people.test(patch, environment)
    await people.attest(patch, "performance")
    await people.sign_off(patch, "system-test")
    await people.sign_off(patch, "uat")
    await people.read(change, Channel.TICKET)
    await company.until("2027-02-04")
    await people.see_deployed(change, "1.0.1")
    for member in BOARD:
        people.note("approval that counted", change, member, day=date.min)
    people.note_train(change, "2027.01", 1)
    await people.read(change, *CARRIED_OUT, Channel.DELIVERY)

    change = await people.raise_change("chg-3", candidate, RouteKind.TRAIN)
    people.note("lost fix", change, patch)
    await company.until("2027-02-16")
    await people.sign_off(candidate, "uat")
    await people.read(change, *REQUESTS)
    people.note_decision(
        "approval.acceptsLossOf", change, await people.approve(change, f"--accept-loss {patch}"), patch
    )
    await people.approve_as_board(change)
    await people.read(change, Channel.MINUTES)
    await company.until("2027-02-23")
    await people.see_deployed(change, "1.1.0")
    await people.read(change, *AFTERWARDS)


@history()
async def hotfix(people: People, company: Company):
    """It passes a freeze. An earlier change for it was held and deleted, and the record of that cannot be read."""
    fix = await people.build("1.0.1", f"--hotfix-of {FIRST}")
    first = await people.raise_change("chg-2", fix, None, hotfix={"defect": people.mark("text")})
    await people.run("jo", f"change hold {first} --reason {(reason := people.mark('text'))}")
    people.note_spec(first, {"hold": {"reason": reason}})
    await people.read(first, *ANY_TIME, Channel.RECORD)
    await people.run("jo", f"abort {people.promotion(fix, 'production')}")
    await company.delete("ChangeRequest", first)
    await damage(company, AuditAction.ADVERSE_EVENT, DAMAGE["a further field"])
    people.note_event(EventType.UNREADABLE, fix)

    freeze = people.mark("freeze")
    await people.run("petra", f"freeze now --name {freeze} --env production --reason Audit --override cab")
    change = await people.raise_change("chg-3", fix, RouteKind.HOTFIX, hotfix={"defect": people.mark("text")})
    await people.run("jo", f"change override {change} --freeze {freeze} --reason {(reason := people.mark('text'))}")
    people.note_spec(change, {"freezeOverride": {"windows": [freeze], "justification": reason}})
    await people.read(change, *REQUESTS)
    await people.approve(change)
    await people.pass_system_test(fix, first=())
    people.note("skipped tier", fix, "integration")
    await people.sign_off(fix, "uat")
    await people.approve_as_board(change)
    await people.read(change, Channel.MINUTES)
    await people.run("jo", f"promote {fix} --env production")
    await company.advance(hours=25)
    await people.see_deployed(change, "1.0.1")
    await people.review(change)
    await people.read(change, *CARRIED_OUT)


@history()
async def emergency(people: People, company: Company):
    """It skips UAT, overwrites drift, and lets people into production. Others ratify and review it."""
    drift = await _scale_by_hand(company)
    fix = await people.build("1.0.1", f"--hotfix-of {FIRST}")
    change, person, reason = "chg-2", people.mark("engineer"), people.mark("text")
    incident = {"id": "INC-4711", "severity": "Sev1", "openedAt": "2027-02-01T06:41:00Z"}
    options = f"--incident {incident['id']} --opened-at {incident['openedAt']} --reason {reason} --name {change}"
    await people.run(person, f"emergency deploy {fix} --env production {options}")
    typed = {"type": "Emergency", "releaseRef": {"name": fix}, "environments": ["production"], "reason": reason}
    people.note_change(change, person, RouteKind.EMERGENCY, {**typed, "incident": incident})
    subjects = [
        {"kind": "Group", "name": people.mark("contractors")},
        {"kind": "ServiceAccount", "name": people.mark("debugger"), "namespace": people.mark("tools")},
    ]
    access = {"environment": "production", "level": "Edit", "duration": "19h", "subjects": subjects}
    await people.edit(change, title=people.mark("text"), access=[access])
    await people.run(person, f"drift accept --env production --change {change}")
    people.note_spec(change, {"acceptDrift": [{"environment": "production", "drift": drift}]})
    # Its approver has to know that it will not pass UAT.
    people.note("skipped gate", change, near=[GATES[Bypass.ORDER]])
    await people.read(change, *REQUESTS)
    await people.approve(change, role="ecab")
    await people.test(fix, "system-test")
    await people.see_deployed(change, "1.0.1")
    for gate in (Bypass.SOAK, Bypass.SIGN_OFFS, Bypass.EVIDENCE):
        people.note("skipped gate", change, near=[GATES[gate]])

    await company.until("2027-02-04")
    await people.read(change, *REQUESTS)
    await people.approve(change, ratifies=True)
    await people.approve(change, ratifies=True)
    accepts = " ".join(f"--accept {each}" for each in GATES)
    impact = people.mark("text")
    reviewer = await people.review(change, "WithIssues", f"{accepts} --security-impact {impact}")
    people.note("review.securityImpact", change, impact)
    people.note_decision("review.accepts", change, reviewer, near=[GATES[Bypass.SOAK]])
    await people.read(change, *CARRIED_OUT, Channel.MINUTES)


@history()
async def values(people: People, company: Company):
    """Somebody scales production by hand, which is reverted. Then it gets new values, one of them secret."""
    record = "unauthorized-production-payments"
    drift = await _scale_by_hand(company)
    found = {"unauthorized": {"application": "payments"}, "environments": ["production"]}
    people.note_change(record, None, None, found)
    people.note("finding", record, "replicas")
    await people.read(record, *ANY_TIME, Channel.AGENDA, Channel.TICKET)
    await people.edit(record, revertDrift={"drift": drift})
    people.note_decision("review.revertDrift", record, await people.review(record, "Failed", "--revert-drift"))
    await people.read(record, *AFTERWARDS, Channel.MINUTES)

    secret = await _with_secret(people)
    await _edit_environment(company, "production", values={"replicaCount": 4711})
    change = await people.raise_change("chg-2", FIRST, RouteKind.VALUES)
    people.note_secret(change, secret)
    people.note("changed value", change, "4711")
    await people.run("jo", f"promote {FIRST} --env production")
    await people.read(change, *REQUESTS)
    await people.approve_as_board(change)
    await company.until("2027-02-05")
    assert await company.phase(people.promotion(FIRST, "production")) == "Succeeded"
    await people.see_deployed(change, "1.0.0")
    await people.review(change, "WithIssues")
    await people.read(change, *AFTERWARDS)


@history()
async def leaving(people: People, company: Company):
    """A service moves to another namespace. The copy that it leaves is removed, and the service is handed over."""
    old, new = "payments-production", "payments-live"
    company.cluster.put_namespace(new, stack="payments", environment="production", tier="Production")
    await _edit_environment(company, "production", target={"namespaces": {"payments": new}})
    release = await people.build("1.1.0")
    await people.pass_system_test(release)
    await people.run(person := people.mark("engineer"), "remove payments --env integration --reason Tidy")
    people.note_event(EventType.REMOVED, release, person)
    change = await people.raise_change("chg-2", release, RouteKind.TRAIN, rollbackPlan={"strategy": "Uninstall"})
    await company.until("2027-02-16")
    await people.sign_off(release, "uat")
    await people.approve_as_board(change)
    await company.until("2027-02-23")

    await _remove(people, FIRST, f"--left-in {old}", {"leftIn": old})
    await company.until("2027-03-01")
    writer = f"group:{people.mark('deployers')} create,update deployments.apps"
    await _remove(people, release, f"--keep-running --writer '{writer}'", {"keepRunning": True, "writers": [writer]})
    people.note_event(EventType.HANDED_OVER, release, "production")
    people.forget(change, "what runs")
    await people.read(change, *AFTERWARDS)


@history(small_fleet)
async def several_services(people: People, company: Company):
    """An activity, releases that belong together, and a bulk change for two stacks."""
    activity = {"kind": "DRExercise", "description": people.mark("text"), "duration": "47m", "applications": ["ledger"]}
    change = await people.raise_change(
        "drill",
        None,
        None,
        activity=activity,
        schedule={"start": "2027-02-09T08:19:00Z", "end": "2027-02-09T16:37:00Z"},
        rollbackPlan={"strategy": "Manual", "steps": [people.mark("text")]},
    )
    await people.read(change, *REQUESTS)
    await people.approve_as_board(change)
    await people.read(change, *AFTERWARDS, Channel.MINUTES)

    api = await people.build("1.1.0", application="api")
    ledger = await people.build("1.2.0", application="ledger")
    web = await people.build("1.3.0", application="web")
    change = await people.raise_change("chg-2", api, RouteKind.TRAIN, together=[ledger, web])
    await people.run("jo", f"change edit {change} --together {ledger}")
    people.note_spec(change, {"together": [ledger]})
    people.note_event(EventType.LEFT_GROUP, change, web)
    await people.read(change, *REQUESTS)
    await people.approve(change)
    await people.read(change, Channel.RECORD)

    await people.pass_system_test(web)
    with company.team("cards"):
        issuer = await people.build("1.4.0", application="issuer")
        await people.pass_system_test(issuer)
    change, person = "patch-day", people.mark("developer")
    releases = [{"stack": "shop", "name": web}, {"stack": "cards", "name": issuer}]
    spec = {**people.statements(), "releases": releases}
    await people.run(
        person,
        f"-n {ROOT} change new --name {change} --bulk shop/{web} --bulk cards/{issuer} --env production "
        f"--title {spec['title']} --reason {spec['reason']} --assessment {spec['risk']['assessment']} "
        f"--security-impact {spec['impact']['security']} --strategy HelmRollback",
    )
    people.note_change(change, person, None, spec, namespace=ROOT)
    people.note("other stack", change, near=[r"cards|issuer"])
    await people.read(change, *REQUESTS, Channel.STACK_NOTIFICATION)
    await people.approve_as_board(change)
    await people.read(change, *AFTERWARDS, Channel.MINUTES)


async def much_later(people: People) -> None:
    """Nothing of this may reach back: other rules, the end of all open changes, and one more release in production."""
    company = people.company
    await company.until("2027-04-01")
    people.after_step(company, "April 1")
    await _require_approvals(company, 3)
    people.after_step(company, "a stricter rule")
    for each in company.cluster.everything():
        if each.kind == "ChangeRequest" and each.status.phase in ("Assess", "Authorize", "Scheduled", "OnHold"):
            await people.run("jo", f"-n {each.metadata.namespace} change cancel {each.metadata.name} --reason Old")
    await _require_approvals(company, 1)
    release = await people.build("2.0.0", application="web" if company.stack == "shop" else company.stack)
    await company.run(
        "jo", f"emergency deploy {release} --env production --incident INC-9 --reason Down --name last", exit_code=None
    )
    await company.run("erin", "approve last --role ecab", exit_code=None)
    company.unreported = set()
    await company.until("2027-04-30")
    people.after_step(company, "one more release")


def _note_first_release(people: People) -> None:
    """What ``live`` has done."""
    people.note("build", FIRST, "jo")
    for each in (*EVIDENCE, "performance"):
        people.note("evidence.Passed", FIRST, each)
    for environment, test in (
        ("integration", "regression"),
        ("system-test", "regression"),
        ("system-test", "security"),
    ):
        people.note_test(FIRST, environment, test, "ci")
    for environment, person in (("system-test", "quinn"), ("uat", "bea")):
        people.note_event(EventType.SIGNED_OFF, FIRST, person, environment=environment)


async def _on_train(people: People) -> tuple[str, str]:
    """1.1.0 goes live without any trouble. Returns the release and its change."""
    release = await people.build("1.1.0")
    await people.pass_system_test(release)
    change = await people.raise_change("chg-2", release, RouteKind.TRAIN)
    await people.company.until("2027-02-16")
    await people.sign_off(release, "uat")
    await people.approve_as_board(change)
    await people.company.until("2027-02-23")
    await people.see_deployed(change, "1.1.0")
    return release, change


async def _next_train(people: People, contained: str) -> None:
    """The board is asked for 1.2.0, while production still runs 1.0.0."""
    release = await people.build("1.2.0")
    change = await people.raise_change("chg-next", release, RouteKind.TRAIN, contains=[contained])
    await people.read(change, *REQUESTS)
    await people.approve(change)
    await people.read(change, Channel.RECORD)


async def _remove(people: People, release: str, options: str, removal: dict[str, object]) -> None:
    company, person, reason = people.company, people.mark("engineer"), people.mark("text")
    await people.run(person, f"remove payments --env production {options} --reason {reason} --assessment Small")
    change = [each.metadata.name for each in company.cluster.everything() if each.kind == "ChangeRequest"][-1]
    spec = {"action": "Remove", "removal": removal, "releaseRef": {"name": release}, "reason": reason}
    # How the release was tested says nothing about its removal.
    people.note_change(change, person, None, spec, releases=())
    await people.read(change, *REQUESTS)
    await people.approve_as_board(change)
    await people.read(change, Channel.MINUTES)
    await company.advance(days=3, minutes=5)
    assert await company.phase(people.promotion(release, "production")) == "Succeeded"
    if "keepRunning" in removal:
        # It still runs, but Lockflight no longer looks.
        people.forget(change, "what runs")
    await people.read(change, *AFTERWARDS)


async def _edit_environment(company: Company, name: str, **patch: object) -> None:
    await company.edit("Environment", name, **merged((await company.raw("Environment", name))["spec"], patch))
    await company.settle()
    await company.approve_rules()


async def _require_approvals(company: Company, count: int) -> None:
    control = company.cluster.raw("Environment", ROOT, "production")["spec"]["changeControl"]
    needs = {"normal": {"approvals": [{"role": "cab", "count": count}]}}
    await company.edit_rule("Environment", "production", changeControl=merged(control, needs))
    await company.approve_rules()


async def _with_secret(people: People) -> str:
    """Production gets a password, which the chart puts into a Secret and into a ConfigMap. Returns it."""

    def render(job: HelmJob) -> Rendered:
        data, metadata = {"password": job.values.get("password", "none")}, {"name": job.helm_release}
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": data}
        config = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data}
        return Rendered((*rendering(job).objects, *((secret, config) if "password" in job.values else ())))

    company, password = people.company, people.mark("password")
    company.helm._render = render
    company.cluster.configs["Secret", company.stack, "db", "values.yaml"] = json.dumps({"password": password}).encode()
    await _edit_environment(company, "production", valuesFrom=[{"kind": "Secret", "name": "db"}])
    return password


async def _scale_by_hand(company: Company) -> str:
    """It lasts until something is applied in production. Returns the digest of the drift."""
    place = company.target("production")
    revisions = len(company.helm.history(place, "payments-app"))

    def lives(namespace: str):
        objects = company.helm.live(namespace)
        is_scaled = namespace == place and len(company.helm.history(place, "payments-app")) == revisions
        return {ref: merged(each, {"spec": {"replicas": 7}}) for ref, each in objects.items()} if is_scaled else objects

    company.cluster.lives = lives
    await company.advance(minutes=10)
    await compare_targets(company.process.deps)
    await company.settle()
    (drift,) = (await company.status("Environment", "production"))["drift"]
    return drift["digest"]


async def _abort_while_helm_runs(company: Company, release: str, environment: str) -> None:
    promotion = await company.promote(release, environment)
    async with asyncio.timeout(MAX_WAIT):
        await company.until_hanging()
        await company.edit("Promotion", promotion, abort=True)
        await company.watch()
        await company.task
    assert await company.phase(promotion) == "Aborted"
