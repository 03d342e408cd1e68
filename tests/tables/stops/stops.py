"""The rows of the table: every way in which people say no, wait, or later to payments 1.1.0 in production."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field

from tests.tables.stops.channels import apply, command, page
from tests.workflow.bank import IMPACT
from tests.workflow.world import ROOT

RELEASE, CHANGE, PROMOTION = "payments-1.1.0", "chg-2", "payments-1.1.0-production"
WHY = "Refunds are rounded wrongly"
TRAIN_DAY, DAY_AFTER, NEXT_TRAIN_DAY = "2027-02-23", "2027-02-24", "2027-03-23"


@dataclass(frozen=True)
class Names:
    """What the person types."""

    namespace: str = "payments"
    release: str = RELEASE
    change: str = CHANGE
    promotion: str = PROMOTION
    environment: str = "production"
    application: str = "payments"
    train: str = "2027.02"


Action = Callable[..., Awaitable[None]]


@dataclass(frozen=True, kw_only=True)
class Stop:
    by: str
    """Who says it."""
    forms: Mapping[str, Action]
    """By channel. Each is called with the company, the person, and the ``Names``."""
    typos: Mapping[str, str] = field(default_factory=dict)
    """By channel: the name that Lockflight has to check. Kubernetes itself refuses to patch what does not exist."""
    end: tuple[tuple[str, str], ...] = ()
    """Who runs what to end it, if it is nothing that Lockflight advises. Otherwise people take the printed steps."""
    lasts_until: str | None = None
    """The last day on which it stops the release, if it ends by itself."""
    goes_live: str = TRAIN_DAY
    """When the release goes live after its end."""
    in_uat: bool = False
    """Whether it is said before the release has passed UAT."""


def _command(line):
    return lambda company, person, names: command(company, person, line.format_map(vars(names)), names.namespace)


def _page(path, **typed):
    def send(company, person, names):
        values = {name: value.format_map(vars(names)) for name, value in typed.items()}
        return page(company, person, path.format_map(vars(names)), **values)

    return send


def _edit(kind, name, spec, namespace="payments"):
    return lambda company, person, names: apply(company, person, kind, namespace, name, spec(company, names))


def _freeze(spec):
    base = {"reason": WHY, "timeZone": "Europe/Berlin", "start": "2027-02-01T00:00:00"}
    return lambda company, person, n: apply(company, person, "FreezeWindow", n.namespace, "no-go", base | spec(n))


def _train_freeze(**more):
    start = {"start": f"{TRAIN_DAY}T09:00:00"}
    return _freeze(lambda n: {**start, "applications": [n.application], "train": {"name": n.train, **more}})


def _calendar(name, entry):
    def spec(company, names):
        return {name: [*company.cluster.raw("ReleaseCalendar", ROOT, "releases")["spec"][name], entry(names)]}

    return _edit("ReleaseCalendar", "releases", spec, ROOT)


def _decision(decision, **given):
    async def send(company, person, _names):
        await company.approve(CHANGE, person, decision, **given)
        await company.settle()

    return send


def _on_the_agenda(**typed):
    """The page asks for decisions while one is missing, so carl gives his only after this one."""

    async def send(company, person, names):
        await _decision("Withdrawn")(company, "carl", names)
        await _page("/changes/payments/{change}", **typed)(company, person, names)
        if (await company.status("ChangeRequest", CHANGE))["phase"] != "Rejected":
            await _decision("Approved")(company, "carl", names)

    return send


def _after_deputy(revoke):
    """The person's approval was given by their deputy."""

    async def send(company, person, names):
        await _decision("Withdrawn")(company, person, names)
        await command(company, person, "delegate to dan --role cab --reason Vacation --end 20d --name vacation")
        await _decision("Approved", onBehalfOf=person)(company, "dan", names)
        assert (await company.status("ChangeRequest", CHANGE))["phase"] == "Scheduled"
        await revoke(company, person, names)

    return send


def _with_approval(edit):
    async def send(company, person, names):
        await edit(company, person, names)
        await company.approve_rules()

    return send


async def _reject_sign_off(company, person, _names):
    await company.sign_off(f"{RELEASE}-uat", person, decision="Rejected")
    await company.settle()


async def _fail_evidence(company, person, _names):
    await company.attest(RELEASE, "e2e-tests", "Failed", person)
    await company.settle()


