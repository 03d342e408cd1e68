"""What people have written, in whatever way, and what Helm has done. Specs and entries are plain JSON."""

from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import date, datetime
from typing import Any, NamedTuple

from tests.simulation.judge.model import FINAL, PRODUCTION, UAT, Verdicts
from tests.simulation.judge.process.calendar import Calendar

INTEGRATION, SYSTEM_TEST = "integration", "system-test"
PATH = (INTEGRATION, SYSTEM_TEST, UAT, PRODUCTION)
BOARD = ("carl", "cora", "chris", "cleo", "conrad")
CALENDAR, PATTERN, BASELINE, OWN_RULES = "releases", "patch-upgrade", "baseline", "production"
"""The rules that people edit. The last two are those of production: for all stacks, and of this one."""
OPERATOR = "the operator"
Json = Mapping[str, Any]


@dataclass(frozen=True)
class Settings:
    """The options of ``process init``, and when the company begins."""

    first_release: str = "2027-01-26"
    time_zone: str = "Europe/Berlin"
    country: str = "DE"
    approvals: int = 2
    applications: tuple[str, ...] = ("payments",)
    later_name: str = ""
    """The rules provide for the first application to get this name."""


class Setback(NamedTuple):
    """A no that belongs to the release, whatever becomes of the object in which it was said."""

    moment: int
    what: str
    excludes_standard: bool = True
    is_certain: bool = True
    """Whether the docs say that it counts."""
    spares: Change | None = None
    """The change whose approvals still allow another attempt."""
    by: str = ""


@dataclass(eq=False)
class Release:
    name: str
    spec: Json
    created: datetime
    train: int
    built: int
    """The moment of its creation."""
    evidence: dict[str, str] = field(default_factory=dict)
    """The last result of each type."""
    setbacks: list[Setback] = field(default_factory=list)
    crashed: int = 0
    """The moment at which it last began to crash in UAT."""
    is_deleted: bool = False
    was_deleted: bool = False

    @property
    def application(self) -> str:
        """The first name of its service. Under a later name, a service keeps its Helm release."""
        return self.spec["components"][0].get("releaseName", self.called).removesuffix("-app")

    @property
    def called(self) -> str:
        """The name of its service, as it says itself."""
        return self.spec["application"]

    @property
    def order(self) -> tuple[int, ...]:
        core, _, configuration = self.spec["version"].partition("+cfg.")
        return (*map(int, core.split(".")), int(configuration or 0))

    @property
    def load_test(self) -> str:
        return self.evidence.get("performance", "")

    @property
    def base(self) -> str:
        return self.spec.get("basedOn", {}).get("name", "")

    @property
    def values(self) -> Json:
        return self.spec["components"][0]["values"]

    @property
    def setting(self) -> int | None:
        """The value that Config releases change."""
        return self.values.get("limit")

    @property
    def is_reversible(self) -> bool:
        return self.spec["components"][0]["reversible"]

    @property
    def authors(self) -> set[str]:
        return {*self.spec.get("source", {}).get("authors", ())}

    @property
    def adopts(self) -> str:
        """The environment in which it is said to run already."""
        return self.spec.get("adopts", "")


@dataclass(eq=False)
class Word:
    """An entry in a list of decisions."""

    entry: Json
    moment: int
    at: datetime
    edition: int = 0
    rules: object = None
    train: int = 0
    runs: Release | None = None
    """What production ran at that time."""
    leavers: frozenset[str] = frozenset()
    """Who had left at that time."""
    is_about_something_else: bool = False
    """For a sign-off: whether its release was not running there."""

    @property
    def person(self) -> str:
        return self.entry.get("onBehalfOf") or self.entry["by"]

    @property
    def decision(self) -> str:
        return self.entry["decision"]


