"""Generates the commented YAML files with which ``lockflight process init`` starts a company's release process.

They include a release calendar, the baselines, and the values of each team's stack. Start with ``write_setup``.
"""

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import date, datetime, timedelta
from itertools import count, product
from typing import Any, Final
from urllib.parse import urlsplit

from lockflight.admission.writers import BreakGlass
from lockflight.api.bought import Bought
from lockflight.api.common import Tier
from lockflight.api.evidence import PULL_REQUEST
from lockflight.api.releasecalendar import MovedTrain, ReleaseCalendar
from lockflight.api.scans import IMAGE_SCAN
from lockflight.builders.stack_values import starter
from lockflight.operations.common.discovery import DEFAULT_ROOT
from lockflight.policy.calendar.freezes import frozen_trains
from lockflight.policy.calendar.times import InvalidTime, holidays, load_time_zone
from lockflight.policy.calendar.trains import trains
from lockflight.policy.common.yaml import is_text_without_quotes, read_document

COMPANY_ROLES: Final = {
    "cab": ("lockflight-cab", "The change advisory board (CAB) approves changes and rules, and lifts freezes."),
    "ecab": ("lockflight-emergency-cab", "The emergency CAB approves emergencies, at any hour."),
    "incident": (
        "lockflight-incident-manager",
        "Incident managers open the guard. rules.yaml says who may then write.",
    ),
    "release-managers": ("lockflight-train-manager", "Release managers steer all trains. They approve nothing."),
    "platform": ("lockflight-platform-admin", "The platform team edits rules. It approves nothing."),
    "auditors": ("lockflight-auditor", "Auditors read everything, including the audit trail."),
}
"""The people of all teams: their ClusterRole from the chart lockflight, and what they do."""
TEAM_ROLES: Final = ("developers", "qa", "business")
ADMINISTRATORS: Final = "admins"
"""The groups that already have rights in the whole cluster. By default, those of the platform team."""
ON_CALL: Final = "on-call"
"""The groups that handle incidents, and do routine work in production. By default, nobody."""
_OPTIONAL_ROLES: Final = {
    ON_CALL: ("lockflight-on-call", "People on call abort, roll back, hold, freeze, and raise emergencies.")
}
BREAK_GLASS: Final = "break-glass"
"""The one group that may write while the guard is open. By default, the one that the chart lockflight admits."""
TEAM_PLACEHOLDER: Final = "{team}"

_TRAIN_LENGTH: Final = timedelta(weeks=4)
_MIN_NOTICE: Final = timedelta(weeks=2)
"""The default first train is far enough away that its cut-off has not passed."""
_TUESDAY: Final = 1
_MAX_APPLICATIONS: Final = 32
"""How many applications one StandardChange can name."""
_PATTERNS: Final = (
    (
        "patch-upgrade",
        "Patch upgrade",
        "mayChange: [/image] ## of the Helm values\n    kinds: [Deployment]",
        "Only the image of a patch version changes.",
    ),
    (
        "small-config",
        "Small configuration change",
        (
            "mayChange: [/replicaCount, /replicas, /resources, /autoscaling/minReplicas, /autoscaling/maxReplicas]\n"
            "    kinds: [Deployment, HorizontalPodAutoscaler]\n"
            "    maxRisk: Medium ## so that it still applies after a failure"
        ),
        "Only the capacity changes.",
    ),
)
"""Name, title, what may change, and the impact on security of each standard change."""
_MAX_SUBJECTS: Final = 32
"""How many subjects one entry of ``access`` can name."""
_ACCESS: Final = {
    Tier.LOCAL: "Edit",
    Tier.INTEGRATION: "Edit",
    Tier.SYSTEM_TEST: "Operate",
    Tier.UAT: "View",
    Tier.PRODUCTION: "View",
}
"""What developers may do. Testers may do the same in the three test environments, and nothing elsewhere."""
_SCAN_OF_BOUGHT: Final = "  scan: {failOn: Critical, maxAge: 30d} ## lockflight -n STACK attest RELEASE --scan REPORT"
_PLAIN: Final = re.compile(r"\w[-\w./]*", re.ASCII)


