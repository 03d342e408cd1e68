"""One use of every command and every page, on the hub with a year of builds.

In the texts, ``{files}`` is a folder for files, ``{process}`` the one that ``process init`` has written, ``{quarter}``
the last complete quarter, and ``{first}`` and ``{last}`` its days. ``everything.py`` fills these in, and a few more.
"""

from typing import NamedTuple


class Use(NamedTuple):
    """A command line or an address."""

    person: str
    text: str
    plain: str
    """The arguments of a comparable ``kubectl get``."""
    after: str = ""
    """The kind, name, and phase of an object that it waits for first."""
    codes: tuple[int, ...] = (0,)
    """The exit codes or HTTP statuses with which it has done its work."""


_OWN_CLUSTER, _OTHER_CLUSTER = "it works on a cluster of its own", "it needs a second cluster"
NOT_TIMED = {
    **dict.fromkeys(("demo", "dev as", "dev down", "dev logs", "dev push", "dev status", "dev up"), _OWN_CLUSTER),
    **dict.fromkeys(("ci login", "ci token"), "it needs a CI system's token"),
    **dict.fromkeys(("clusters agent", "clusters init"), _OTHER_CLUSTER),
    **dict.fromkeys(("canary resume", "canary skip"), "it needs Argo Rollouts or Flagger"),
    "source check": "it needs a Git server",
    "tickets check": "it needs a change system",
    "restore": "it needs a hub that was lost",
    "ui": "it serves the pages, which are timed",
    "/canary/{stack}/{name}": "it needs Argo Rollouts or Flagger",
}
"""Commands and pages, with the reason."""

_RUNNING, _LIVE = "svc0-1.14.0", "svc0-1.14.0-production"
_RELEASE, _CHANGE = f"lfrel {_RUNNING}", f"lfchg {_LIVE}"
_ENVIRONMENTS, _RULES = "environments.lockflight.dev", "environments.lockflight.dev -A"
_RECORDS = "auditrecords -n lockflight-system -l lockflight.dev/stack=team0"
_FINDINGS = (0, 1)
"""A check has done its work whatever it finds."""

READING = (
    Use("jo", "board", _ENVIRONMENTS),
    Use("jo", "status", "lfpromo"),
    Use("jo", "why svc0-1.15.0", _RELEASE),
    Use("jo", "plan svc0-1.15.0 --env production", _RELEASE),
    Use("jo", "train", "lfrel"),
    Use("jo", f"diff {_LIVE}", _CHANGE),
    Use("jo", f"values {_RUNNING} --env production", _RELEASE),
    Use("jo", "compare system-test production", _ENVIRONMENTS),
    Use("jo", "drift show --env production", _ENVIRONMENTS),
    Use("jo", "calendar", "releasecalendars -A"),
    Use("jo", "env show production", _ENVIRONMENTS),
    Use("admin", "env access production", "rolebindings -A"),
    Use("jo", "whoami", _ENVIRONMENTS),
    Use("admin", "rights", "rolebindings -A"),
    Use("admin", "clusters", _RULES),
    Use("admin", "retention", "lfrel"),
    Use("alice", "cab agenda -A", "lfchg -A"),
    Use("alice", "cab minutes -A", "lfchg -A"),
    Use("audra", "report cadence", _RECORDS),
    Use("audra", f"report change {_LIVE}", _CHANGE),
    Use("audra", "report environment production", _RECORDS),
    Use("audra", "report process", _RULES),
    Use("audra", f"report release {_RUNNING}", _RELEASE),
    Use("audra", f"audit show {_LIVE}", _CHANGE),
    Use("audra", "audit rules --env production --on {today} --archive {archive}", _RULES),
    Use("audra", "audit verify", _RECORDS, codes=_FINDINGS),
    Use("audra", "audit population --from {first} --to {last} --tier Production", _RECORDS, codes=_FINDINGS),
    Use("audra", "audit overview {quarter}", _RECORDS),
    Use("audra", "audit custody {quarter}", _RECORDS, codes=_FINDINGS),
    Use("audra", "audit export --quarter {quarter} --to {files}/pack.tar.gz", _RECORDS),
    Use("audra", "audit verify-pack {files}/pack.tar.gz", _RECORDS),
    Use("admin", "audit restore team0 --archive {archive} --dry-run", _RECORDS),
    Use("admin", "doctor", _RULES, codes=_FINDINGS),
    Use("admin", "upgrade check", "lfrel,lfpromo,lfchg", codes=_FINDINGS),
    Use("admin", "adopt team0-production --check", "secrets -n team0-production", codes=_FINDINGS),
    Use("admin", "guard try team0-production", "namespaces"),
    Use("admin", "guard policies {files}/policies", "validatingadmissionpolicies"),
    Use("admin", "process init {files}/process --team team6=svc0 --time-zone UTC", _RULES),
    Use("admin", "process check {process}", _RULES, codes=_FINDINGS),
    Use("admin", "process rehearse {process}", _RULES),
    Use("admin", "stack init team6 --application svc0", _RULES),
    Use("admin", "stack rights {chart} --stack-values {process}/teams/team0.yaml --application svc0", _RULES),
    Use("admin", "stack tool-objects --stack-values {files}/flux.yaml", _RULES),
    Use("jo", "chart lockflight", _RELEASE),
    Use("jo", "completion bash", _RELEASE),
)
"""They need no operator. All commands run with ``-n team0``."""

