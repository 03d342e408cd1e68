"""Surveys all services of a team for ``adopt``, and shows for each whether it can be adopted (its "verdict").

Whatever is wrong with one service affects no other.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

import click

from lockflight.api.common import ENVIRONMENT_LABEL, STACK_LABEL, grouped
from lockflight.api.schema import at
from lockflight.cli import output
from lockflight.cli.app import App
from lockflight.cli.targets.adoption.reader import Reader
from lockflight.cli.targets.adoption.services import Place, Service, Verdict, places_in, services_in
from lockflight.cli.targets.adoption.stack import APPLICATION, Stack
from lockflight.cli.targets.adoption.verdicts import Examiner, spec_of
from lockflight.operations.common.errors import ForbiddenError, NotFoundError

_MAX_NAMESPACE: Final = 63


@dataclass(slots=True)
class Survey:
    """What runs in the clusters of a stack."""

    stack: Stack
    readers: Mapping[str, Reader]
    """By cluster; the hub is the empty name."""
    services: list[Service] = field(default_factory=list)
    _labels: dict[tuple[str, str], Mapping[str, str] | None] = field(default_factory=dict)

    def find(self, namespaces: Sequence[str]) -> None:
        """Add the services in these namespaces, or else in all that fit an environment. Raises CliError."""
        for cluster, reader in self.readers.items():
            for place in places_in(cluster, reader, self.stack.environments, namespaces):
                self.services += self._read(place)
        order = [*(each.name for each in self.stack.environments), ""]
        self.services.sort(key=lambda each: (each.application, order.index(each.environment)))

    def examine(self, services: Sequence[Service], examiner: Examiner) -> None:
        """Have the examiner fill in each service, and record why any of them is refused."""
        by_application = grouped(services, lambda each: each.application)
        for siblings in by_application.values():
            has_one_component = all(len(each.helm_releases) <= 1 for each in siblings)
            for service in (each for each in siblings if each.verdict is Verdict.READY):
                try:
                    service.refusals += self._misplaced(service, siblings)
                    examiner.examine(service, self.readers[service.place.cluster], has_one_component=has_one_component)
                except click.ClickException as error:
                    service.refusals.append(error.message)
            _compare_clusters([each for each in siblings if each.verdict is Verdict.READY])

    def labels(self, cluster: str, namespace: str) -> Mapping[str, str] | None:
        """Return the labels of a namespace; None if it does not exist. Raises CliError."""
        if (key := (cluster, namespace)) not in self._labels:
            try:
                self._labels[key] = at(self.readers[cluster].api.read_namespace(namespace), "metadata", "labels") or {}
            except NotFoundError:
                self._labels[key] = None
        return self._labels[key]

    def services_at(self, cluster: str, namespace: str) -> Sequence[Service]:
        """Return the services in a namespace, also in one that nobody has asked about. Raises CliError."""
        found = [each for each in self.services if (each.place.cluster, each.place.namespace) == (cluster, namespace)]
        return found or self._read(Place(cluster, namespace))

    def targets_of(self, application: str) -> Iterator[Place]:
        """The namespaces that the stack's chart binds for an application."""
        for environment in self.stack.environments:
            for cluster in sorted(environment.clusters() & self.readers.keys()):
                yield Place(cluster, environment.namespace(application), environment)

    def _read(self, place: Place) -> Sequence[Service]:
        specs = (release.spec for release in self.stack.releases.values())
        stored = self.stack.stored.get(place.environment.name) if place.environment else None
        running = {target.application for target in stored.status.targets} if stored else set()
        waiting = self.stack.awaiting_adoption(stored.metadata.name) if stored else ()
        unfinished = {
            name for each in waiting if each.spec.application not in running for name in each.spec.helm_releases()
        }
        managed = {name: spec.application for spec in specs for name in spec.helm_releases()}
        try:
            if all(self.labels(cluster, place.namespace) is None for cluster in self.readers):
                return [Service(place, "", "", refusals=["there is no such namespace: check its name"])]
            return services_in(place, self.readers[place.cluster], managed, unfinished)
        except ForbiddenError as error:
            return [Service(place, place.application, "", refusals=[error.message])]

    def _misplaced(self, service: Service, siblings: Sequence[Service]) -> Iterator[str]:
        place, stack = service.place, self.stack
        if place.environment is None and stack.environments:
            patterns = ", ".join(each.namespace(APPLICATION) for each in stack.environments)
            yield f"the namespace fits none of {patterns}: give --env NAME={place.namespace}, or use another stack"
        releases = (each for each in stack.releases.values() if each.spec.application == service.application)
        has_passed = any(each.name == service.environment for own in releases for each in own.status.environments)
        if has_passed or any(each.place == place and each.verdict is Verdict.MANAGED for each in siblings):
            yield (
                f"Lockflight has already deployed {service.application} here: bring in "
                f"{', '.join(service.helm_releases)} with an ordinary release and --release-name"
            )
        # The chart binds a namespace in every environment, and fails as a whole if it cannot have one of them.
        for target in self.targets_of(service.application) if place.environment else [place]:
            name, labels = target.namespace, self.labels(target.cluster, target.namespace) or {}
            owner, environment = labels.get(STACK_LABEL, stack.name), labels.get(ENVIRONMENT_LABEL)
            if owner != stack.name:
                yield f"namespace {name} belongs to stack {owner}: adopt the service with that stack"
            elif target.environment and environment not in (None, target.environment.name):
                yield f"namespace {name} belongs to environment {environment}: correct --env"
            elif target.environment and name == stack.name:
                yield f"namespace {name} would be the stack's own: give the stack another name"
            elif len(name) > _MAX_NAMESPACE:
                yield f"namespace {name} would have more than {_MAX_NAMESPACE} characters: shorten it with --env"


def _compare_clusters(services: Sequence[Service]) -> None:
    """Refuse a service unless all clusters of its environment run the same. ``services`` are one application."""
    for service in services:
        if service.place.environment is None:
            continue
        alike = {each.place.cluster for each in services if spec_of(each) == spec_of(service)}
        if others := sorted(service.place.environment.clusters() - alike):
            service.refusals.append(f"cluster {', '.join(others)} has to run the same: deploy it there first")


def show_services(app: App, services: Sequence[Service]) -> None:
    """Print a table with a row for each service, or the same as data."""
    if app.as_data:
        output.show_data(app, [_as_data(service) for service in services])
        return
    rows = [
        [
            "/".join(filter(None, (each.place.cluster, each.place.namespace))),
            *(text or "-" for text in (each.application, each.version, each.deployer, each.verdict.value)),
            "; ".join(each.refusals or each.notes) or "-",
        ]
        for each in services
    ]
    output.show_table(output.table(("namespace", "service", "version", "deployer", "verdict", "details"), rows))


def _as_data(service: Service) -> dict[str, object]:
    return {
        "cluster": service.place.cluster,
        "namespace": service.place.namespace,
        "environment": service.environment,
        "application": service.application,
        "version": service.version,
        "deployer": service.deployer,
        "helmReleases": service.helm_releases,
        "verdict": service.verdict.value,
        "refusals": service.refusals,
        "notes": service.notes,
    }