async def _late_fix(company):
    """It has the hotfix that some columns bring to production first."""
    has_hotfix = ("Release", "payments", "payments-1.0.1") in company.cluster.stored()
    return await company.build("payments", "1.1.1", includes=["payments-1.0.1"] * has_hotfix)


async def _late_fix_by_command(company, person, names):
    fix = await _late_fix(company)
    line = f"change new --release {fix} --env production --replaces {names.release} --name late"
    await command(company, person, f"{line} --assessment small --security-impact none", names.namespace)


async def _late_fix_as_yaml(company, _person, names):
    fix = await _late_fix(company)
    await company.change(
        "late", fix, "HelmRollback", impact=IMPACT, replaces={"release": names.release, "train": names.train}
    )
    await company.settle()


_REASON = f"--reason '{WHY}'"
_HOLD = {"hold": {"reason": WHY}}
_HOLIDAY = _edit("ReleaseCalendar", "releases", lambda *_: {"holidays": {"dates": [TRAIN_DAY, DAY_AFTER]}}, ROOT)
_MOVE = _calendar("movedTrains", lambda n: {"name": n.train, "production": "2027-03-02T09:00:00", "reason": WHY})
_CRITICAL = {"name": "audit", "date": TRAIN_DAY, "freeze": {"before": "7d", "after": "1d"}, "tiers": ["Production"]}
_RAISE_AGAIN = (("jo", f"change reopen {CHANGE}"),)

