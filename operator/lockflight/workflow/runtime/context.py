"""Defines the operator's settings (``Options``), and ``ReadContext``: the store, those settings, and the time.

Functions that need no I/O take a ``ReadContext``, so that commands can call them too, with what their user may read.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Any, Protocol

from lockflight.api.common import Tier
from lockflight.api.environment import Environment
from lockflight.api.git_servers import GitServerEntry
from lockflight.api.profiles import PodAdditions
from lockflight.policy.approvals.persons import BUILT_IN, Persons
from lockflight.policy.promotions.analysis.servers import MetricsServer
from lockflight.policy.rules.unknown_names import applications_in
from lockflight.policy.targets.access.profiles import STATELESS_KINDS
from lockflight.workflow.runtime.store import Store


def _no_policies(_: str) -> tuple[()]:
    return ()


@dataclass(frozen=True, slots=True)
class Options:
    """The settings that decisions depend on."""

    root_namespace: str = "lockflight-system"
    values_max_bytes: int = 262_144
    """Largest size of the values of one component, as canonical JSON."""
    plan_retry: timedelta = timedelta(seconds=30)
    """How long to wait after something could not be evaluated or fetched."""
    secrets_key: bytes = b""
    """Key of the secrets digest; empty: none is recorded."""
    guarded: frozenset[Tier] = frozenset({Tier.UAT, Tier.PRODUCTION})
    """Tiers in whose target namespaces only the deployer may write."""
    controllers: frozenset[str] = frozenset()
    """Controllers that may also write in guarded target namespaces, in the notation of the guard."""
    break_glass: str = "lockflight-break-glass"
    """The group with break-glass access."""
    policies: Callable[[str], Iterable[Mapping[str, Any]]] = _no_policies
    """Returns the required admission policies and bindings for the operator's service account."""
    target_policies: Callable[[str], Iterable[Mapping[str, Any]]] = _no_policies
    """Like ``policies``, for target clusters other than the hub."""
    notification_hosts: tuple[str, ...] = ()
    """Hosts to which notifications may be sent; empty: all public ones."""
    page_address: str = ""
    """Where people open the web pages, for links in notifications."""
    persons: Persons = BUILT_IN
    """How names are attributed to persons."""
    earlier_target_policies: Callable[[str], Collection[Mapping[str, Any]]] = _no_policies
    """``target_policies`` of the previous release, which a target cluster has until it is upgraded."""
    additions: PodAdditions = field(default_factory=PodAdditions)
    """What the platform's profiles add to pods."""
    stateless_kinds: frozenset[str] = STATELESS_KINDS
    """The custom resources that hold no data, according to the profiles."""
    metrics_servers: tuple[MetricsServer, ...] = ()
    """The servers that analyses may ask."""
    helm_program: bool = False
    """Whether the helm program applies releases, instead of the Helm engine."""
    writers: tuple[str, ...] = ()
    """The chart's entries that allow others to write in all guarded namespaces."""
    profile_writers: tuple[str, ...] = ()
    """The same kind of entries from the platform's profiles."""
    metrics_delay: timedelta = timedelta()
    """The delay of the metrics servers that name none."""
    trust_roots: Mapping[str, str] = field(default_factory=dict)
    """The content of each trusted_root.json in the chart value trustRoots, by name."""
    git_servers: tuple[GitServerEntry, ...] = ()
    """The Git servers that are trusted to say who has reviewed a commit."""
    image_mirrors: Mapping[str, str] = field(default_factory=dict)
    """By registry: where its images are instead."""
    has_only_example_secrets: bool = False
    """Only true in a preview, whose port reads no Secret. So it need not wait for gate Order to plan."""

    @property
    def own(self) -> frozenset[str]:
        """Service accounts that are exempt from the access ladder: controllers and the operator itself."""
        return self.controllers | {f"namespace:{self.root_namespace}"}


class ReadContext(Protocol):
    """What building an input needs: the operator passes Deps, and the CLI passes what the user may read."""

    @property
    def store(self) -> Store:
        """Lockflight's objects."""

    @property
    def options(self) -> Options:
        """The operator's settings."""

    def now(self) -> datetime:
        """The time for which the input is built."""


def applications_of(context: ReadContext, environments: Iterable[Environment]) -> Iterator[tuple[str, str]]:
    """The stack and the name of each application with a release, or with a namespace of one of the environments."""
    for environment in environments:
        stack = environment.metadata.namespace
        prepared = applications_in(environment, (each.name for each in context.store.namespaces_of(stack)))
        yield from ((stack, name) for name in (*context.store.applications(stack), *prepared))
