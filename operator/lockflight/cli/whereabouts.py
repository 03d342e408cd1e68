"""Finds the operator's namespace and the caller's stacks, and the stack of a command that is given none.

A given namespace is questioned only after a command has failed there, which saves a request. Only a command that reads
is then repeated in the caller's only stack: a rollback that was meant for another team must not hit their own.
"""

from contextlib import suppress
from difflib import get_close_matches
from functools import cached_property
from typing import Final

from lockflight.api.common import abridged
from lockflight.api.kinds import ENVIRONMENT
from lockflight.cli.client import Api
from lockflight.operations.common.discovery import DEFAULT_ROOT, RulesReview, has_rights, root_in, stacks_in
from lockflight.operations.common.errors import CliError, ForbiddenError, UnreachableError

MAX_NAMED: Final = 8
"""How many stacks a message names."""


class Whereabouts:
    """Asks the API server only when needed, and for nothing twice. Everything may raise UnreachableError."""

    def __init__(self, api: Api, chosen_root: str | None) -> None:
        """``chosen_root`` is the operator's namespace, if the caller has named it."""
        self._api, self._chosen_root = api, chosen_root
        self._reviews: dict[str, RulesReview] = {}
        self._environments: dict[str | None, set[str] | None] = {}

    @property
    def root(self) -> str:
        """The operator's namespace."""
        return self._chosen_root or root_in(self._review(DEFAULT_ROOT))

    @cached_property
    def stacks(self) -> list[str]:
        """The stacks whose chart names the caller, and all others if the caller may read all of them."""
        return sorted({*stacks_in(self._review(self.root)), *(self._with_environments(None) or ())} - {self.root})

    @property
    def visible_stacks(self) -> list[str]:
        """What -A means: the stacks that the caller may read. Raises ForbiddenError if that is forbidden for all."""
        if (all_stacks := self._with_environments(None)) is not None:
            return sorted(all_stacks - {self.root})
        if own := [name for name in self.stacks if self.may_read(name)]:
            return own
        msg = "you may not list the environments of all stacks, and no stack names you among its people"
        raise ForbiddenError(msg, advice="choose a stack with -n, or ask for access")

    @property
    def sees_all(self) -> bool:
        """Whether the caller may read all stacks."""
        return self._with_environments(None) is not None

    def may_read(self, namespace: str) -> bool:
        """Whether the caller can see if the namespace is a stack."""
        return self._with_environments(namespace) is not None

    def stacks_instead_of(self, namespace: str) -> list[str]:
        """Return the caller's stacks to suggest; none if the caller may well mean ``namespace``."""
        if self._with_environments(namespace) or namespace == self.root:
            return []
        # For example, a pipeline that may create releases, but read no environment.
        if not self.may_read(namespace) and has_rights(self._review(namespace)):
            return []
        return [] if namespace in self.stacks else self.stacks

    def advise(self, namespace: str) -> str:
        """Say that ``namespace`` is none of the caller's stacks, and name these, the most similar one first."""
        problem = f"namespace {namespace} is not one of your stacks"
        if len(self.stacks) == 1:
            return f"{problem}: use -n {self.stacks[0]}"
        similar = get_close_matches(namespace, self.stacks, n=MAX_NAMED)
        names = dict.fromkeys((*similar, *self.stacks))
        return f"{problem}: choose one with -n: {abridged(names, MAX_NAMED)}"

    def _review(self, namespace: str) -> RulesReview:
        if namespace not in self._reviews:
            try:
                self._reviews[namespace] = self._api.own_rules(namespace)
            except UnreachableError:
                raise
            except CliError:
                self._reviews[namespace] = {}
        return self._reviews[namespace]

    def _with_environments(self, namespace: str | None) -> set[str] | None:
        """The namespaces that have environments, of one or of all; None if the caller may not list them."""
        if namespace not in self._environments:
            found = None
            with suppress(ForbiddenError):
                found = {item["metadata"]["namespace"] for item in self._api.list(ENVIRONMENT, namespace)}
            self._environments[namespace] = found
        return self._environments[namespace]