_WHY = "--reason Benchmark"
_ASSESSED = "--assessment Tried --security-impact none"
_INCIDENT = "--env production --incident INC-1"
_NEW, _FAILING = "svc0-2.0.0", "svc9-2.0.0"
_CREATE = "release create --version 2.0.0 --chart {oci} --branch main {evidence}"
_REVIEW = "change review urgent --outcome Successful --summary Fine --security-impact none"
_PLANNED = "lfchg planned"
_VERIFYING = "AwaitingVerification"

WRITING = (
    Use("jo", f"{_CREATE} --application svc0 --tag v2.0.0 --set message=2.0.0", _RELEASE),
    Use("jo", f"{_CREATE} --application svc9 --set message=2.0.0", _RELEASE),
    Use("erin", "delegate to bob --role ecab --end 1h --name away " + _WHY, "delegations"),
    Use("erin", f"delegate revoke away {_WHY}", "delegations"),
    Use("jo", f"wait {_NEW}-integration --step regression", _RELEASE, f"promotion {_NEW}-integration {_VERIFYING}"),
    Use("jo", f"attest {_NEW}-integration --step regression --result Passed", _RELEASE),
    Use("jo", f"verify rerun {_FAILING}-integration", _RELEASE, f"promotion {_FAILING}-integration {_VERIFYING}"),
    Use("jo", f"emergency deploy svc1-1.15.0 {_INCIDENT} --name urgent", _RELEASE),
    Use("erin", "approve urgent --role ecab", _CHANGE),
    Use(
        "jo",
        f"attest {_NEW}-system-test --step regression --result Passed",
        _RELEASE,
        f"promotion {_NEW}-system-test {_VERIFYING}",
    ),
    Use("jo", f"attest {_NEW}-system-test --step security --result Passed", _RELEASE),
    Use("jo", f"emergency rollback svc2 {_INCIDENT}", _RELEASE),
    Use("jo", f"emergency remove svc3 {_INCIDENT}", _RELEASE),
    Use("jo", f"rollback svc4 --env production {_WHY} {_ASSESSED}", _RELEASE),
    Use("jo", f"remove svc5 --env production {_WHY} {_ASSESSED}", _RELEASE),
    Use("quinn", f"sign-off {_NEW}-system-test --role qa", _RELEASE, f"promotion {_NEW}-system-test AwaitingSignOff"),
    Use("jo", "promote svc6-1.15.0 --env production", _RELEASE),
    Use("jo", f"change new --release svc6-1.15.0 --env production --name planned {_ASSESSED} {{schedule}}", _RELEASE),
    Use("jo", "change edit planned --title Planned", _PLANNED),
    Use("jo", "change submit planned", _PLANNED),
    Use("alice", f"cab defer planned --role cab {_WHY}", _PLANNED),
    Use("jo", "change answer planned --comment Done", _PLANNED),
    Use("alice", "approve planned --role cab --condition Tested", _PLANNED),
    Use("alice", "confirm planned --role cab", _PLANNED),
    Use("alice", "withdraw planned --role cab", _PLANNED),
    Use("jo", f"change hold planned {_WHY}", _PLANNED),
    Use("jo", "change unhold planned", _PLANNED),
    Use("maya", f"freeze now --application svc6 --override cab --name outage {_WHY}", "freezewindows"),
    Use("petra", "freeze correct outage --future svc6", "freezewindows"),
    Use("jo", f"change override planned --freeze outage {_WHY}", _PLANNED),
    Use("petra", f"freeze lift outage {_WHY}", "freezewindows"),
    Use("alice", "rule approve freezewindow/outage --role cab", "freezewindows"),
    Use("alice", "rule withdraw freezewindow/outage --role cab", "freezewindows"),
    Use("alice", "process approve --role cab", _RULES),
    Use("bob", "rule reject freezewindow/outage --role cab --comment No", "freezewindows"),
    Use("jo", f"abort svc6-1.15.0-production {_WHY}", _RELEASE),
    Use("jo", f"change cancel planned {_WHY}", _PLANNED),
    Use("jo", "change reopen planned", _PLANNED, "changerequest planned Canceled"),
    Use("bob", "reject planned-2 --role cab --comment No", _PLANNED),
    Use("maya", f"hold svc7-1.15.0 {_WHY}", _RELEASE),
    Use("maya", "unhold svc7-1.15.0", _RELEASE),
    Use("jo", "train promote --env production", "lfrel"),
    Use("jo", f"train raise {_ASSESSED}", "lfrel"),
    Use("alice", "cab approve --role cab", "lfchg"),
    Use("carol", "train sign-off --role business", "lfrel"),
    Use("maya", f"train hold {_WHY}", "lfrel"),
    Use("maya", "train unhold", "lfrel"),
    Use("maya", f"train drop svc8 {_WHY}", "lfrel"),
    Use("maya", f"train move --to {{later}} {_WHY}", "lfrel"),
    Use("jo", f"train rollback {_WHY}", "lfrel"),
    Use("dora", "train review --summary Fine", "lfrel"),
    Use(
        "dora",
        "change review urgent --outcome Successful --summary Fine --security-impact none",
        _CHANGE,
        "changerequest urgent Review",
    ),
    Use("jo", "bring-back svc1", _RELEASE),
    Use("admin", f"guard open team0-production {_WHY}", "namespaces"),
    Use("gus", "kubectl -n team0-production set image deployment/svc0-app *=other", ""),
    Use("admin", "guard close team0-production", "namespaces"),
    Use("jo", "change regularize {unauthorized} --incident INC-1", _CHANGE),
    Use("jo", f"change new --release svc0-1.15.0 --env production --name overwrite {_ASSESSED} {{schedule}}", _RELEASE),
    Use("jo", "drift accept --env production --change overwrite", _ENVIRONMENTS),
    Use("jo", "drift revert svc0 --env production", _ENVIRONMENTS),
    Use("admin", "release restore {archived} --archive {archive}", _RELEASE),
    Use("petra", f"audit hold team0 {_WHY}", "namespaces"),
    Use("petra", "audit unhold team0", "namespaces"),
    Use("petra", "backup --timeout 15m", "lfrel,lfpromo,lfchg -A"),
    Use("admin", "audit accept-loss --timeout 15m", _RECORDS),
)
"""One story, beside the operator. What kubectl does in it is not timed."""