@dataclass(frozen=True, slots=True)
class Freeze:
    """The first and last day of the yearly freeze, as dates in any two years that follow each other."""

    first: date
    last: date

    @property
    def critical_date(self) -> date:
        """The day around which it lies: the end of the year if it includes that."""
        return min(date(self.first.year, 12, 31), self.last)


@dataclass(frozen=True, slots=True)
class Company:
    """The answers in which companies differ, from which the files are generated."""

    teams: Mapping[str, Sequence[str]]
    """The applications of each team."""
    time_zone: str
    first_release: date
    freeze: Freeze
    people: Mapping[str, Sequence[Mapping[str, str]]]
    """By role: the subjects that replace the default group."""
    approvals: int = 2
    country: str | None = None
    subdivision: str | None = None
    group_prefix: str | None = None
    root: str = DEFAULT_ROOT
    reviewed_repositories: Sequence[str] = ()
    """Where releases may come from, through reviewed pull requests. Without any, reviews are off."""
    starting_commits: Mapping[str, str] = field(default_factory=dict)
    """By application: the last commit that needs no review."""
    bought: Sequence[Bought] = ()


@dataclass(frozen=True, slots=True)
class Setup:
    """A new process."""

    files: Mapping[str, str]
    """The texts by relative path."""
    warnings: Sequence[str]


def default_first_release(now: datetime, time_zone: str, country: str | None, subdivision: str | None) -> date:
    """The first Tuesday that is a business day and at least two weeks away."""
    earliest = now.astimezone(load_time_zone(time_zone)).date() + _MIN_NOTICE
    days = (earliest + timedelta(days=number) for number in count())
    is_business_day = holidays(country, subdivision).is_business_day
    return next(day for day in days if day.weekday() == _TUESDAY and is_business_day(day))


def write_setup(company: Company, now: datetime) -> Setup:
    """Return the files. Trains of the next 12 months that lie inside the freeze are moved behind it, with a warning."""
    calendar = ReleaseCalendar.model_validate(read_document(_calendar(company, ())))
    moves, warnings = [], []
    for frozen in frozen_trains(calendar, (), now):
        planned = frozen.production.astimezone(trains(calendar).zone).replace(tzinfo=None)
        move = _move_out_of_freeze(calendar, frozen.name, planned, now)
        if move is not None:
            moves.append(move)
            warnings.append(
                f"train {frozen.name} on {planned.date()} lies inside the freeze, so rules.yaml moves it to "
                f"{datetime.fromisoformat(move.production).date()}"
            )
    if (group := _break_glass_group(company)) != BreakGlass().group:
        warnings.append(
            f"an open guard admits only one group: set guard.breakGlass.group to {group} in the values of the charts "
            "lockflight and lockflight-target"
        )
    warnings += _review_warnings(company)
    rules = [_calendar(company, moves), *_baselines(company), *_standard_changes(company, now)]
    files = {
        "rules.yaml": "# The rules for all teams. The CAB approves each edit that affects UAT or production.\n"
        + "---\n".join(rules),
        "people.yaml": "# Who does what for all teams. Groups and users are named as in kubectl auth whoami.\n"
        + "---\n".join(
            _binding(company, role) for role in (*COMPANY_ROLES, *(_OPTIONAL_ROLES.keys() & company.people))
        ),
        **{f"teams/{team}.yaml": _team(company, team) for team in company.teams},
    }
    return Setup(files, warnings)


def _applications(company: Company) -> list[str]:
    return list(dict.fromkeys(name for names in company.teams.values() for name in names))


def _review_warnings(company: Company) -> Iterator[str]:
    if not company.reviewed_repositories:
        yield (
            "pull requests are not checked, and the branch and tag of a release are what CI says: to have the Git "
            "server confirm them, add --reviews REPOSITORY"
        )
        return
    hosts = ", ".join(dict.fromkeys(urlsplit(address).netloc for address in company.reviewed_repositories))
    yield (
        f"releases wait until their reviews can be read: set connector.enabled, and name {hosts} in gitServers, in the "
        "values of the chart lockflight (docs/git-servers.md)"
    )
    need_none = {*company.starting_commits, *(each.application for each in company.bought)}
    if missing := [name for name in _applications(company) if name not in need_none]:
        yield (
            f"the first release of {', '.join(missing)} will wait, because it is not known where its reviews begin: "
            f"add --starting-commit {missing[0]}=COMMIT"
        )


