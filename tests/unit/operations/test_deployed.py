"""Whether what a promotion has deployed still runs, and why it has to be deployed again."""

from lockflight.api.configuration import CHECK_CONFIGURATION_ANNOTATION
from lockflight.operations.common.errors import ForbiddenError
from lockflight.operations.promotions import deployed
from tests.unit.cli.fakes import DIGEST, NOW, lease
from tests.unit.operations.desk import (
    Desk,
    ago,
    cases,
    deployment_record,
    drift,
    edited,
    environment,
    model,
    promotion,
    release,
    row,
    says,
)

OWN, SHOWN = promotion("2.0.0", 2), environment("production", row("2.0.0"))
UID = OWN["metadata"]["uid"]
JUST_NOW = promotion("2.0.0", 2, finishedAt=ago(59 / 3600))
REMOVE = {"action": "Remove"}


def later(phase="Succeeded", remediation=None, **given):
    return promotion("3.0.0", 1, phase, execution={"remediation": remediation}, **given)


@cases(
    "own target peers runs",
    {
        "the environment shows it": (OWN, SHOWN, [], True),
        "in one of two clusters": (OWN, environment("production", row("2.0.0"), row("1.0.0", 1)), [], True),
        "it shows a later one": (OWN, environment("production", row("3.0.0", 1)), [], False),
        "one of the same second": (OWN, environment("production", row("3.0.0", 2)), [], False),
        "it still shows an earlier one": (OWN, environment("production", row("1.0.0", 9, verifiedAt=ago(0))), [], True),
        "and a later one": (OWN, environment("production", row("1.0.0", 9), row("3.0.0", 1)), [], False),
        "one that came before its verification": (
            edited(OWN, status={"verifiedAt": ago(0)}),
            environment("production", row("3.0.0", 1)),
            [],
            False,
        ),
        "it deployed nothing": (
            edited(OWN, status={"deployedAt": None}),
            environment("production", row("1.0.0", 9)),
            [],
            False,
        ),
        "it shows nothing yet": (JUST_NOW, environment(), [], True),
        "nothing after a minute": (promotion("2.0.0", 2, finishedAt=ago(1 / 60)), environment(), [], False),
        "nothing, and no end": (promotion("2.0.0", 2, finishedAt=None), environment(), [], False),
        "nothing, and a removal": (JUST_NOW, environment(), [promotion("2.0.0", name="removal", spec=REMOVE)], False),
        "a later deployment": (OWN, SHOWN, [later()], False),
        "one that has not begun": (OWN, SHOWN, [promotion("3.0.0")], True),
        "an earlier one": (OWN, SHOWN, [promotion("1.0.0", 2)], True),
        "one elsewhere": (OWN, SHOWN, [later(place="uat")], True),
        "one of another application": (OWN, SHOWN, [later(application="cards")], True),
        "one that was rolled back": (OWN, SHOWN, [later("RolledBack")], True),
        "one that has failed": (OWN, SHOWN, [later("Failed", "Rollback")], False),
        "one that was aborted and rolled back": (OWN, SHOWN, [later("Aborted", "Rollback")], True),
        "or before it changed anything": (OWN, SHOWN, [later("Aborted", "None")], True),
        "one whose sign-off was rejected": (OWN, SHOWN, [later("Rejected")], False),
        "one that was aborted and left": (OWN, SHOWN, [later("Aborted")], False),
        "a removal": (OWN, SHOWN, [later(spec=REMOVE)], False),
        "one that removed nothing": (OWN, SHOWN, [later("Failed", "None", spec=REMOVE)], True),
        "that of an old copy": (OWN, SHOWN, [later(spec={**REMOVE, "removal": {"leftIn": "old"}})], True),
        "a promotion that never began": (promotion("2.0.0"), SHOWN, [later()], True),
    },
)
def test_whether_it_still_runs(own, target, peers, runs):
    assert deployed.still_runs(model(own), "payments", model(target), [*map(model, (own, *peers))], NOW) is runs


def showing(**status):
    return edited(SHOWN, status=status)


def health(state, uid=UID):
    target = {"application": "payments", "namespace": "payments-production", "digest": DIGEST}
    return {**target, "promotionUID": uid, "state": state, "since": ago(1)}


def soak(*states):
    check = {"name": "errors", "server": "main", "query": "errors", "interval": "1m", "count": 1, "outageTimeout": "1m"}
    return edited(
        OWN, status={"soak": [{**check, "state": each, "startedAt": ago(2), "nextAt": ago(1)} for each in states]}
    )


def watched(state):
    return edited(OWN, status={"watch": {"state": state, "until": ago(1)}})


def proof(**given):
    return [deployment_record("2.0.0", 9, "uat"), deployment_record("2.0.0", 2, **given)]


WAITING = promotion("2.0.0", 2, "AwaitingSignOff", deployedAt=ago(2), verifiedAt=ago(0))
PENDING = showing(configuration=[{"application": "payments", "state": "Pending"}])