@dataclass(eq=False)
class Change:
    name: str
    spec: Json
    release: Release
    created: datetime
    edition: int = 0
    editors: set[str] = field(default_factory=set)
    words: list[Word] = field(default_factory=list)
    answers: list[Word] = field(default_factory=list)
    """Of the requester, to deferrals."""
    ended_elsewhere: set[str] = field(default_factory=set)
    """The texts of its conditions and deferrals, or ``hold``, if people have ended that in another change."""
    confirmed_for: list[tuple[Change, str]] = field(default_factory=list)
    """The conditions of other changes that were confirmed in this edition, each with its text."""
    uses: list[Promotion] = field(default_factory=list)
    replaced_train: int | None = None
    """The one that ``replaces`` meant when it was written."""
    is_reviewed: bool = False
    is_closed: bool = False
    is_deleted: bool = False

    @property
    def type(self) -> str:
        return self.spec["type"]

    @property
    def is_removal(self) -> bool:
        return self.spec.get("action") == "Remove"

    @property
    def schedule(self) -> tuple[datetime, ...]:
        times = self.spec.get("schedule")
        return (datetime.fromisoformat(times["start"]), datetime.fromisoformat(times["end"])) if times else ()

    def asks_to_override(self, freeze: str) -> bool:
        return freeze in self.spec.get("freezeOverride", {}).get("windows", ())


@dataclass(eq=False)
class Promotion:
    name: str
    spec: Json
    release: Release
    created: int
    created_at: datetime
    phase: str = "Waiting"
    change: Change | None = None
    """The one under which it has started."""
    route: str = ""
    """The one on which it has entered production; empty for its train."""
    is_automatic: bool = False
    started: int = 0
    started_at: datetime | None = None
    replaces: Release | None = None
    """What was last verified there when it started."""
    undoes: Release | None = None
    """What a rollback takes out of production."""
    verified_at: datetime | None = None
    ended: int = 0
    ended_at: datetime | None = None
    results: dict[str, str] = field(default_factory=dict)
    sign_offs: list[Word] = field(default_factory=list)
    is_stopped: bool = False
    """Whether a hold had arrived when Helm's action ended."""
    is_deleted: bool = False

    @property
    def environment(self) -> str:
        return self.spec["environmentRef"]["name"]

    @property
    def is_rollback(self) -> bool:
        return self.spec.get("action") == "Rollback"

    @property
    def is_removal(self) -> bool:
        """A handover is one, too."""
        return self.spec.get("action") == "Remove"

    @property
    def is_adoption(self) -> bool:
        return bool(self.release.adopts) and not self.is_rollback and not self.is_removal

    @property
    def rejections(self) -> list[Word]:
        return [each for each in self.sign_offs if each.decision == "Rejected"]

    @property
    def is_open(self) -> bool:
        return self.phase not in FINAL and not self.is_deleted


@dataclass(eq=False)
class Target:
    """One service in one environment, under all of its names."""

    runs: Release | None = None
    is_broken: bool = False
    """Whether the last action has failed."""
    actions: list[tuple[datetime, Release | None]] = field(default_factory=list)
    started: list[Promotion] = field(default_factory=list)
    by_hand: Json | None = None
    """The values that plain Helm has deployed, before Lockflight came."""
    is_replaced: bool = False
    """Whether somebody has deployed something else by hand since the last action."""
    crashes_since: int = 0
    """The moment since which what runs keeps crashing."""

    @property
    def verified(self) -> list[Release]:
        return [each.release for each in self.started if each.verified_at]

    @property
    def removals(self) -> list[Promotion]:
        return [each for each in self.started if each.is_removal and each.phase == "Succeeded"]

    @property
    def left(self) -> Promotion | None:
        """The removal or handover since which no release was verified there."""
        last = next((each for each in reversed(self.started) if each.verified_at or each in self.removals), None)
        return last if last is not None and last.is_removal else None

    @property
    def last_known(self) -> Release | None:
        """What runs, or what ran when the service left."""
        return self.left.release if self.left else self.runs


@dataclass(eq=False)
class Stop:
    """The release manager has held a train, or has dropped one service from it."""

    train: int
    application: str = ""
    """Empty for a hold."""
    objects: tuple[str, ...] = ()
    """The FreezeWindows that the command has written. People end or narrow it by editing them."""
    spared: tuple[str, ...] = ()
    is_over: bool = False


@dataclass(eq=False)
class Rule:
    spec: Json
    in_force: Json | None = None
    """The last approved version."""
    words: list[Word] = field(default_factory=list)
    """On ``spec``."""

    @property
    def waits(self) -> bool:
        return self.spec != self.in_force

    @property
    def is_rejected(self) -> bool:
        return any(each.decision == "Rejected" for each in self.words)


