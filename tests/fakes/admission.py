"""Admission in memory. It refuses every forgery, unless a test changes that."""

from collections.abc import Mapping
from copy import deepcopy
from typing import Any

from lockflight.policy.targets.access.selftest import NO_FILES, StaticPolicies
from lockflight.ports.errors import PortError
from lockflight.ports.kubernetes import Forgery, Registered

ACCOUNT = "system:serviceaccount:lockflight-system:lockflight"


class FakeAdmission:
    """Tests change the public fields. ``forged`` contains all forgeries that were sent."""

    def __init__(self) -> None:
        self.objects: list[Mapping[str, Any]] = []
        self.stamps = True
        self.static = NO_FILES
        """The policies that the API server loaded from files."""
        self.asked_for_files = 0
        self.let_through: set[str] = set()
        """Policies that refuse nothing."""
        self.problem: PortError | None = None
        """An error that every call raises."""
        self.crds = "1"
        """The version of the CRDs."""
        self.forged: list[Forgery] = []
        self.listed = 0
        """The number of complete listings."""
        self._registered: tuple[Mapping[str, Any], ...] = ()

    async def account(self) -> str:
        return ACCOUNT

    async def registered(self) -> Registered:
        self.listed += 1
        self._fail()
        if self._registered != tuple(self.objects):
            # Like the adapter: the same objects as before if nothing has changed.
            self._registered = deepcopy(tuple(self.objects))
        return Registered(self._registered, self.stamps)

    async def static_policies(self, namespace: str) -> StaticPolicies:
        del namespace
        self.asked_for_files += 1
        self._fail()
        return self.static

    async def crd_version(self, kind: str) -> str:
        self._fail()
        return self.crds

    async def refused_by(self, forgery: Forgery) -> tuple[str, ...]:
        self.forged.append(forgery)
        self._fail()
        return () if forgery.policy in self.let_through else (forgery.policy,)

    def _fail(self) -> None:
        if self.problem is not None:
            raise self.problem
