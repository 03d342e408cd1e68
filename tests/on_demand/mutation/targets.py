"""What is mutated, and which tests may notice it."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[3]
SOURCE = ROOT / "operator/lockflight"

MODULES = (
    # The gates, the counting of approvals, and the modules that these decide by.
    "policy/gates/*.py",
    "policy/approvals/*.py",
    "policy/history/passed_environments.py",
    "policy/calendar/boarding.py",
    "policy/changes/adverse_events.py",
    "policy/changes/authorization.py",
    "policy/approvals/counted.py",
    "policy/changes/emergency*.py",
    "policy/changes/temporary_access.py",
    "policy/rules/approved_versions.py",
    "policy/releases/routes/hotfix.py",
    "policy/calendar/freeze_overrides.py",
    "policy/releases/routes/replacement.py",
    "policy/releases/routes/route.py",
    "policy/changes/standard.py",
    "policy/gates/start_decision.py",
    "policy/rules/baselines.py",
    "policy/changes/debts.py",
    # What acts on their verdicts, takes decisions in, deletes, or writes records.
    "workflow/**/*.py",
    "operations/**/*.py",
    "admission/*.py",
    "policy/audit/retention/*.py",
    # What tells an auditor that the records are complete.
    "insight/audit/packs.py",
    "insight/audit/rule_versions.py",
    "insight/audit/chain_survey.py",
    "insight/supply_chain/offline.py",
    "policy/audit/archive.py",
    "policy/audit/losses.py",
    # What tells people what has happened to a change, and what to do next.
    "policy/changes/account/*.py",
    "policy/steps/*.py",
)
"""Patterns below ``SOURCE``."""

ONLY_ADVICE = (
    "policy/gates/step_upstream.py",
    "policy/releases/way_ahead.py",
    "workflow/promotions/analysis/validate.py",
    "workflow/releases/losses.py",
    "workflow/releases/losses.py",
    "workflow/changes/obstacles.py",
    "workflow/audit/figures.py",
    "workflow/targets/deployers/failure_log.py",
    "workflow/targets/deployers/start_problems.py",
    "workflow/audit/limits.py",
    "workflow/notifications/channel.py",
    "workflow/notifications/requests.py",
    "workflow/promotions/failure_log.py",
    "workflow/runtime/internal_errors.py",
    "operations/approvals/agenda.py",
    "operations/promotions/dry_run.py",
    "operations/common/discovery.py",
    "operations/common/errors.py",
    "operations/common/permissions.py",
    "operations/common/reading.py",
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
    "tests/tables/pasts/test_sample.py",
    "tests/tables/stops/test_sample.py",
    "tests/compatibility/stored",
    "tests/tables/accounts",
    "tests/tables/transcripts",
    "tests/external/ticket_systems",
    "tests/simulation/test_found.py",
    "tests/simulation/test_obedient_user.py",
)
"""A program that a test starts does not see the mutant, and a random history outlasts a mutant's time."""

TOO_SLOW = (
    "tests/workflow/histories/test_year*.py",
    "tests/workflow/histories/test_pruned_*.py",
    "tests/workflow/audit/test_archiving_explored.py",
    "tests/unit/web/test_*browser*.py",
)
"""Tests among these that need longer for their preparation than a mutant gets."""

SECONDS_PER_MODULE = 20
"""The slow tests of a module that would begin after so much processor time are left out."""

STORIES = "tests/tables/transcripts"
TOLD_IN_STORIES = ("lockflight.policy.steps", "lockflight.policy.changes.account")
"""Nearly every test runs these packages, but only the stories compare all that they say."""


def files() -> list[Path]:
    """The files that ``MODULES`` names."""
    paths = dict.fromkeys(path for pattern in MODULES for path in sorted(SOURCE.glob(pattern)))
    return [path for path in paths if path.relative_to(SOURCE).as_posix() not in ONLY_ADVICE]