PAGES = tuple(
    Use("", address, plain, codes=(200,))
    for address, plain in (
        ("/", _RULES),
        ("/pipelines/team0", _ENVIRONMENTS),
        ("/pipelines/team0/svc0", _ENVIRONMENTS),
        (f"/promotions/team0/{_LIVE}", f"lfpromo {_LIVE}"),
        (f"/changes/team0/{_LIVE}", _CHANGE),
        (f"/changes/team0/{_LIVE}/record.pdf", _CHANGE),
        (f"/sign-off/team0/{_RUNNING}-uat", f"lfpromo {_LIVE}"),
        ("/rules/lockflight-system/standardchanges/patch-upgrade", _RULES),
        (f"/releases/team0/{_RUNNING}", _RELEASE),
        ("/environments/team0/production", _RECORDS),
        ("/cab", "lfchg -A"),
        ("/cab/minutes", "lfchg -A"),
        ("/cab/minutes.pdf", "lfchg -A"),
        ("/calendar", "releasecalendars -A"),
        ("/calendar.ics", "releasecalendars -A"),
        ("/trains", "lfrel -A"),
        ("/trains/promote?env=production", "lfrel -A"),
        ("/delivery?stack=team0", _RECORDS),
        ("/audit?stack=team0&quarter={quarter}", _RECORDS),
        (f"/audit/changes/team0/{_LIVE}", _CHANGE),
        ("/audit/rules/team0/production", _RULES),
        ("/audit/changes.csv?stack=team0&tier=Production", _RECORDS),
        ("/audit/custody.csv?stack=team0", _RECORDS),
        ("/audit/overview.pdf?stack=team0", _RECORDS),
        ("/audit/pack.tar.gz?stack=team0&quarter={quarter}", _RECORDS),
        ("/audit/process.pdf", _RULES),
        ("/manual/README", _RELEASE),
        ("/me", _RELEASE),
        ("/promote/team0/uat/svc0-1.15.0", _RELEASE),
        ("/rollback/team0/production/svc0", _RELEASE),
        ("/emergency/team0/production/svc0-1.15.0", _RELEASE),
        ("/bring-back/team0/svc1", _RELEASE),
        ("/edit/team0/planned", _CHANGE),
        ("/answer/team0/planned", _CHANGE),
        ("/end-hold/team0/planned", _CHANGE),
        ("/cancel/team0/planned", _CHANGE),
        ("/abort/team0/svc7-1.15.0-production", _RELEASE),
        ("/hold/team0/svc0-1.15.0", _RELEASE),
        ("/resume/team0/svc0-1.15.0", _RELEASE),
        ("/freeze", "freezewindows"),
        ("/lift/team0/outage", "freezewindows"),
    )
)
"""As they are after the story. A form is opened, and not sent: it does what its command does."""
