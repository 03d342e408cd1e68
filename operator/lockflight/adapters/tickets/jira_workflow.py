"""The workflow of a Jira project: what its statuses are called, and which transitions the connector may take.

A status has up to three names: in English, as it was created, and in the account's language. The defaults use the
first, and a ChangeSystem may use any.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

from lockflight.adapters.tickets.states import States, normalized
from lockflight.api.changesystem import ChangeSystemSpec
from lockflight.api.tickets import TicketStage
from lockflight.policy.changes.ticket_roles import JIRA_APPROVALS, JIRA_DRAFTS
from lockflight.ports.tickets import Step

STATES: Final = States(
    open=(
        "open",
        "triage",
        "review",
        "peer review / change manager approval",
        "planning",
        "authorize",
        "awaiting cab approval",
    ),
    ready=("awaiting implementation",),
    implementing=("implementing",),
    on_hold=("on hold", "pending"),
    done=("completed", "resolved", "closed"),
    failed=("failed",),
    rejected=("declined",),
    canceled=("canceled", "cancelled"),
    draft=JIRA_DRAFTS,
    deciding=JIRA_APPROVALS,
)
"""Those of the present template for IT service management, and of the one before."""
_DECISIONS: Final = ("approve", "approved", "emergency override")
"""Transitions that are people's to take, from whatever status."""

_Json = Mapping[str, Any]


class Workflow:
    """Made from the statuses of the project, first in English and then in the account's language."""

    def __init__(self, spec: ChangeSystemSpec, statuses: Iterable[_Json]) -> None:
        self._by_id: dict[str, list[str]] = {}
        self._by_name: dict[str, list[str]] = {}
        for status in statuses:
            names = self._by_id.setdefault(str(status.get("id")), [])
            for name in filter(None, (status.get("name"), status.get("untranslatedName"))):
                names.append(str(name))
                self._by_name.setdefault(normalized(str(name)), names)
        self._with_roles = {normalized(each.group) for each in spec.roles}
        self._standard_transition = spec.jira.standard_transition if spec.jira else None
        states = STATES.overridden(spec.states)
        deciding = self._all_names((*states.deciding, *self._with_roles))
        self.states = replace(states, draft=self._all_names(states.draft or ()), deciding=deciding)

    def state(self, status: _Json) -> str:
        """The name under which a status is known."""
        name = str(status.get("name"))
        return self.states.known(name, *self._by_id.get(str(status.get("id")), ()))

    def state_named(self, name: str) -> str:
        """Like ``state``, for an answer that has only the name of the status."""
        return self.states.known(*self._names(name))

    def approval_name(self, name: str) -> str:
        """An approval is named after its status. Returns the name that has a role, or else the English one."""
        names = self._names(name)
        return next((each for each in names if normalized(each) in self._with_roles), names[0])

    def permitted(self, step: Step, transitions: Sequence[_Json]) -> dict[str, _Json]:
        """The transitions that decide nothing, by the state to which they lead."""
        permitted = {}
        for transition in transitions:
            target = self.state(to if isinstance(to := transition.get("to"), dict) else {})
            name = normalized(str(transition.get("name")))
            if step is Step.SUBMIT and self.states.stage(target) is TicketStage.READY:
                is_permitted = normalized(self._standard_transition or "") in (name or None, str(transition.get("id")))
            else:
                is_permitted = name not in _DECISIONS
            if is_permitted:
                permitted[target] = transition
        return permitted

    def _names(self, name: str) -> Sequence[str]:
        return self._by_name.get(normalized(name), [name])

    def _all_names(self, states: Iterable[str]) -> tuple[str, ...]:
        return tuple(normalized(name) for state in states for name in self._names(state))
