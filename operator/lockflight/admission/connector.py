"""Generates the policies that let only the connector write what it has read elsewhere.

That is the state of tickets, the approvals copied from them, imported freezes, and the reviews on Git servers.
"""

from collections.abc import Iterator
from typing import Final

from lockflight.admission.accounts import CONNECTOR, USER
from lockflight.admission.authors import NO_WEBHOOK
from lockflight.admission.manifest import ANNOTATIONS, Check, Match, Policy, literal, mutating, validating
from lockflight.admission.writers import ROOT_TOKEN
from lockflight.api.common import CREATOR_ANNOTATION
from lockflight.api.reviews import MAX_JOINS, MAX_RANGES
from lockflight.api.tickets import IMPORTED_LABEL, MAX_TICKETS

STAMP: Final = "stamp-changerequests-tickets"
STAMP_NEEDED: Final = "variables.new.exists(t, t != null && !has(t.by))"

_IS_CONNECTOR: Final = f"{USER} == {CONNECTOR}"
_TICKETS_CHANGED: Final = "object.?status.?tickets.orValue([]) != oldObject.?status.?tickets.orValue([])"
_FIXED_SOURCE: Final = ("repository", "repositoryID", "revision")
_VARIABLES: Final = {
    "user": USER,
    "connector": _IS_CONNECTOR,
    "was": "oldObject.?status.orValue({})",
    "becomes": "object.?status.orValue({})",
    "old": "variables.was.?tickets.orValue([])",
    "new": "variables.becomes.?tickets.orValue([])",
    "generation": "oldObject.metadata.generation",
    "added": "variables.new.filter(t, !variables.old.exists(o, o.key == t.key))",
    "removed": "variables.old.filter(o, !variables.new.exists(t, o.key == t.key))",
    "approvals": "variables.becomes.?approvals.orValue([])",
    "decides": "size(variables.approvals) > size(variables.was.?approvals.orValue([]))",
    "entry": "variables.decides ? variables.approvals[size(variables.approvals) - 1] : {}",
}


def _is_current(ticket: str) -> str:
    return (
        f"{ticket}.generation == variables.generation && {ticket}.?planDigest == variables.was.?planDigest && "
        f"{ticket}.system == variables.was.?changeSystem.?name.orValue('')"
    )


def _ticket_checks() -> Iterator[Check]:
    yield Check(
        "variables.connector || variables.old == variables.new",
        "'only the connector can write status.tickets. To use an existing ticket, set spec.ticket'",
    )
    yield Check(
        "!variables.connector || variables.new.all(t, t in variables.old || t.?by.orValue('') == variables.user)",
        f"'by must be your own user name, ' + variables.user + '. If it is absent, {NO_WEBHOOK}'",
    )
    yield Check(
        "!variables.connector || variables.added.all(t, variables.was.?changeSystem.?needsTicket.orValue(false) && "
        f"variables.was.?observedGeneration.orValue(0) == variables.generation && {_is_current('t')})",
        "'a new ticket must be for the current generation and plan, in the system that status.changeSystem names, "
        "while needsTicket is true: read the change again'",
        "Invalid",
    )
    yield Check(
        "!variables.connector || variables.new.all(t, variables.old.all(o, o.key != t.key || o.system == t.system && "
        "o.generation == t.generation && o.?planDigest == t.?planDigest && (!has(o.id) || o.?id == t.?id)))",
        "'system, generation, plan and ID of a ticket cannot be changed: add another ticket'",
        "Invalid",
    )
    yield Check(
        f"!variables.connector || size(variables.removed) == 0 || size(variables.new) == {MAX_TICKETS} && "
        f"variables.removed.all(o, !({_is_current('o')}))",
        "'a ticket can only be removed to make room for another, and not while it is for the current plan'",
        "Invalid",
    )
    # The gate counts the age of a reading from this time, so it must be one that the operator has written.
    yield Check(
        "!variables.connector || variables.new.all(t, !t.?reading.?answers.hasValue() || "
        "t.?reading.?answers == variables.was.?changeSystem.?readingRequestedAt || "
        "variables.old.exists(o, o.key == t.key && o.?reading.?answers == t.?reading.?answers))",
        "'reading.answers must be the value of status.changeSystem.readingRequestedAt: read the change, and then the "
        "ticket, again'",
        "Invalid",
    )


def _decision_checks() -> Iterator[Check]:
    yield Check(
        "variables.connector || !has(variables.entry.ticket)",
        "'only the connector can say that a decision was made in a ticket: remove ticket from the entry'",
    )
    yield Check(
        "!variables.connector || !variables.decides || variables.old.exists(o, has(o.id) && "
        "o.key == variables.entry.?ticket.orValue('') && o.?planDigest == variables.entry.?planDigest && "
        "o.generation == variables.generation)",
        "'the connector can only relay a decision about the plan of its ticket: ticket must be the key of an existing "
        "ticket in status.tickets, and planDigest the digest of that ticket'",
    )


def _tickets() -> Policy:
    decided = "object.?status.?approvals.orValue([]) != oldObject.?status.?approvals.orValue([])"
    return validating(
        "tickets",
        "Only the connector can write status.tickets of changes, and it can only relay decisions that rest on one.",
        Match(["changerequests/status"], ["UPDATE"], condition=f"{_TICKETS_CHANGED} || {decided}"),
        _VARIABLES,
        [*_ticket_checks(), *_decision_checks()],
    )


