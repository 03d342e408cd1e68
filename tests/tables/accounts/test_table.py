"""The table has a row for all that can happen, and tells a true text from a false one."""

from datetime import UTC, datetime
from typing import get_args

import pytest
from pydantic import BaseModel

from lockflight.api.change_records import Review, ReviewOutcome, Submission
from lockflight.api.changerequest import Approval, ChangeRequestSpec
from lockflight.api.evidence import EvidenceWord
from lockflight.api.history import EventType
from lockflight.api.routes import RouteKind
from tests.tables.accounts.channels import passages_of
from tests.tables.accounts.facts import Fact, Flaw, Reading, cells_of, pattern_of
from tests.tables.accounts.table import (
    COMPLETE,
    FIELDS,
    FOR_AUDITORS,
    NAMES,
    NEVER_ASKED_FOR,
    ROWS,
    SHOWS,
    WHERE_TO_READ,
    Channel,
)

_STAMPS = {"by", "groups", "generation", "planDigest", "role"}
"""Every decision has these. They are no kind of decision."""


def _models_in(annotation):
    if isinstance(annotation, type) and issubclass(annotation, BaseModel):
        return [annotation]
    return [model for each in get_args(annotation) for model in _models_in(each)]


def _leaves(model):
    for name, field in model.model_fields.items():
        below = [f".{path}" for each in _models_in(field.annotation) for path in _leaves(each)]
        yield from (f"{field.alias or name}{path}" for path in below or [""])


def _choices(model, field):
    return get_args(model.model_fields[field].annotation)


def test_every_field_of_the_spec_has_a_row():
    assert set(_leaves(ChangeRequestSpec)) == FIELDS.keys()


@pytest.mark.parametrize(
    ("prefix", "names"),
    [
        ("approval", _choices(Approval, "decision")),
        # The rules of process init have no change system, from whose ticket an approval could come.
        ("approval", set(_leaves(Approval)) - _STAMPS - {"decision", "ticket"}),
        ("submission", set(_leaves(Submission)) - _STAMPS),
        ("review", ReviewOutcome),
        ("review", set(_leaves(Review)) - _STAMPS - {"outcome"}),
        ("evidence", _choices(EvidenceWord, "result")),
        ("event", EventType),
        ("route", RouteKind),
    ],
)
def test_every_kind_of_decision_event_and_route_has_a_row(prefix, names):
    assert {f"{prefix}.{each}" for each in names} - ROWS.keys() == set()


def test_every_row_has_a_duty_for_every_channel_and_the_complete_ones_omit_nothing():
    for name, row in ROWS.items():
        assert row.duties.keys() == set(Channel), name
        is_for_everybody = name not in (*NEVER_ASKED_FOR, *FOR_AUDITORS, WHERE_TO_READ)
        assert not is_for_everybody or {row.duties[each] for each in COMPLETE} == {SHOWS}, name
        assert NAMES not in row.duties.values() or row.kind or row.near, name


def _flaw(channel, text, row, value, environment=""):
    fact = Fact(row, "chg", value, (tuple(filter(None, (pattern_of(value), ROWS[row].near))),), None, environment)
    (cell,) = cells_of([Reading("chg", channel, datetime.now(UTC), text, passages_of(channel, text), [fact])])
    return cell.flaw


@pytest.mark.parametrize(
    ("channel", "text", "flaw"),
    [
        (Channel.DIFF, "Signed off in system-test by quinn", None),
        (Channel.DIFF, "Sign-offs\n  uat: bea\n  system-test: quinn", None),
        (Channel.DIFF, "Signed off by quinn\nuat has no sign-off", None),
        (Channel.DIFF, "Signed off by bea\nBuilt by quinn", Flaw.MISSING),
        (Channel.DIFF, "Signed off by quinn\nThere are no sign-offs.", Flaw.DENIED),
        (Channel.RECORD, "## Sign-offs\n\n| By |\n|---|\n| quinn |", None),
        (Channel.RECORD, "| Built by | Signed off by |\n|---|---|\n| quinn | - |", Flaw.MISSING),
        (Channel.PAGE, "<dl><dt>Sign-offs</dt><dd><ul><li>bea</li><li><b>quinn</b></li></ul></dd></dl>", None),
        (Channel.PAGE, "<table><tr><th>Signed off by</th></tr><tr><td>quinn</td></tr></table>", None),
        (Channel.PAGE, "<section><h2>Sign-offs</h2><p>bea</p></section><p>quinn</p>", Flaw.MISSING),
        (Channel.JSON, '{"signOffs": [{"by": "quinn"}]}', None),
        (Channel.JSON, '{"signOffs": [], "creator": "quinn"}', Flaw.MISSING),
        (Channel.MINUTES, "Approved by carl", None),
        (Channel.MINUTES, "There are no sign-offs.", Flaw.DENIED),
    ],
)
def test_a_deed_is_found_in_any_layout_but_not_in_pieces(channel, text, flaw):
    assert _flaw(channel, text, "event.SignedOff", "quinn", "system-test") is flaw


@pytest.mark.parametrize(
    ("channel", "text", "row", "flaw"),
    [
        (Channel.NOTIFICATION, "It grants temporary access.", "spec.access.subjects.name", None),
        (Channel.NOTIFICATION, "Approve it", "spec.access.subjects.name", Flaw.UNNAMED),
        (Channel.APPROVE, "It grants temporary access.", "spec.access.subjects.name", Flaw.MISSING),
        (Channel.PAGE, '<input value="mark">', "secret value", Flaw.REVEALED),
    ],
)
def test_naming_a_kind_is_enough_only_for_a_short_request_and_no_secret_hides_in_markup(channel, text, row, flaw):
    assert _flaw(channel, text, row, "mark") is flaw