@cases(
    "own target deployment_records reason",
    {
        "nothing has changed": (OWN, SHOWN, proof(), None),
        "without its release": (OWN, SHOWN, None, None),
        "one of its targets has moved": (
            OWN,
            environment("production", row("2.0.0"), row("2.0.0", namespace="old")),
            None,
            "moved",
        ),
        "drift": (OWN, showing(drift=[drift(9)]), None, "drifted"),
        "drift of others, or none that is known": (
            OWN,
            showing(drift=[drift(application="cards"), drift(digest=None)]),
            None,
            None,
        ),
        "drift that it has just removed": (WAITING, showing(drift=[drift(3)]), None, None),
        "drift since then": (WAITING, showing(drift=[drift(2)]), None, "drifted"),
        "drift without a deployment": (
            promotion("2.0.0", 2, "AwaitingSignOff"),
            showing(drift=[drift(3)]),
            None,
            "drifted",
        ),
        "its workloads are gone": (OWN, showing(health=[health("Healthy"), health("Gone")]), None, "gone"),
        "those of another promotion": (OWN, showing(health=[health("Crashing"), health("Gone", "other")]), None, None),
        "a failed watch period": (watched("Failed"), SHOWN, None, "unhealthy"),
        "an earlier one that failed": (watched("Inconclusive"), SHOWN, proof(unhealthy="errors"), "unhealthy"),
        "unless it is measured now": (watched("Running"), SHOWN, proof(unhealthy="errors"), None),
        "one of another promotion": (OWN, SHOWN, proof(unhealthy="errors", promotionUID="other"), None),
        "a failed soak": (soak("Passed", "Failed"), SHOWN, None, "unhealthy"),
        "a running one": (soak("Running", "Inconclusive"), SHOWN, None, None),
        "a withdrawn sign-off": (
            OWN,
            SHOWN,
            proof(withdrawn="by tess", deployedAt=ago(4), verifiedAt=ago(3)),
            "sign-off",
        ),
        "that of an earlier promotion": (OWN, SHOWN, proof(withdrawn="by tess", signedOffAt=ago(9)), None),
        "new values": (OWN, PENDING, None, "configuration has changed"),
        "they do not concern a rollback": (edited(OWN, spec={"action": "Rollback"}), PENDING, None, None),
    },
)
def test_why_it_is_deployed_again(own, target, deployment_records, reason):
    made = deployment_records and model(release("2.0.0", *deployment_records))
    assert says(deployed.why_deploy_again(Desk(), model(own), "payments", model(target), made), reason)


def configured(summary="False", observed=1, **states):
    condition = {"type": "ConfigurationPending", "status": summary, "lastTransitionTime": ago(1), "reason": "Compared"}
    rows = [{"application": name, "state": state} for name, state in states.items()]
    return showing(conditions=[condition], observedGeneration=observed, configuration=rows)


def compare(desk):
    return deployed.configuration_change(desk, model(OWN), "payments", desk.read("Environment", "production"))


@cases(
    "target reason",
    {
        "nothing is pending": (configured(), None),
        "an older operator only sums up": (configured("True"), "the configuration has changed"),
        "only another application": (configured("True", cards="Pending"), None),
        "this one": (configured("True", payments="Unknown"), "the configuration has changed"),
        "an edit that it has not seen": (configured(observed=0), "did not say"),
        "values from elsewhere": (
            edited(SHOWN, spec={"valuesFrom": [{"kind": "ConfigMap", "name": "values"}]}),
            "did not say",
        ),
    },
)
def test_without_an_answer_the_status_tells(target, reason):
    desk = Desk(OWN, target)
    desk.api.refuse = ForbiddenError("no patch")
    found = compare(desk)
    assert says(found, reason)
    assert ("did not say" in (found or "")) is (reason == "did not say")


@cases(
    "state reason",
    {
        "current": ("Current", None),
        "pending": ("Pending", "has changed: why"),
        "unknown": ("Unknown", "could not be compared"),
    },
)
def test_only_the_answer_to_this_request_counts(state, reason):
    stale = configured("True", payments="Pending" if state == "Current" else "Current")
    desk = Desk(OWN, stale)

    def answer(seconds):
        request = desk.read("Promotion", OWN["metadata"]["name"]).metadata.annotations[CHECK_CONFIGURATION_ANNOTATION]
        rows = [
            {"application": "cards", "state": "Pending"},
            {"application": "payments", "state": state, "message": "why"},
        ]
        desk.api.put(edited(stale, status={"configuration": [{**each, "request": request} for each in rows]}))
        desk.clock.sleep(seconds)

    desk.sleep = answer
    assert says(compare(desk), reason)


def test_nobody_waits_for_an_operator_that_would_not_answer():
    for target, holder in ((SHOWN, "operator-1"), (configured(), "")):
        desk = Desk(OWN, target)
        desk.api.leases = lambda holder=holder: lease(holder, NOW)
        assert (compare(desk), desk.api.writes) == (None, [])