def _stamp() -> Policy:
    return mutating(
        STAMP,
        "Records who wrote an entry of status.tickets of changerequests.",
        Match(["changerequests/status"], ["UPDATE"], condition=f"{_IS_CONNECTOR} && {_TICKETS_CHANGED}"),
        _VARIABLES,
        f"[{', '.join(map(str, range(MAX_TICKETS)))}].filter(i, i < size(variables.new) && variables.new[i] != null && "
        "!has(variables.new[i].by)).map(i, JSONPatch{op: 'add', path: '/status/tickets/' + string(i) + '/by', "
        "value: variables.user})",
        reinvoked=False,
    )


def _reports() -> Policy:
    return validating(
        "connector-reports",
        "Only the connector can write status.connector of a change system.",
        Match(
            ["changesystems/status"], ["UPDATE"], condition="object.?status.?connector != oldObject.?status.?connector"
        ),
        {"answers": "object.?status.?connector.?answers"},
        [
            Check(_IS_CONNECTOR, "'only the connector can write status.connector'"),
            Check(
                f"!({_IS_CONNECTOR}) || !variables.answers.hasValue() || "
                "variables.answers == oldObject.?status.?readingRequestedAt || "
                "variables.answers == oldObject.?status.?connector.?answers",
                "'connector.answers must be the value of status.readingRequestedAt: read the object again'",
                "Invalid",
            ),
        ],
    )


def _source() -> Policy:
    def keeps(name: str) -> str:
        return f"sets.contains(variables.new.?{name}.orValue([]), variables.old.?{name}.orValue([]))"

    def begins_with(name: str, limit: int) -> str:
        old, new = (f"variables.{each}.?{name}.orValue([])" for each in ("old", "new"))
        indexes = ", ".join(map(str, range(limit)))
        return f"size({new}) >= size({old}) && [{indexes}].all(i, i >= size({old}) || {old}[i] == {new}[i])"

    fixed = (
        f"(!has(variables.old.{name}) || variables.new.?{name} == variables.old.?{name})" for name in _FIXED_SOURCE
    )
    growing = (begins_with("ranges", MAX_RANGES), begins_with("joins", MAX_JOINS), keeps("refs"))
    # Comparing each author with each would exceed the cost limit.
    authors = "variables.authors[1].startsWith(variables.authors[0])"
    return validating(
        "source-readings",
        "Only the connector can write status.source of a release, and it can only add facts.",
        Match(["releases/status"], ["UPDATE"], condition="object.?status.?source != oldObject.?status.?source"),
        {
            "old": "oldObject.?status.?source.orValue({})",
            "new": "object.?status.?source.orValue({})",
            "authors": "[variables.old, variables.new].map(s, s.?authors.orValue([]).map(a, string(a) + '\\n').join())",
        },
        [
            Check(_IS_CONNECTOR, "'only the connector can write status.source'"),
            Check(
                f"!({_IS_CONNECTOR}) || {' && '.join((*fixed, *growing, authors))}",
                "'what status.source says cannot be changed or removed: to have it read again, create a new release'",
                "Invalid",
            ),
        ],
    )


def _freezes() -> Policy:
    return validating(
        "imported-freezes",
        "The connector can create freezes and delete its own, and cannot touch any other.",
        Match(["freezewindows", "freezewindows/status"], ["CREATE", "UPDATE", "DELETE"], condition=_IS_CONNECTOR),
        {"annotations": ANNOTATIONS},
        [
            Check(
                "request.operation != 'UPDATE'",
                "'the connector cannot edit or lift a freeze: it creates another one, and deletes its own'",
            ),
            Check(
                f"request.operation != 'CREATE' || request.namespace == '{ROOT_TOKEN}' && "
                f"object.metadata.?labels[?{literal(IMPORTED_LABEL)}].hasValue() && "
                f"variables.annotations[?{literal(CREATOR_ANNOTATION)}].orValue('') == {CONNECTOR}",
                f"'an imported freeze must be in namespace {ROOT_TOKEN}, with the label {IMPORTED_LABEL}, and with the "
                f"connector in annotation {CREATOR_ANNOTATION}'",
            ),
            Check(
                f"request.operation != 'DELETE' || {DELETES_IMPORTED_FREEZE}",
                "'the connector can only delete freezes that it has created, and whose spec nobody has edited'",
            ),
        ],
    )


DELETES_IMPORTED_FREEZE: Final = (
    f"request.operation == 'DELETE' && request.resource.resource == 'freezewindows' && {_IS_CONNECTOR} && "
    f"oldObject.metadata.?annotations[?{literal(CREATOR_ANNOTATION)}].orValue('') == {CONNECTOR} && "
    "oldObject.metadata.generation == 1"
)
"""CEL: whether the connector deletes a freeze that it has imported. One that people have edited is theirs."""


def policies() -> Iterator[Policy]:
    """The stamp on tickets, and the policies for what the connector writes."""
    yield _stamp()
    yield _tickets()
    yield _reports()
    yield _source()
    yield _freezes()
