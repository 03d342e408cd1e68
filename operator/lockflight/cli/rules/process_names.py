"""Finds, for ``process check``, the names in rules that would match nothing once the files are applied.

An example is a freeze for a misspelled environment.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial

from lockflight.api.delegation import Delegation
from lockflight.api.models import Living
from lockflight.api.notifier import Notifier
from lockflight.api.release import Release
from lockflight.cli.app import App
from lockflight.cli.rules.process_sources import Roles, Source
from lockflight.insight.rules.process.conflicts import RuleConflict
from lockflight.insight.rules.process.rules import Process, is_processed, name_of
from lockflight.operations.common.errors import ForbiddenError, NotFoundError
from lockflight.operations.common.objects import list_all
from lockflight.policy.rules.unknown_names import (
    ROLES,
    Named,
    applications_in,
    describe_unknown,
    names_warning,
    references_of,
    roles_in,
)


def unknown_names(
    app: App, process: Process, cluster: Source | None, files: Sequence[Source]
) -> Iterator[RuleConflict]:
    """A note for each object. Raises CliError.

    The operator sees all releases and roles, so its answer stands for a stored object that the files do not change.
    Only its warnings are checked again, because the files may bring what was missing.
    """
    stored = {name_of(each): each for each in _stored(app, cluster)} if cluster else {}
    given = {name_of(each): each for source in files for each in source.objects()}
    accepted = [each for each in stored.values() if is_processed(each) and not names_warning(each)]
    known = _KnownNames(process, cluster, files, accepted)
    for name, obj in (stored | given).items():
        same = stored[name] if name in stored and stored[name].spec == obj.spec else None
        if same is not None and is_processed(same) and not (names_warning(same) and known.can_check_again):
            message = names_warning(same)
        else:
            message = describe_unknown(references_of(obj), partial(known.names, obj.metadata.namespace or process.root))
        if message:
            yield RuleConflict(name, message if cluster else f"according to these files, {message}", is_conflict=False)


def _stored(app: App, cluster: Source) -> Iterator[Living]:
    yield from cluster.objects()
    with suppress(ForbiddenError, NotFoundError):
        yield from list_all(app, Notifier, None)
        yield from list_all(app, Delegation, None)


class _KnownNames:
    """What exists according to the files and to what the caller may read of the cluster."""

    def __init__(
        self, process: Process, cluster: Source | None, files: Sequence[Source], accepted: Sequence[Living]
    ) -> None:
        self._process, self._files, self._accepted = process, files, accepted
        knows_roles = bool(cluster.rbac) if cluster else any(each.rbac for each in files)
        self._roles = Roles([*filter(None, [cluster]), *files]) if knows_roles else None
        self.can_check_again = knows_roles and bool(files)

    def names(self, namespace: str, named: Named) -> set[str]:
        """Return the names of that sort that an object in ``namespace`` can refer to."""
        stages = [each for each in self._process.stages if namespace in (self._process.root, each.stack)]
        stacks = {each.stack for each in stages}
        if named is Named.ENVIRONMENT or not stages:
            return {each.environment.metadata.name for each in stages}
        if named in ROLES:
            return roles_in(self._roles.defined_in(namespace, *stacks))[named] if self._roles else set()
        releases = (each for source in self._files for each in source.others if isinstance(each, Release))
        names = {each.spec.application for each in releases if each.metadata.namespace in stacks}
        for stage in stages:
            own = (name for source in self._files for name, stack in source.namespaces.items() if stack == stage.stack)
            names.update(applications_in(stage.environment, own))
        # The caller need not be allowed to list namespaces, but the operator has found these.
        rules = (each for each in self._accepted if each.kind in ("Environment", "StandardChange"))
        references = (
            each
            for rule in rules
            if rule.metadata.namespace in (self._process.root, *stacks)
            for each in references_of(rule)
        )
        return names | {each.name for each in references if each.named is named}
