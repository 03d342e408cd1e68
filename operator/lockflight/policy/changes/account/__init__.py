"""Builds the account of a change: labeled statements that describe it to people, such as "Risk: Low".

The account says what the change permits, what it contains, and how its release did in tests. Commands, pages, the CAB's
agenda and minutes, notifications, and tickets only select and format these statements, so a new field is described here
and nowhere else. No gate reads an account.
"""

from collections.abc import Iterable
from datetime import UTC, tzinfo

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.standardchange import StandardChange
from lockflight.policy.approvals.persons import BUILT_IN, Persons
from lockflight.policy.approvals.separation_of_duties import is_among
from lockflight.policy.changes.account.content import content_statements
from lockflight.policy.changes.account.outcome import later_statements, outcome_statements
from lockflight.policy.changes.account.request import (
    people_statements,
    request_statements,
    risk_caveat,
    risk_statements,
    time_statements,
    way_back_statement,
)
from lockflight.policy.changes.account.statements import Account
from lockflight.policy.changes.account.way import checklist, setback_statements
from lockflight.policy.changes.background.stages import stages_of
from lockflight.policy.changes.background.text import story_of
from lockflight.policy.history.outcome import Outcome


def account_of(  # noqa: PLR0913
    change: ChangeRequest,
    zone: tzinfo | None = UTC,
    *,
    release: Release | None = None,
    promotions: Iterable[Promotion] | None = None,
    outcomes: Iterable[Outcome] = (),
    pattern: StandardChange | None = None,
    persons: Persons = BUILT_IN,
    stack: str | None = None,
) -> Account:
    """Return the account of a change, with times in ``zone``.

    The change alone is enough, because the operator keeps the tests of its releases in its status. ``release`` and its
    ``promotions`` add their latest state, and ``outcomes`` how its deployments fared after the change had ended. For a
    bulk change, ``stack`` leaves out the other stacks.
    """
    story = story_of(change, stack)
    all_stages = stages_of(change, [release] if release and promotions is not None else [], promotions or ())
    stages = tuple(each for each in all_stages if stack in (None, each.stack))
    level = change.status.risk.effective.value if change.status.risk else "not assessed yet"
    caveat = risk_caveat(change, story)
    risk, source = f"{level}, {caveat}" if caveat else level, release.spec.source if release else None
    by_author = bool(release and source and is_among(release.metadata.creator or "", source.authors, persons))
    statements = [
        *outcome_statements(change, stages, zone, stack),
        *later_statements(outcomes, story, zone),
        *request_statements(change, zone, stack),
        *checklist(change, stages, story, zone, by_author=by_author),
        *content_statements(change, release, stack),
        *setback_statements(change, story, release, zone, stack),
        *people_statements(change, zone),
    ]
    # Nobody has planned an unauthorized change, so it has no risk, rollback plan, or schedule.
    if change.spec.unauthorized is None:
        statements += risk_statements(change, risk, pattern, stack)
        statements += (way_back_statement(change, zone), *time_statements(change, zone))
    return Account(change, tuple(statements), story, stages, risk, caveat)
