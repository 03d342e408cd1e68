"""Defines the sample bank of ``lockflight demo --bank``: its employees, their releases, and its rules."""

from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import Enum, auto
from typing import Any, Final

from lockflight.devcluster.access import Person


@dataclass(frozen=True, slots=True)
class Employee:
    """A sample person whom the visitor can choose."""

    name: str
    group: str
    job: str
    can: str
    """What there is to do or to see."""
    page: str = ""
    """Where to begin."""


TRAIN_CREW: Final = (
    Employee("quinn", "qa", "Tester", "Sign off what has passed its tests in system-test.", "trains"),
    Employee("carol", "business", "Business owner", "Sign off what runs in uat, after quinn.", "trains"),
    Employee("alice", "cab", "Change advisory board (CAB)", "Approve the changes, and ratify the emergency.", "cab"),
    Employee("bob", "cab", "Change advisory board (CAB)", "Give the second approval. Then they deploy.", "cab"),
    Employee("maya", "release-managers", "Release manager", "Watch the train arrive, or put it on hold.", "trains"),
)
"""Those who take the train to production, in this order."""
OTHERS: Final = (
    Employee("jo", "payments-developers", "Developer in payments, on call", "Follow a release, or roll one back."),
    Employee("kim", "cards-developers", "Developer in cards", "See how far the emergency fix of authorizer has come."),
    Employee("lena", "lending-developers", "Developer in lending", "See what the releases of lending wait for."),
    Employee("dora", "cab", "Change advisory board (CAB)", "Review the emergency and the rollback.", "cab"),
    Employee("erin", "ecab", "Emergency CAB", "Approve the next emergency, at any hour."),
    Employee("petra", "platform", "Platform team", "See the trains and the coming freeze.", "calendar"),
    Employee("audra", "auditors", "Auditor", "Read the audit trail and the governance document.", "audit"),
)
EMPLOYEES: Final = (*TRAIN_CREW, *OTHERS)
CI: Final = "robot-ci"
PEOPLE: Final = (
    *(Person(each.name, (each.group,)) for each in EMPLOYEES),
    Person("ines", ("incident",)),
    Person("gus", ("lockflight-break-glass",)),
    Person(CI, ("robots",)),
)
"""The users of the cluster. Those who are no ``EMPLOYEES`` work only on the command line."""
DEVELOPERS: Final = {"payments": "jo", "cards": "kim", "lending": "lena"}
"""By stack."""


class Stop(Enum):
    """How far a release has come when the visitor arrives."""

    INTEGRATION = auto()
    TESTER = auto()
    BUSINESS = auto()
    FIRST_APPROVAL = auto()
    SECOND_APPROVAL = auto()
    PRODUCTION = auto()


@dataclass(frozen=True, slots=True)
class Build:
    """A release, and where it waits."""

    stack: str
    application: str
    version: str
    work_item: str
    """As ``ID=TITLE``."""
    stop: Stop = Stop.PRODUCTION
    replicas: int = 1

    @property
    def name(self) -> str:
        """The name of the Release."""
        return f"{self.application}-{self.version}"

    @property
    def title(self) -> str:
        """The title of its work item."""
        return self.work_item.partition("=")[2]


LAST_TRAIN: Final = (
    Build("payments", "checkout", "2.3.0", "PAY-310=Save a card for later", replicas=2),
    Build("payments", "ledger", "2.3.0", "PAY-322=Balances per day"),
    Build("payments", "statements", "2.3.0", "PAY-327=Statements as PDF", replicas=2),
    Build("cards", "authorizer", "1.7.0", "CARD-88=Limits per merchant"),
    Build("cards", "disputes", "1.7.0", "CARD-91=Upload a receipt", replicas=2),
    Build("lending", "scoring", "3.0.0", "LEND-40=New scorecard"),
)
THIS_TRAIN: Final = (
    Build("payments", "checkout", "2.4.0", "PAY-341=Pay in three installments", Stop.SECOND_APPROVAL, replicas=4),
    Build("payments", "ledger", "2.4.0", "PAY-348=Month-end totals", Stop.BUSINESS),
    Build("payments", "transfers", "1.0.0", "PAY-352=Instant transfers", Stop.TESTER),
    Build("cards", "disputes", "1.8.0", "CARD-102=Dispute a payment in the app", Stop.FIRST_APPROVAL, replicas=3),
    Build("cards", "rewards", "1.0.0", "CARD-107=Cash back on groceries"),
    Build("lending", "loan-offers", "1.0.0", "LEND-51=Offers in the app", Stop.BUSINESS),
)
IN_DEVELOPMENT: Final = (
    Build("cards", "wallet", "0.1.0", "CARD-120=Add a card to a phone", Stop.INTEGRATION),
    Build("lending", "mortgages", "0.1.0", "LEND-58=Early repayment", Stop.INTEGRATION),
    Build("lending", "collections", "0.1.0", "LEND-60=Payment reminders", Stop.INTEGRATION),
)
"""These cost one deployment each instead of four. The bank has to open within four times the time of the demo."""
ROLLED_BACK: Final = Build("payments", "statements", "2.3.1", "PAY-355=More replicas for the month's end", replicas=6)
"""A standard change."""
HOTFIX: Final = Build("cards", "authorizer", "1.7.1", "CARD-111=Accept contactless payments again")
"""An emergency."""
INCIDENT: Final = "INC-4711"

_FREEZE_AFTER: Final = timedelta(days=7)
"""A train has two business days in production, so it has left by then."""


def process_options() -> list[str]:
    """The options of ``process init``."""
    teams: dict[str, dict[str, None]] = {stack: {} for stack in DEVELOPERS}
    for build in (*LAST_TRAIN, *THIS_TRAIN, *IN_DEVELOPMENT):
        teams[build.stack][build.application] = None
    return [
        *(f"--team={stack}={','.join(applications)}" for stack, applications in teams.items()),
        "--group-prefix=",
        "--group=developers={team}-developers",
        f"--user=developers={CI}",
    ]


def coming_freeze(now: datetime, time_zone: str) -> dict[str, Any]:
    """The spec of a FreezeWindow that begins after the train."""
    start = now.date() + _FREEZE_AFTER
    return {
        "reason": "Upgrade of the core banking system",
        "timeZone": time_zone,
        "start": f"{start}T18:00:00",
        "end": f"{start + timedelta(days=3)}T06:00:00",
        "environments": {"tiers": ["Production"]},
        "exempt": {"changeTypes": ["Emergency"]},
    }
