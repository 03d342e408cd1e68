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
Json = Mapping[str, Any]


@dataclass(frozen=True)
class Settings:
    """The options of ``process init``, and when the company begins."""

    first_release: str = "2027-01-26"
    time_zone: str = "Europe/Berlin"
    country: str = "DE"
    approvals: int = 2
    applications: tuple[str, ...] = ("payments",)


class Setback(NamedTuple):
    """A no that belongs to the release, whatever becomes of the object in which it was said."""

    moment: int
    what: str
    excludes_standard: bool = True
    is_certain: bool = True
    """Whether the docs say that it counts."""
    spares: "Change | None" = None
    """The change whose approvals still allow another attempt."""
    by: str = ""


@dataclass(eq=False)
class Release:
    name: str
    spec: Json
    created: datetime
    train: int
    load_test: str = ""
    setbacks: list[Setback] = field(default_factory=list)
    is_deleted: bool = False
    was_deleted: bool = False

    @property
    def application(self) -> str:
        return self.spec["application"]

    @property
    def order(self) -> tuple[int, ...]:
        core, _, configuration = self.spec["version"].partition("+cfg.")
        return (*map(int, core.split(".")), int(configuration or 0))

    @property
    def base(self) -> str:
        return self.spec.get("basedOn", {}).get("name", "")

    @property
    def values(self) -> Json:
        return self.spec["components"][0]["values"]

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
    uses: list["Promotion"] = field(default_factory=list)
    is_reviewed: bool = False
    is_closed: bool = False
    is_deleted: bool = False

    @property
    def type(self) -> str:
        return self.spec["type"]

    @property
    def schedule(self) -> tuple[datetime, ...]:
        times = self.spec.get("schedule")
        return (datetime.fromisoformat(times["start"]), datetime.fromisoformat(times["end"])) if times else ()


@dataclass(eq=False)
class Promotion:
    name: str
    spec: Json
    release: Release
    created: int
    phase: str = "Waiting"
    change: Change | None = None
    """The one under which it has started."""
    started: int = 0
    started_at: datetime | None = None
    replaces: Release | None = None
    """What was last verified there when it started."""
    undoes: Release | None = None
    """What a rollback takes out of production."""
    verified_at: datetime | None = None
    results: dict[str, str] = field(default_factory=dict)
    sign_offs: list[Word] = field(default_factory=list)
    is_deleted: bool = False

    @property
    def environment(self) -> str:
        return self.spec["environmentRef"]["name"]

    @property
    def is_rollback(self) -> bool:
        return self.spec.get("action") == "Rollback"

    @property
    def is_adoption(self) -> bool:
        return bool(self.release.adopts) and not self.is_rollback

    @property
    def is_open(self) -> bool:
        return self.phase not in FINAL and not self.is_deleted


