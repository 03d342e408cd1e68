"""Argo CD and Flux in memory, whose artifacts and hooks are judged."""

from collections.abc import Awaitable, Callable

from lockflight.policy.targets.deployers.artifact import Artifact
from lockflight.ports.helm import HelmResult
from lockflight.ports.tools import NewRevision, RevisionStep
from tests.fakes.helm import FakeHelm
from tests.fakes.pinned_tools import Apply, Manifest, PinnedTools
from tests.fakes.tools import unpacked
from tests.simulation.judge import targets
from tests.simulation.witness import Witness

_PASSWORD = "the password of the database"


def outside_objects(name: str) -> tuple[Manifest, ...]:
    """A Secret, and a hook for every event."""
    events = ",".join(f"{when}-{action}" for when in ("pre", "post") for action in ("install", "upgrade", "rollback"))
    hook = {"name": f"{name}-hook", "annotations": {"helm.sh/hook": events}}
    return (
        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": {"password": _PASSWORD}},
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": hook},
    )


class Tools(PinnedTools):
    def __init__(self, helm: FakeHelm, around: Callable[..., Awaitable[None]], apply: Apply, witness: Witness) -> None:
        super().__init__(helm, around, apply)
        self._witness = witness
        self._events: dict[tuple[str, str], list[str]] = {}
        """By address and Helm release: the hooks that have run for the newest revision."""

    async def push(self, repository: str, artifact: Artifact) -> None:
        text = str(unpacked(artifact))
        is_clean = _PASSWORD not in text and "helm.sh/hook" not in text
        self._witness.model.expect(16, "an artifact", is_clean, "an artifact has a secret or a hook")
        await super().push(repository, artifact)

    async def begin_revision(self, namespace: str, revision: NewRevision) -> None:
        if not revision.is_resumed:
            self._events[namespace, revision.helm_release] = []
        await super().begin_revision(namespace, revision)

    async def run_hooks(self, step: RevisionStep, event: str) -> HelmResult:
        self._helm.reach(step.namespace)
        if event and not (step.revision.is_resumed and self.has_run(step, event)):
            witness, earlier = self._witness, self._events[step.namespace, step.revision.helm_release]
            if step.revision.is_resumed and event in earlier:
                # They were interrupted before they had a result.
                earlier.remove(event)
            targets.hook_runs(witness.model, witness.promotion, step.revision.values["greeting"], event, earlier)
            earlier.append(event)
        return await super().run_hooks(step, event)