def _move_out_of_freeze(calendar: ReleaseCalendar, name: str, planned: datetime, now: datetime) -> MovedTrain | None:
    """Move a train to the same weekday of the first free week; None if the next train comes first."""
    for weeks in range(1, _TRAIN_LENGTH.days // 7):
        production = planned + timedelta(weeks=weeks)
        move = MovedTrain(name=name, production=production.isoformat(), reason="Year-end freeze")
        moved = calendar.with_fields(spec=calendar.spec.with_fields(moved_trains=(move,)))
        try:
            is_frozen = any(each.name == name for each in frozen_trains(moved, (), now))
        except InvalidTime:
            return None
        if not is_frozen and trains(moved).is_business_day(production.date()):
            return move
    return None


def _calendar(company: Company, moves: Sequence[MovedTrain]) -> str:
    first, last, critical = company.freeze.first, company.freeze.last, company.freeze.critical_date
    extent = {"before": (critical - first).days, "after": (last - critical).days}
    freeze = ", ".join(f"{side}: {days}d" for side, days in extent.items() if days)
    place = {"country": company.country, "subdivision": company.subdivision}
    days_off: dict[str, Any] = {**{name: value for name, value in place.items() if value}, "dates": []}
    moved = "".join(f"\n  - {_flow(move.dump())}" for move in moves) or " []"
    return _commented(f"""\
apiVersion: lockflight.dev/v1alpha1
kind: ReleaseCalendar
metadata: {{name: releases, namespace: {_flow(company.root)}}}
spec:
  timeZone: {_flow(company.time_zone)}
  holidays: {_flow(days_off)} ## bd below means business days
  sprint: {{start: "{company.first_release - _TRAIN_LENGTH}", length: 2w}}
  # A train takes releases to production together, first on {company.first_release}. Its times count from that day.
  train:
    sprints: 2 ## one train every four weeks
    cutOff: -6bd 17:00 ## a release created later takes the next train
    candidate: -5bd 09:00 ## from then on it may enter UAT
    production: +0bd 09:00 ## and from then on production
    productionFor: 2bd ## what has not started by then takes the next train
  # Single trains on other days. lockflight process check says when one lies inside a freeze.
  movedTrains:{moved}
  cab:
    meetings: [{{name: weekly, rrule: FREQ=WEEKLY;BYDAY=TH, at: "14:00", submitBy: -2bd 12:00}}]
    minLeadTime: {{Normal: 3bd}} ## from raising a normal change to its start
    exemptRollbacks: true ## an approved return to the release before needs no lead time
  changeWindows: ## standard changes need no train, but one of these
  - {{name: tue-thu, types: [Standard], rrule: "FREQ=WEEKLY;BYDAY=TU,TH;BYHOUR=9", duration: 6h, onHolidays: Closed}}
  criticalDates:
  - name: year-end ## production is frozen from {first:%B} {first.day} through {last:%B} {last.day}
    date: "{critical:%m-%d}"
    freeze: {{{freeze}}}
    tiers: [Production]
    exempt: {{changeTypes: [Emergency], hotfixes: true}}
    override: {{approvals: [{{role: cab, count: {company.approvals}}}]}} ## who may let one other change through
  hotfix: ## a fix of what production runs needs no train
    tiers: [SystemTest, UAT, Production]
    approvals: [{{role: cab, count: 1}}] ## confirms that it is one
    backMergeWithin: 120h ## until a regular release has to contain it
""")


def _baselines(company: Company) -> list[str]:
    def head(name: str) -> str:
        metadata = _flow({"name": name, "namespace": company.root})
        return f"apiVersion: lockflight.dev/v1alpha1\nkind: Environment\nmetadata: {metadata}"

    board = f"[{{role: cab, count: {company.approvals}}}]"
    test_data = "data: {allowed: [Synthetic, Anonymized]}"
    fixes = "fixBranches: [hotfix/*, release/*]"
    regression = "{name: regression, external: {role: regression, protectedFor: 2h}}"
    integration = f"""\
# Baselines: each team's environment of that tier inherits these rules, and can only be stricter.
{head("integration")}
spec:
  tier: Integration
  {_entry(company, ["branches: [develop, main]", fixes], needs_scan=False)}
  {test_data} ## never data from production
  # CI tests it there, then: lockflight -n STACK attest PROMOTION --step regression --role regression --run COMMAND
  # Newer builds wait for the result, for up to two hours.
  exit: {{verification: [{regression}]}}
"""
    system_test = f"""\
{head("system-test")}
spec:
  tier: SystemTest
  {_entry(company, ["branches: [develop, main]", fixes, "taggedOnly: true", *_reviews(company, "integration-tests")])}
  calendarRef: {{name: releases}}
  {test_data}
  # Anybody else who may change the whole cluster stops all releases. lockflight doctor names them.
  {_access(company, Tier.SYSTEM_TEST)}
  exit: ## reported as above, even in an emergency; for performance, see uat
    verification:
    - {regression}
    - {{name: security, external: {{role: security, protectedFor: 2h}}}}
"""
    uat = f"""\
{head("uat")}
spec:
  tier: UAT
  calendarRef: {{name: releases}}
  governance: {{approvals: {board}}}
  {test_data}
  {_access(company, Tier.UAT)}
  # fixBranches are for a hotfix, emergency, standard change, or late fix.
  # CI load-tests in system-test, then: lockflight -n STACK attest RELEASE --type performance --junit REPORT
  {_entry(company, ["branches: [main]", fixes, "evidence: [performance]"])}
"""
    production = f"""\
{head("production")}
spec:
  tier: Production
  calendarRef: {{name: releases}}
  governance: {{approvals: {board}}} ## who approves these rules
  soak: 24h ## how long a release must have run in UAT
  data: {{allowed: [Synthetic, Anonymized, Production]}}
  # Edit writes only while an incident manager has opened the guard, but it can always read Secrets.
  {_access(company, Tier.PRODUCTION)}
  # An emergency may owe the evidence, but not fail it.
  {_entry(company, ["branches: [main]", fixes, "taggedOnly: true", "evidence: [performance]", *_reviews(company)])}
  changeControl: ## nothing enters without a change of one of three types
    normal: ## the CAB approves each one
      approvals: {board}
      highRisk: [{{role: cab, count: {company.approvals + 1}}}]
      validForTrain: true ## approvals last until their train has left
    standard: {{catalog: {board}}} ## the CAB approves a pattern once, see below
    emergency: ## only for an incident of severity 1
      approvals: [{{role: ecab, count: 1}}]
      bypass: [Cadence, ChangeWindow, Soak, SignOffs, Order, Evidence, PauseBetweenClusters]
      orderDownTo: SystemTest ## it may skip UAT, but no more
      ratify: {{approvals: {board}, within: 192h}} ## afterwards, at the next meeting
      reviewWithin: 192h
  routes: ## only route Train waits for a train, also in UAT
    enabled: [Train, Standard, Hotfix, Emergency, Rollback, Values]
    automatic: true ## once its change is raised, nobody has to promote a release
    replacementApprovals: [{{role: cab, count: 1}}] ## lets a fix take its candidate's place after the cut-off
"""
    return [_commented(each) for each in (integration, system_test, uat, production)]


def _entry(company: Company, lines: Sequence[str], *, needs_scan: bool = True) -> str:
    """The field ``entry`` with these lines and the bought software. If it has only simple fields, it takes one line."""
    if company.bought:
        lines = [*lines, "bought: ## with only these charts and images, it needs no branch, tag, or tests"]
        for each in company.bought:
            lines += [f"- application: {_flow(each.application)}", f"  charts: {_flow(each.charts)}"]
            lines += [f"  images: {_flow(each.images)}", *[_SCAN_OF_BOUGHT] * needs_scan]
    if not any(line.startswith("-") for line in lines):
        return f"entry: {{{', '.join(lines)}}}"
    return "entry:" + "".join(f"\n    {line}" for line in lines)


def _reviews(company: Company, *waivable: str) -> list[str]:
    """The lines of ``entry`` for reviews, if the company wants them. ``waivable`` is the default of the tier."""
    if not company.reviewed_repositories:
        return []
    starts = [{"application": name, "commit": commit} for name, commit in company.starting_commits.items()]
    return [
        "repositories:",
        *(f"- {_flow(address)}" for address in company.reviewed_repositories),
        f"waivable: {_flow([*waivable, PULL_REQUEST])} ## the CAB may waive a missing review",
        "reviews: ## each commit needs an approved pull request",
        "  count: 1",
        f"  startingCommits:{'' if starts else ' []'} ## for each application, the last commit that needs none",
        *(f"  - {_flow(start)}" for start in starts),
    ]


def _access(company: Company, tier: Tier) -> str:
    """The field that keeps the rights of administrators from closing gate AccessLadder, and allows work by hand.

    Only groups that do not release can be in it.
    """
    named = company.people.get(ADMINISTRATORS) or _subjects(company, "platform")
    releasers = [subject for team in company.teams for subject in team_subjects(company, team, "developers")]
    groups = [subject for subject in named if subject["kind"] == "Group" and subject not in releasers]
    entries = [{"level": "View", "purpose": "Administration", "subjects": groups}] if groups else []
    if tier is Tier.SYSTEM_TEST:
        return f"access: {_flow(entries)}"
    if tier is Tier.PRODUCTION and ON_CALL in company.people:
        entries.append({"level": "Operate", "purpose": "OnCall", "subjects": list(company.people[ON_CALL])})
    writers = [{"kind": "Group", "name": _break_glass_group(company)}]
    entries.append({"level": "Edit", "purpose": "Operations", "subjects": writers})
    return "access:" + "".join(f"\n  - {_flow(entry)}" for entry in entries)


def _break_glass_group(company: Company) -> str:
    named = company.people.get(BREAK_GLASS)
    return named[0]["name"] if named else BreakGlass().group


def _subjects(company: Company, role: str) -> Sequence[Mapping[str, str]]:
    return company.people.get(role) or [{"kind": "Group", "name": role}]


def team_subjects(company: Company, team: str, role: str) -> list[dict[str, str]]:
    """Who has one of the ``TEAM_ROLES`` in a team."""
    people = starter(team, (), list(Tier), group_prefix=company.group_prefix)["people"]
    defaults = {"developers": people["releasers"], **people["signers"]}
    return [_in_team(subject, team) for subject in company.people.get(role) or defaults[role]]


def _standard_changes(company: Company, now: datetime) -> list[str]:
    applications = _applications(company)
    texts = []
    starts = enumerate(range(0, len(applications), _MAX_APPLICATIONS), 1)
    for (number, start), (name, title, limits, impact) in product(starts, _PATTERNS):
        metadata = {"name": name if number == 1 else f"{name}-{number}", "namespace": company.root}
        text = f"""\
apiVersion: lockflight.dev/v1alpha1
kind: StandardChange
metadata: {_flow(metadata)}
spec:
  title: {title}
  pattern: ## at most a patch version; more needs a normal change
    applications: {_flow(applications[start : start + _MAX_APPLICATIONS])}
    environments: [production]
    {limits}
  securityImpact: {impact}
  validUntil: "{now.date() + timedelta(days=365)}" ## then the CAB decides again
"""
        texts.append(_commented(text))
    return texts


def _binding(company: Company, role: str) -> str:
    cluster_role, job = (COMPANY_ROLES | _OPTIONAL_ROLES)[role]
    # With the API server's default left out, kubectl and GitOps tools would report a difference every time.
    subjects = [{"apiGroup": "rbac.authorization.k8s.io", **subject} for subject in _subjects(company, role)]
    return f"""\
# {job}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {{name: lockflight-process-{role}}}
roleRef: {{apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {cluster_role}}}
subjects: {_flow(subjects)}
"""


def _team(company: Company, team: str) -> str:
    applications = company.teams[team]
    values = starter(team, applications, list(Tier), group_prefix=company.group_prefix)
    is_shared = any(set(applications) & set(names) for other, names in company.teams.items() if other != team)
    people = {role: team_subjects(company, team, role) for role in TEAM_ROLES}
    lines = []
    for environment in values["environments"]:
        # The baseline says who approves, and which routes there are.
        environment["spec"].pop("changeControl", None)
        environment["spec"].pop("routes", None)
        if environment["tier"] == Tier.LOCAL:
            environment["spec"]["autoPromote"] = False
            del environment["spec"]["promotesFrom"]
        if is_shared:
            environment["spec"]["target"] = {"namespace": f"{team}-{{application}}-{environment['name']}"}
        environment["spec"]["access"] = _access_of_team(environment["tier"], people)
        lines.append(_environment(environment))
    operator = "" if company.root == DEFAULT_ROOT else f"operator: {{namespace: {_flow(company.root)}}}\n"
    buys = any(each.application in applications for each in company.bought)
    scans = f", {IMAGE_SCAN}: *releasers" if buys else ""
    may_waive = company.reviewed_repositories or buys
    waivers = f"  waivers: {_flow({'cab': _subjects(company, 'cab')})}\n" if may_waive else ""
    return _commented(f"""\
# One team: values for the chart lockflight-stack. For another team, copy this file and replace the names.
stack: {_flow(team)}
{operator}applications: {_flow(applications)}
environments: ## what they leave out comes from rules.yaml
{"".join(lines)}people:
  # They create releases and changes. Add your CI: {{kind: ServiceAccount, name: ci, namespace: {team}}}
  releasers: &releasers {_flow(people["developers"])}
  # Who reports the tests that rules.yaml requires. To believe only CI, name it here.
  attesters: {{regression: *releasers, performance: *releasers, security: *releasers{scans}}}
  signers:
    qa: {_flow(people["qa"])}
    business: {_flow(people["business"])}
{waivers}""")


def _access_of_team(tier: Tier, people: Mapping[str, Sequence[Mapping[str, str]]]) -> list[dict[str, Any]]:
    testers = () if tier in (Tier.LOCAL, Tier.PRODUCTION) else people["qa"]
    subjects = [*people["developers"], *(each for each in testers if each not in people["developers"])]
    return [
        {"level": _ACCESS[tier], "subjects": subjects[start : start + _MAX_SUBJECTS]}
        for start in range(0, len(subjects), _MAX_SUBJECTS)
    ]


_PURPOSES: Final = {
    Tier.LOCAL: "for what developers promote there; passing it proves nothing",
    Tier.INTEGRATION: "every build with passed tests",
    Tier.SYSTEM_TEST: "tagged builds; testers sign off",
    Tier.UAT: "with the train; business users sign off",
    Tier.PRODUCTION: "with the train and an approved change",
}


def _environment(environment: Mapping[str, Any]) -> str:
    name, tier, spec = environment["name"], environment["tier"], environment["spec"]
    fields = "".join(f"    {key}: {_flow(value)}\n" for key, value in spec.items())
    return f"- name: {name} ## {_PURPOSES[tier]}\n  tier: {tier}\n  spec:\n{fields}"


def _in_team(subject: Mapping[str, str], team: str) -> dict[str, str]:
    return {**subject, "name": subject["name"].replace(TEAM_PLACEHOLDER, team)}


_COMMENT_COLUMN: Final = 50
_COMMENT: Final = re.compile(r"^(.*) ## ([^\"\n]*)$", re.MULTILINE)


def _commented(text: str) -> str:
    """Align the comments that follow ``##``. Names that people gave are in quotes if they contain that."""
    return _COMMENT.sub(lambda match: f"{match[1]:<{_COMMENT_COLUMN}}  # {match[2]}", text)


def _flow(value: Any) -> str:
    """YAML on one line, with quotes only where they are needed."""
    if isinstance(value, Mapping):
        return "{" + ", ".join(f"{key}: {_flow(member)}" for key, member in value.items()) + "}"
    if isinstance(value, list | tuple):
        return "[" + ", ".join(map(_flow, value)) + "]"
    is_plain = isinstance(value, str) and _PLAIN.fullmatch(value) and is_text_without_quotes(value)
    return str(value) if is_plain else json.dumps(value, ensure_ascii=False)
