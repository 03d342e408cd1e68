"""What is mutated, and which tests may notice it."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]
POLICY = ROOT / "operator/lockflight/policy"

MODULES = (
    "gates/*.py",
    "approvals/*.py",
    "upstream.py",
    "calendar/boarding.py",
    "changes/adverse.py",
    "changes/authorization.py",
    "changes/counted.py",
    "changes/emergency.py",
    "changes/hotfix.py",
    "changes/override.py",
    "changes/replacement.py",
    "changes/route.py",
    "changes/standard.py",
    "promotion/decision.py",
    "terms/baselines.py",
    "terms/debts.py",
)
"""Patterns below ``policy/``: the gates, the counting of approvals, and the modules that these decide by."""

ONLY_ADVICE = ("gates/way_ahead.py",)
"""Modules among these that decide nothing."""

ONLY_WORDS = re.compile(r"_?(describe|how_to_|first_few|note_).*|__str__|message|advice|note")
"""The names of functions, variables, and arguments that word a message."""

MESSAGE_ARGUMENTS = {"passed": 0, "not_applicable": 0, "waiting": 1, "denied": 1}
"""By function: the position of its message."""

SIMILAR_FIELDS = (
    ("deployed_at", "verified_at", "signed_off_at"),
    ("running_since", "deployed_at"),
    ("started_at", "finished_at"),
    ("start", "end"),
    ("planned_start", "planned_end"),
    ("cut_off", "candidate", "production"),
    ("review_within", "ratify_within"),
    ("rollback", "removal"),
)
"""Fields that are easily confused. Each is replaced with its neighbors."""

CHEAP_TESTS = ("tests/unit/policy",)
TESTS = (*CHEAP_TESTS, "tests/unit/insight", "tests/unit/workflow", "tests/workflow")
"""A program that a test starts does not see the mutant, and one history of the simulation outlasts a mutant's time."""

TOO_SLOW = ("tests/workflow/histories",)
"""Folders among these whose tests need longer for their preparation than a mutant gets."""

SECONDS_PER_MODULE = 3
"""The tests of a module that begin after so much processor time are left out."""


def files() -> list[Path]:
    """The files that ``MODULES`` names."""
    paths = (path for pattern in MODULES for path in sorted(POLICY.glob(pattern)))
    return [path for path in paths if path.relative_to(POLICY).as_posix() not in ONLY_ADVICE]
