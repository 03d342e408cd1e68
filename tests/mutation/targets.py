"""What is mutated, and which tests may notice it."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]
SOURCE = ROOT / "operator/lockflight"

MODULES = (
    # The gates, the counting of approvals, and the modules that these decide by.
    "policy/gates/*.py",
    "policy/approvals/*.py",
    "policy/upstream.py",
    "policy/calendar/boarding.py",
    "policy/changes/adverse.py",
    "policy/changes/authorization.py",
    "policy/changes/counted.py",
    "policy/changes/emergency.py",
    "policy/changes/hotfix.py",
    "policy/changes/override.py",
    "policy/changes/replacement.py",
    "policy/changes/route.py",
    "policy/changes/standard.py",
    "policy/promotion/decision.py",
    "policy/terms/baselines.py",
    "policy/terms/debts.py",
    # What acts on their verdicts, takes decisions in, deletes, or writes records.
    "workflow/**/*.py",
    "operations/**/*.py",
    "admission/*.py",
    "policy/retention/*.py",
    # What tells an auditor that the records are complete.
    "insight/audit.py",
    "insight/chain_survey.py",
    "insight/custody/offline.py",
    "policy/audit/archive.py",
    "policy/audit/losses.py",
    # What tells people what has happened to a change, and what to do next.
    "policy/account/*.py",
    "policy/steps/*.py",
)
"""Patterns below ``SOURCE``."""

ONLY_ADVICE = (
    "policy/gates/step_upstream.py",
    "policy/way_ahead.py",
    "workflow/analysis/validate.py",
    "workflow/change/data_obstacles.py",
    "workflow/change/losses.py",
    "workflow/change/obstacles.py",
    "workflow/figures.py",
    "workflow/helm/failure_log.py",
    "workflow/helm/start_problems.py",
    "workflow/limits.py",
    "workflow/notifications/channel.py",
    "workflow/notifications/requests.py",
    "workflow/promotion/failure_log.py",
    "workflow/runtime/internal_errors.py",
    "operations/agenda.py",
    "operations/foresight.py",
    "operations/discovery.py",
    "operations/errors.py",
    "operations/permissions.py",
    "operations/reading.py",
    "admission/__main__.py",
)
"""Modules among these that only explain, warn, or show. They let nothing through, and delete and record nothing."""

ONLY_WORDS = re.compile(r"_?(describe|how_to_|first_few|note_on_).*|__str__|_?(message|advice|note|summary)")
"""The names of functions, variables, and arguments that word a message."""

ONLY_TELLS = re.compile(r"log\.\w+|(.*\.)?(events\.emit|metrics\.(count|gauges?|observe)|app\.note|announce|sleep)")
"""The calls that only log, count, tell people something, or pause."""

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
TESTS = (
    *(f"tests/unit/{name}" for name in ("policy", "insight", "workflow", "operations", "admission")),
    *(f"tests/unit/{name}" for name in ("charts", "cli", "runtime", "web")),
    "tests/workflow",
    "tests/pasts/test_sample.py",
    "tests/stops/test_sample.py",
    "tests/stored",
    "tests/accounts",
    "tests/transcripts",
    "tests/ticket_systems",
    "tests/simulation/test_found.py",
    "tests/simulation/test_obedient_user.py",
)
"""A program that a test starts does not see the mutant, and a random history outlasts a mutant's time."""

TOO_SLOW = (
    "tests/workflow/histories/test_year*.py",
    "tests/workflow/histories/test_pruned_*.py",
    "tests/workflow/test_archiving_explored.py",
    "tests/unit/web/test_*browser*.py",
)
"""Tests among these that need longer for their preparation than a mutant gets."""

SECONDS_PER_MODULE = 20
"""The slow tests of a module that would begin after so much processor time are left out."""

STORIES = "tests/transcripts"
TOLD_IN_STORIES = ("lockflight.policy.steps", "lockflight.policy.account")
"""Nearly every test runs these packages, but only the stories compare all that they say."""


def files() -> list[Path]:
    """The files that ``MODULES`` names."""
    paths = (path for pattern in MODULES for path in sorted(SOURCE.glob(pattern)))
    return [path for path in paths if path.relative_to(SOURCE).as_posix() not in ONLY_ADVICE]