STOPS = {
    # On the release.
    "release_hold": Stop(
        by="sam",
        forms={
            "command": _command(f"hold {{release}} {_REASON}"),
            "page": _page("/hold/payments/{release}", reason=WHY),
            "yaml": _edit("Release", RELEASE, lambda *_: _HOLD),
        },
        typos={"command": "release"},
    ),
    "rejected_sign_off": Stop(
        by="bea",
        forms={
            "command": _command(f"sign-off {{release}}-uat --role business --reject --comment '{WHY}'"),
            "page": _page("/sign-off/payments/{release}-uat", decision="Rejected", comment=WHY),
            "yaml": _reject_sign_off,
        },
        typos={"command": "release"},
        end=(("bea", f"sign-off {RELEASE}-uat --role business --withdraw"),),
        in_uat=True,
    ),
    "failed_evidence": Stop(
        by="ci",
        forms={"command": _command("attest {release} --type e2e-tests --result Failed"), "yaml": _fail_evidence},
        typos={"command": "release"},
    ),
    "late_fix": Stop(
        by="jo",
        forms={"command": _late_fix_by_command, "yaml": _late_fix_as_yaml},
        typos={"command": "release"},
        end=(("jo", "change cancel late --reason 'The candidate is right after all'"),),
    ),
    # On its change, or on its promotion.
    "condition": Stop(
        by="alice",
        forms={
            "command": _command("approve {change} --role cab --condition 'Only after the backup'"),
            "page": _on_the_agenda(decision="Approved", condition="Only after the backup"),
            "yaml": _decision("Approved", comment="Condition: Only after the backup"),
        },
        typos={"command": "change"},
    ),
    "deferral": Stop(
        by="alice",
        forms={
            "command": _command("cab defer {change} --role cab --reason 'Who is on call?'"),
            "page": _on_the_agenda(decision="Deferred", comment="Who is on call?"),
            "yaml": _decision("Withdrawn", deferred=True, comment="Who is on call?"),
        },
        typos={"command": "change"},
    ),
    "rejection": Stop(
        by="alice",
        forms={
            "command": _command(f"reject {{change}} --role cab {_REASON}"),
            "page": _on_the_agenda(decision="Rejected", comment=WHY),
            "yaml": _decision("Rejected", comment=WHY),
        },
        typos={"command": "change"},
        end=_RAISE_AGAIN,
    ),
    "withdrawal": Stop(
        by="carl",
        forms={
            "command": _command("withdraw {change} --role cab"),
            "page": _page("/changes/payments/{change}", decision="Withdrawn"),
            "yaml": _decision("Withdrawn"),
        },
        typos={"command": "change"},
    ),
    "revoked_delegation": Stop(
        by="carl",
        forms={
            "command": _after_deputy(_command(f"delegate revoke vacation {_REASON}")),
            "yaml": _after_deputy(_edit("Delegation", "vacation", lambda *_: {"revoke": {"reason": WHY}})),
        },
    ),
    "change_hold": Stop(
        by="sam",
        forms={
            "command": _command(f"change hold {{change}} {_REASON}"),
            "yaml": _edit("ChangeRequest", CHANGE, lambda *_: _HOLD),
        },
        typos={"command": "change"},
    ),
    "cancellation": Stop(
        by="jo",
        forms={
            "command": _command(f"change cancel {{change}} {_REASON}"),
            "page": _page("/cancel/payments/{change}", reason=WHY),
            "yaml": _edit("ChangeRequest", CHANGE, lambda *_: {"cancel": {"reason": WHY}}),
        },
        typos={"command": "change"},
        end=_RAISE_AGAIN,
    ),
    "abort": Stop(
        by="sam",
        forms={
            "command": _command("abort {promotion}"),
            "page": _page("/abort/payments/{promotion}"),
            "yaml": _edit("Promotion", PROMOTION, lambda *_: {"abort": True}),
        },
        typos={"command": "promotion"},
    ),
    # On production.
    "environment_hold": Stop(
        by="petra",
        forms={
            "command": _command(f"hold --env {{environment}} {_REASON}"),
            "yaml": _edit("Environment", "production", lambda *_: _HOLD),
        },
        typos={"command": "environment"},
    ),
    "baseline_hold": Stop(by="petra", forms={"yaml": _edit("Environment", "production", lambda *_: _HOLD, ROOT)}),
    "application_hold": Stop(
        by="petra",
        forms={
            "command": _command(f"hold --env production --application {{application}} {_REASON}"),
            "yaml": _edit("Environment", "production", lambda _, n: {"applications": {n.application: _HOLD}}),
        },
        typos={"command": "application", "yaml": "application"},
    ),
    "environment_freeze": Stop(
        by="petra",
        forms={
            "command": _command(f"freeze now --env {{environment}} --exempt Emergency {_REASON}"),
            "page": _page("/freeze?stack=payments", environments="{environment}", reason=WHY),
            "yaml": _freeze(
                lambda n: {"environments": {"names": [n.environment]}, "exempt": {"changeTypes": ["Emergency"]}}
            ),
        },
        typos=dict.fromkeys(("command", "page", "yaml"), "environment"),
    ),
    "application_freeze": Stop(
        by="petra",
        forms={
            "command": _command(f"freeze now --tier Production --application {{application}} {_REASON}"),
            "page": _page("/freeze?stack=payments", applications="{application}", reason=WHY, exempt=""),
            "yaml": _freeze(lambda n: {"environments": {"tiers": ["Production"]}, "applications": [n.application]}),
        },
        typos=dict.fromkeys(("command", "page", "yaml"), "application"),
    ),
    # On its train.
    "train_hold": Stop(
        by="rita",
        forms={
            "command": _command(f"train hold {{application}} {_REASON}"),
            "page": _page("/trains/hold", reason=WHY),
            "yaml": _train_freeze(),
        },
        typos={"command": "application", "yaml": "application"},
    ),
    "drop": Stop(
        by="rita",
        forms={
            "command": _command(f"train drop {{application}} {_REASON}"),
            "page": _page("/trains/drop", reason=WHY),
            "yaml": _train_freeze(drop=True),
        },
        typos={"command": "application", "yaml": "application"},
        end=(("rita", "train unhold payments"),),
        lasts_until="2027-03-22",
    ),
    "postponement": Stop(
        by="rita",
        forms={
            "command": _command(f"train move --train {{train}} --to 2027-03-02T09:00 {_REASON}"),
            "page": _page("/trains/move?to=2027-03-02T09:00", reason=WHY),
            "yaml": _MOVE,
        },
        typos={"command": "train", "yaml": "train"},
        goes_live="2027-03-02",
    ),
    "approved_postponement": Stop(
        by="rita",
        forms={"yaml": _with_approval(_MOVE)},
        typos={"yaml": "train"},
        lasts_until="2027-03-01",
        goes_live="2027-03-02",
    ),
    "holiday": Stop(by="petra", forms={"yaml": _HOLIDAY}, goes_live="2027-02-25"),
    "approved_holiday": Stop(
        by="petra", forms={"yaml": _with_approval(_HOLIDAY)}, lasts_until=DAY_AFTER, goes_live="2027-02-25"
    ),
    "critical_date": Stop(
        by="petra",
        forms={"yaml": _calendar("criticalDates", lambda _: _CRITICAL)},
        lasts_until=DAY_AFTER,
        goes_live=NEXT_TRAIN_DAY,
    ),
}