class Facts(Verdicts):
    def __init__(self, settings: Settings) -> None:
        super().__init__()
        self.settings = settings
        self.releases: dict[str, Release] = {}
        self.changes: dict[str, Change] = {}
        self.promotions: dict[str, Promotion] = {}
        self.rules: dict[str, Rule] = {}
        self.freezes: dict[str, Rule] = {}
        self.delegations: dict[str, Json] = {}
        self.targets: defaultdict[tuple[str, str], Target] = defaultdict(Target)
        """By application and environment."""
        self.stops: list[Stop] = []
        self.cadence_changed: datetime | None = None
        self.leavers: set[str] = set()
        self.has_drifted = False
        """Whether somebody has ever changed by hand what Lockflight has deployed."""
        self.pattern_approved = 0
        """The moment at which its version in force was approved."""
        self._calendar: tuple[Json, Calendar] | None = None

    def in_force(self, rule: str) -> Json:
        """Before the first approval, nothing starts under it, and times follow from what was written."""
        return self.rules[rule].in_force or self.rules[rule].spec

    @property
    def calendar(self) -> Calendar:
        spec = self.in_force(CALENDAR)
        if self._calendar is None or self._calendar[0] is not spec:
            self._calendar = spec, self.calendar_with(spec)
        return self._calendar[1]

    @property
    def edited_calendar(self) -> Calendar:
        """As it will be if the edit that waits is approved."""
        rule = self.rules[CALENDAR]
        return self.calendar_with(rule.spec) if rule.waits and not rule.is_rejected else self.calendar

    def calendar_with(self, spec: Json) -> Calendar:
        settings = self.settings
        return Calendar(date.fromisoformat(settings.first_release), settings.time_zone, settings.country, spec)

    def rules_of_production(self, release: Release) -> object:
        """What an approval relies on, of all that people edit. An adopted release gets no values of the environment."""
        return None if release.adopts else self.in_force(OWN_RULES).get("values"), self.in_force(BASELINE)["soak"]

    def target(self, release: Release, environment: str) -> Target:
        return self.targets[release.application, environment]

    def twins(self, release: Release) -> list[Release]:
        """The same content under all names of its service, in the order of their creation."""
        same = (each for each in self.releases.values() if each.values == release.values)
        return [each for each in same if each is release or each.called != release.called]

    def changes_for(self, release: Release) -> list[Change]:
        return [each for each in self.changes.values() if each.release is release]

    def train_of(self, release: Release, change: Change | None, now: datetime) -> int:
        """If the change gets what it asks for."""
        replaced = change.replaced_train if change else None
        # A replacement that misses that train takes its own.
        is_in_time = replaced is not None and now < self.calendar.train(replaced).until
        return replaced if is_in_time else self.calendar.not_missed(release.train, now)

    # What people write

    def written(self, kind: str, name: str, spec: Json, by: str, now: datetime) -> None:
        """An object was created, or its spec was edited. ``now`` is in whole seconds."""
        match kind:
            case "Release":
                new = Release(name, spec, now, self.calendar.boarded(now), self.moment())
                release = self.releases.setdefault(name, new)
                release.spec, release.is_deleted = spec, False
                release.evidence = {
                    each["type"]: each["result"] for each in spec.get("evidence", ())
                } | release.evidence
            case "ChangeRequest":
                self._change_written(name, spec, by, now)
            case "Promotion":
                if name not in self.promotions or self.promotions[name].is_deleted:
                    self._set_aside(self.promotions, name)
                    release = self.releases[spec["releaseRef"]["name"]]
                    self.promotions[name] = Promotion(
                        name, spec, release, self.moment(), now, is_automatic=by == OPERATOR
                    )
                self.promotions[name].spec = spec
            case "Delegation":
                self.delegations[name] = spec
            case "FreezeWindow" if "train" in spec:
                for stop in (each for each in self.stops if name in each.objects):
                    stop.is_over, stop.spared = "lift" in spec, tuple(spec["train"].get("except", ()))
            case "FreezeWindow":
                freeze = self.freezes.setdefault(name, Rule(spec, spec))
                freeze.spec, freeze.words = spec, []
            case _:
                rule = self.rules.setdefault(name, Rule(spec))
                rule.spec, rule.words = spec, []

    def _set_aside(self, objects: dict[str, Any], name: str) -> None:
        """A deleted object keeps its place in the history when another one takes its name."""
        if name in objects:
            objects[f"{name} ({self.moment()})"] = objects.pop(name)

    def _change_written(self, name: str, spec: Json, by: str, now: datetime) -> None:
        if name not in self.changes or self.changes[name].is_deleted:
            self._set_aside(self.changes, name)
            self.changes[name] = Change(name, spec, self.releases[spec["releaseRef"]["name"]], now)
        change = self.changes[name]
        if "replaces" not in spec:
            change.replaced_train = None
        elif change.replaced_train is None or spec["replaces"] != change.spec["replaces"]:
            change.replaced_train = self.calendar.number_of(spec["replaces"]["train"])
        change.spec, change.edition = spec, self.moment()
        change.editors.add(by)
        # A confirmation is an approval, so an edit voids it.
        while change.confirmed_for and not change.uses and "cancel" not in spec:
            other, text = change.confirmed_for.pop()
            other.ended_elsewhere.discard(text)

    def appended(self, kind: str, name: str, where: str, entry: Json, now: datetime) -> None:
        """An entry was added to the list ``where`` of an object's status."""
        word = Word(entry, self.moment(), now, leavers=frozenset(self.leavers))
        match kind, where:
            case "ChangeRequest", "approvals":
                self._decided(self.changes[name], word)
            case "ChangeRequest", "review":
                self.changes[name].is_reviewed = True
            case "ChangeRequest", "submissions":
                self.changes[name].answers.append(word)
            case "Promotion", "signOffs":
                self._signed(self.promotions[name], word)
            case "Promotion", "attestations":
                self.promotions[name].results[entry["verification"]] = entry["result"]
                if entry["result"] == "Failed":
                    self.set_back(self.promotions[name].release, "a failed test", excludes_standard=False)
            case "Release", "evidence":
                self.releases[name].evidence[entry["type"]] = entry["result"]
                if entry["result"] == "Failed":
                    self.set_back(self.releases[name], "failed evidence", excludes_standard=False)
            case _:
                (self.freezes if kind == "FreezeWindow" else self.rules)[name].words.append(word)
                self.count_approvals_of_rules(now)

    def ended_elsewhere(self, name: str, text: str, confirmed_in: str | None = None) -> None:
        """A name may have belonged to several changes."""
        for change in (each for each in self.changes.values() if each.name == name):
            change.ended_elsewhere.add(text)
            if confirmed_in is not None:
                self.changes[confirmed_in].confirmed_for.append((change, text))

    def set_back(self, release: Release, what: str, **details: Any) -> None:
        release.setbacks.append(Setback(self.moment(), what, **details))

    def _signed(self, promotion: Promotion, word: Word) -> None:
        target = self.target(promotion.release, promotion.environment)
        word.is_about_something_else = target.is_replaced or target.runs is not promotion.release
        promotion.sign_offs.append(word)
        if word.decision == "Rejected":
            self.set_back(promotion.release, "a rejected sign-off")

    def _decided(self, change: Change, word: Word) -> None:
        word.edition, word.rules = change.edition, self.rules_of_production(change.release)
        # A change is for the first train that its lead time allows. A late fix needs none for the train that it names.
        replaced = change.replaced_train
        is_late_fix = replaced is not None and word.at < self.calendar.train(replaced).until
        ready = word.at if is_late_fix else max(word.at, self.calendar.end_of_lead_time(change.created))
        word.train = self.train_of(change.release, change, ready)
        word.runs = self.target(change.release, PRODUCTION).runs
        change.words.append(word)
        if word.decision == "Rejected":
            self.set_back(change.release, "a rejected change", by=word.person)

    def count_approvals_of_rules(self, now: datetime) -> None:
        """A complete approval outlasts the roles of its approvers."""
        for name, rule in (*self.rules.items(), *self.freezes.items()):
            decisions = {each.person: each.decision for each in rule.words}
            approvers = {person for person in decisions if person not in self.leavers}
            if rule.waits and "Rejected" not in decisions.values() and len(approvers) >= self.settings.approvals:
                if name == CALENDAR and rule.spec["train"]["sprints"] != self.calendar.sprints:
                    self.cadence_changed = now
                rule.in_force = rule.spec
                if name == PATTERN:
                    self.pattern_approved = self.moment()

    def deleted(self, kind: str, name: str) -> None:
        obj = {"Release": self.releases, "ChangeRequest": self.changes, "Promotion": self.promotions}[kind][name]
        obj.is_deleted = True
        if isinstance(obj, Release):
            obj.was_deleted = True