@dataclass(eq=False)
class Target:
    """One application in one environment."""

    runs: Release | None = None
    is_broken: bool = False
    """Whether the last action has failed."""
    actions: list[tuple[datetime, Release | None]] = field(default_factory=list)
    started: list[Promotion] = field(default_factory=list)
    by_hand: Json | None = None
    """The values that plain Helm has deployed, before Lockflight came."""

    @property
    def verified(self) -> list[Release]:
        return [each.release for each in self.started if each.verified_at]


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
        self.leavers: set[str] = set()
        self.pattern_approved = 0
        """The moment at which its version in force was approved."""
        self._calendar: tuple[Json, Calendar] | None = None

    def in_force(self, rule: str) -> Json:
        """Before the first approval, nothing starts under it, and times follow from what was written."""
        return self.rules[rule].in_force or self.rules[rule].spec

    @property
    def calendar(self) -> Calendar:
        spec, settings = self.in_force(CALENDAR), self.settings
        if self._calendar is None or self._calendar[0] is not spec:
            first = date.fromisoformat(settings.first_release)
            self._calendar = spec, Calendar(first, settings.time_zone, settings.country, spec)
        return self._calendar[1]

    def rules_of_production(self, release: Release) -> object:
        """What an approval relies on, of all that people edit. An adopted release gets no values of the environment."""
        return None if release.adopts else self.in_force(OWN_RULES).get("values"), self.in_force(BASELINE)["soak"]

    def target(self, release: Release, environment: str) -> Target:
        return self.targets[release.application, environment]

    def changes_for(self, release: Release) -> list[Change]:
        return [each for each in self.changes.values() if each.release is release]

    def train_of(self, release: Release, change: Change | None, now: datetime) -> int:
        """If the change gets what it asks for."""
        replaces = change.spec.get("replaces") if change else None
        replaced = self.calendar.number_of(replaces["train"]) if replaces else None
        # A replacement that misses that train takes its own.
        is_in_time = replaced is not None and now < self.calendar.train(replaced).until
        return replaced if is_in_time else self.calendar.not_missed(release.train, now)

    # What people write

    def written(self, kind: str, name: str, spec: Json, by: str, now: datetime) -> None:
        """An object was created, or its spec was edited. ``now`` is in whole seconds."""
        match kind:
            case "Release":
                release = self.releases.setdefault(name, Release(name, spec, now, self.calendar.boarded(now)))
                release.spec, release.is_deleted = spec, False
            case "ChangeRequest":
                self._change_written(name, spec, by, now)
            case "Promotion":
                if name not in self.promotions or self.promotions[name].is_deleted:
                    self._set_aside(self.promotions, name)
                    release = self.releases[spec["releaseRef"]["name"]]
                    self.promotions[name] = Promotion(name, spec, release, self.moment())
                self.promotions[name].spec = spec
            case "Delegation":
                self.delegations[name] = spec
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
        change.spec, change.edition = spec, self.moment()
        change.editors.add(by)

    def appended(self, kind: str, name: str, where: str, entry: Json, now: datetime) -> None:
        """An entry was added to the list ``where`` of an object's status."""
        word = Word(entry, self.moment(), now)
        match kind, where:
            case "ChangeRequest", "approvals":
                self._decided(self.changes[name], word)
            case "ChangeRequest", "review":
                self.changes[name].is_reviewed = True
            case "Promotion", "signOffs":
                self.promotions[name].sign_offs.append(word)
                if word.decision == "Rejected":
                    self.set_back(self.promotions[name].release, "a rejected sign-off")
            case "Promotion", "attestations":
                self.promotions[name].results[entry["verification"]] = entry["result"]
                if entry["result"] == "Failed":
                    self.set_back(self.promotions[name].release, "a failed test", excludes_standard=False)
            case "Release", "evidence":
                self.releases[name].load_test = entry["result"]
                if entry["result"] == "Failed":
                    self.set_back(self.releases[name], "failed evidence", excludes_standard=False)
            case _:
                (self.freezes if kind == "FreezeWindow" else self.rules)[name].words.append(word)
                self.count_approvals_of_rules()

    def set_back(self, release: Release, what: str, **details: Any) -> None:
        release.setbacks.append(Setback(self.moment(), what, **details))

    def _decided(self, change: Change, word: Word) -> None:
        word.edition, word.rules = change.edition, self.rules_of_production(change.release)
        # A change is for the first train that its lead time allows.
        ready = max(word.at, self.calendar.end_of_lead_time(change.created)[0])
        word.train = self.train_of(change.release, change, ready)
        word.runs = self.target(change.release, PRODUCTION).runs
        change.words.append(word)
        if word.decision == "Rejected":
            self.set_back(change.release, "a rejected change", by=word.person)

    def count_approvals_of_rules(self) -> None:
        """A complete approval outlasts the roles of its approvers."""
        for name, rule in (*self.rules.items(), *self.freezes.items()):
            decisions = {each.person: each.decision for each in rule.words}
            approvers = {person for person in decisions if person not in self.leavers}
            if rule.waits and "Rejected" not in decisions.values() and len(approvers) >= self.settings.approvals:
                rule.in_force = rule.spec
                if name == PATTERN:
                    self.pattern_approved = self.moment()

    def deleted(self, kind: str, name: str) -> None:
        obj = {"Release": self.releases, "ChangeRequest": self.changes, "Promotion": self.promotions}[kind][name]
        obj.is_deleted = True
        if isinstance(obj, Release):
            obj.was_deleted = True
