"""Asks the API server which stacks the person of a personal Notifier may read.

A Notifier with ``spec.person`` must not tell that person about a stack whose changes they cannot get with kubectl. The
set of readable stacks is called their reach.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Final

from lockflight.api.common import MAX_GROUPS
from lockflight.api.kinds import CHANGE_REQUEST
from lockflight.api.notifier import Account, Notifier, NotifierStatus
from lockflight.policy.approvals.rights import Question
from lockflight.policy.notifications.readers import EVERYTHING, Bound, ReceiverRights, creator_account, latest_accounts
from lockflight.ports.audit import Span
from lockflight.ports.errors import PortError
from lockflight.workflow.notifications import requests
from lockflight.workflow.rules.approvals import review_access
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.targets.access.ladder import read_cluster_rbac

_AUTHENTICATED: Final = "system:authenticated"
_AGAIN_AFTER: Final = timedelta(minutes=1)
"""How soon somebody who lacks rights is checked again."""
_ALL_STACKS_AGAIN_AFTER: Final = timedelta(minutes=10)
"""The same interval for a Notifier in the operator's namespace, which needs requests for each stack."""


@dataclass(frozen=True, slots=True)
class _Answer:
    reach: ReceiverRights
    generation: int
    at: datetime


@dataclass(slots=True)
class Readers:
    """What the receivers of the notifiers may be told. Only those with ``spec.person`` are limited."""

    deps: Deps
    _answers: dict[str, _Answer] = field(default_factory=dict)
    """By the UID of the notifier."""

    def keep_only(self, uids: Collection[str]) -> None:
        """Forget the notifiers that are gone."""
        self._answers = {uid: answer for uid, answer in self._answers.items() if uid in uids}

    async def expect(
        self, notifier: Notifier, state: NotifierStatus, spans: Mapping[str, Span]
    ) -> tuple[ReceiverRights, NotifierStatus]:
        """Return the receiver's reach, perhaps from an earlier check, and the status that shows it.

        That is good enough for choosing what to send. Call ``confirm`` before sending it.
        """
        last = self._answers.get(notifier.metadata.uid)
        if last is not None and last.generation == notifier.metadata.generation:
            patience = _ALL_STACKS_AGAIN_AFTER if self._is_for_all(notifier) else _AGAIN_AFTER
            if last.reach == EVERYTHING or self.deps.clock.now() < last.at + patience:
                return last.reach, state
        try:
            return await self._check(notifier, state, spans)
        except PortError:
            return last.reach if last else EVERYTHING, state

    async def confirm(
        self, notifier: Notifier, state: NotifierStatus, spans: Mapping[str, Span], expected: ReceiverRights
    ) -> tuple[bool, NotifierStatus]:
        """Return whether the reach is still ``expected``, and the new status. Raises PortError."""
        reach, state = await self._check(notifier, state, spans)
        return reach == expected, state

    async def _check(
        self, notifier: Notifier, state: NotifierStatus, spans: Mapping[str, Span]
    ) -> tuple[ReceiverRights, NotifierStatus]:
        meta, person, now = notifier.metadata, notifier.spec.person, self.deps.clock.now()
        if person is None:
            self._answers.pop(meta.uid, None)
            return EVERYTHING, state.with_fields(accounts=None, withheld_since=None)
        seen = (account for span in spans.values() for account in span.accounts.values())
        known = latest_accounts(person, (*(state.accounts or ()), *seen), self.deps.options.persons)
        reach, known = await self._ask(notifier, person, known)
        self._answers[meta.uid] = _Answer(reach, meta.generation, now)
        state = state.with_fields(accounts=known or None)
        if reach.is_empty:
            # Nothing fails while nothing may be sent, so somebody who has left raises no alert.
            return reach, state.with_fields(withheld_since=state.withheld_since or now, failure=None)
        return reach, state.with_fields(withheld_since=None)

    async def _ask(
        self, notifier: Notifier, person: str, known: tuple[Account, ...]
    ) -> tuple[ReceiverRights, tuple[Account, ...]]:
        """Return the reach, and the accounts to remember.

        The person's groups are only known from requests that they have made. If those accounts may read nothing, the
        names in role bindings are tried, and then, without any known account, the groups that the person is likely in.
        """
        deps, persons = self.deps, self.deps.options.persons
        accounts = latest_accounts(person, (*creator_account(notifier), *known), persons)
        if not (reach := await self._reach(notifier, accounts)).is_empty:
            return reach, known
        in_stacks = [await deps.target.rbac(stack) for stack in self._stacks(notifier)]
        bound = Bound.of(in_stacks, await read_cluster_rbac(deps), notifier.spec.asks)
        by_name = tuple(Account(user=name) for name in bound.names_of(person, persons))
        reach = await self._reach(notifier, by_name)
        if accounts:
            return reach, known
        if not reach.is_empty:
            return reach, latest_accounts(person, by_name, persons)
        groups = bound.likely_groups()
        assumed = (Account.model_construct(user=person, groups=groups, seen_at=None),) if groups else ()
        reach = await self._reach(notifier, assumed)
        # "Any group" is not worth remembering, and would keep a later binding by name from being learned.
        return reach, assumed if bound.deciders and not reach.is_empty and len(groups) <= MAX_GROUPS else ()

    async def _reach(self, notifier: Notifier, accounts: tuple[Account, ...]) -> ReceiverRights:
        is_for_all = self._is_for_all(notifier)
        if await self._may_read(accounts, "" if is_for_all else notifier.metadata.namespace):
            return EVERYTHING
        stacks = self._stacks(notifier) if is_for_all else ()
        return ReceiverRights(frozenset([stack for stack in stacks if await self._may_read(accounts, stack)]))

    async def _may_read(self, accounts: Iterable[Account], namespace: str) -> bool:
        """Whether one of the accounts may read changes there; without a namespace, in the whole cluster."""
        for each in accounts:
            groups = tuple(dict.fromkeys((*each.groups, _AUTHENTICATED)))
            question = Question(namespace, each.user, groups, "get", CHANGE_REQUEST.plural)
            if await review_access(self.deps, question, fresh=True):
                return True
        return False

    def _is_for_all(self, notifier: Notifier) -> bool:
        return notifier.metadata.namespace == self.deps.options.root_namespace

    def _stacks(self, notifier: Notifier) -> list[str]:
        own = notifier.metadata.namespace
        return sorted(requests.stacks(self.deps) - {own}) if self._is_for_all(notifier) else [own]
