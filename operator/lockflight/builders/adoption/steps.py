"""Lists the commands that hand workloads over from Argo CD or Flux, in an order in which nothing gets deleted.

``lockflight adopt`` prints them. The tool's old object is paused after the approval and deleted last, and new objects
with other names follow it. Changed in place, it would prune whatever the release lacks, such as the Namespace, and Git
would write its source back.

Argo CD still does the work that it had queued for a paused Application, which can take minutes. So the pause also has
to keep its owner from deleting it while it has a finalizer: that work would then delete the workloads.
"""

import json
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final

from lockflight.api.common import Manifest
from lockflight.api.deployer import MANAGED_BY_LABEL, DeployerType
from lockflight.api.schema import annotation, at
from lockflight.builders.adoption.argocd import SYNC_OPTIONS
from lockflight.builders.adoption.draft import Draft, Goal
from lockflight.builders.adoption.helm_record import HelmRecord
from lockflight.builders.adoption.origin import RESOURCES, Origin, title
from lockflight.builders.adoption.script import OWN_MANAGER, PIPE, Step, apply_stack, close_guard, keep_open, kubectl_in

OBJECTS: Final = "objects.yaml"
RELEASE: Final = "release.yaml"
STACK: Final = "stack.yaml"
STACK_VALUES: Final = "stack-values.yaml"
TOOL_OBJECTS: Final = "tool-objects.yaml"
STACK_IN_CLUSTER: Final = "stack-in-cluster.yaml"
SECRET_VALUES: Final = "secret-values.yaml"  # noqa: S105
HELM_RECORDS: Final = "helm-records.yaml"

_SKIP_RECONCILE: Final = "argocd.argoproj.io/skip-reconcile"
_NO_PRUNE: Final = "Prune=false"
_IGNORE_FINALIZERS: Final = {"jsonPointers": ["/metadata/finalizers"]}
"""Keeps an ApplicationSet from putting them back. It names no Application, so that no other pause replaces it."""
_APPLY: Final = ("--server-side", "--force-conflicts")


def steps_of(
    draft: Draft, goal: Goal, folder: Path, *, release: str, is_new_stack: bool, needs_change: bool
) -> Iterator[Step]:
    """The steps for the files in ``folder``."""
    there, lockflight = kubectl_in(goal.context), ("lockflight", "-n", goal.stack)
    yield Step(
        "Compare the draft with what runs, except for objects with secrets. Go on only if this prints nothing.",
        [(*there, "diff", *_APPLY, OWN_MANAGER, "-f", str(folder / OBJECTS))],
    )
    yield from keep_open({goal.context: [draft.target]})
    if records_elsewhere(draft):
        text = f"Copy Helm's record to {draft.target}, where Lockflight looks for it."
        yield Step(text, [_through_pipe(draft, goal, HELM_RECORDS, there)])
    yield _stack(goal, folder, is_new=is_new_stack)
    if draft.secret_values:
        text = "Give the stack the values from Secrets, for later releases."
        yield Step(text, [_through_pipe(draft, goal, SECRET_VALUES, ("kubectl",))])
    if goal.deployer is not DeployerType.HELM:
        text = f"Create the new objects of {goal.deployer.product}. They deploy nothing until the next release."
        kubectl = there if goal.deployer is DeployerType.FLUX else ("kubectl",)
        yield Step(text, [(*kubectl, "apply", "--server-side", "-f", str(folder / TOOL_OBJECTS))])
    yield Step(
        f"Create the release{' and its change' if needs_change else ''}.",
        [("kubectl", "apply", "--server-side", "-f", str(folder / RELEASE))],
    )
    if needs_change:
        yield Step(f"Have the change approved. Each approver runs: lockflight -n {goal.stack} approve {release}")
        yield Step("Wait until the change may be carried out.", [(*lockflight, "wait", release)])
    syncs = any(origin.deployer is DeployerType.ARGO_CD for origin in draft.origins)
    yield Step(
        f"Pause {_titles(draft.origins)}{', once no sync is running' if syncs else ''}. From here on, Git deploys "
        "nothing.",
        [command for origin in draft.origins for command in _pause(origin)],
    )
    yield Step(
        "Adopt it, which deploys nothing. If that fails, STOP, and resume the old deployer as shown below.",
        [(*lockflight, "promote", release, "--env", goal.environment, "--wait")],
        [_patch(origin.obj, _undone(origin.obj, _paused(origin))) for origin in draft.origins],
    )
    yield from _before_the_next_release(draft, there)
    for origin in draft.origins:
        if removal := _removal_from_owner(origin):
            yield from (Step(text) for text in (_protection_in_git(origin), removal) if text)
    yield Step(
        f"Delete {_titles(draft.origins)}, if it is still there, and leave the workloads.",
        [command for origin in draft.origins for command in _delete(origin.obj)],
    )
    yield from _clean_up(draft)
    yield from close_guard({} if draft.neighbors else {goal.context: [draft.target]})


def records_elsewhere(draft: Draft) -> list[HelmRecord]:
    """Those of Helm's records that Flux keeps in another namespace than the target."""
    records = (part.record for origin in draft.origins for part in origin.parts if part.record is not None)
    return [record for record in records if record.secret["metadata"]["namespace"] != draft.target]


def _stack(goal: Goal, folder: Path, *, is_new: bool) -> Step:
    if goal.stack_values:
        return apply_stack(goal.stack, goal.stack_values, goal.root, {"": "", goal.cluster: goal.context})
    if not is_new:
        return Step(
            f"Stack {goal.stack} exists. Run this command again with --stack-values FILE, which adds to its values. "
            f"Or add what they lack of {folder / STACK_VALUES}, and apply them as you did before"
            f"{f', also in cluster {goal.cluster}' if goal.cluster else ''}."
        )
    apply = ("apply", *_APPLY, "--field-manager=lockflight-stack", "-f")
    commands: list[Sequence[str]] = [("kubectl", *apply, str(folder / STACK))]
    commands += [(*kubectl_in(goal.context), *apply, str(folder / STACK_IN_CLUSTER))] if goal.cluster else []
    return Step(f"Create the stack. Keep {STACK_VALUES}: it names the groups that may promote and approve.", commands)


def _through_pipe(draft: Draft, goal: Goal, document: str, kubectl: Sequence[str]) -> tuple[str, ...]:
    """Return the command that prints a document with secrets and pipes it to kubectl, so that it is in no file."""
    objects = [origin.obj for origin in draft.origins]
    return (
        *("lockflight", "-n", goal.stack, "adopt", objects[0]["metadata"]["namespace"]),
        *(f"--from={obj['kind'].lower()}/{obj['metadata']['name']}" for obj in objects),
        *(f"--application={goal.application}", f"--env={goal.environment}", f"--print={document}"),
        *(PIPE, *kubectl, "apply", "--server-side", "-f", "-"),
    )


def _before_the_next_release(draft: Draft, kubectl: Sequence[str]) -> Iterator[Step]:
    if draft.kept_secrets:
        annotate = ("annotate", "--overwrite", "secret", *draft.kept_secrets, "helm.sh/resource-policy=keep")
        yield Step("Keep the Secrets that the release does not have.", [(*kubectl, "-n", draft.target, *annotate)])
    if draft.former_manager:
        yield Step(
            f"Take {draft.target} from the Argo CD in {draft.former_manager}, whose rights there would close the gate "
            "AccessLadder. Its other Applications can then no longer deploy there.",
            [(*kubectl, "label", "namespace", draft.target, f"{MANAGED_BY_LABEL}-")],
        )


def _clean_up(draft: Draft) -> Iterator[Step]:
    records = records_elsewhere(draft)
    if records:
        places = ((record.secret["metadata"]["namespace"], f"owner=helm,name={record.name}") for record in records)
        yield Step(
            "Delete Helm's old records. With them, helm uninstall would delete the workloads.",
            [("kubectl", "-n", namespace, "delete", "secret", "-l", labels) for namespace, labels in places],
        )


def _titles(origins: Sequence[Origin]) -> str:
    return ", ".join(title(origin.obj) for origin in origins)


def _kubectl(verb: str, obj: Manifest, *arguments: str) -> tuple[str, ...]:
    metadata = obj["metadata"]
    return ("kubectl", "-n", metadata["namespace"], verb, RESOURCES[obj["kind"]], metadata["name"], *arguments)


def _patch(obj: Manifest, changes: Manifest, *options: str) -> tuple[str, ...]:
    return _kubectl("patch", obj, *options, "--type=merge", "-p", json.dumps(changes, separators=(",", ":")))


def _pause(origin: Origin) -> Iterator[tuple[str, ...]]:
    if origin.application_set is not None:
        preserved = at(origin.application_set, "spec", "preservedFields", "annotations") or ()
        fields = {"annotations": list(dict.fromkeys([*preserved, _SKIP_RECONCILE]))}
        ignored = [*_other_ignored_differences(origin), _IGNORE_FINALIZERS]
        spec = {"preservedFields": fields, "ignoreApplicationDifferences": ignored}
        yield _patch(origin.application_set, {"spec": spec}, OWN_MANAGER)
    yield _patch(origin.obj, _paused(origin))


def _other_ignored_differences(origin: Origin) -> list[Any]:
    ignored = at(origin.application_set or {}, "spec", "ignoreApplicationDifferences") or ()
    return [each for each in ignored if each != _IGNORE_FINALIZERS]


def _has_options_that_prune(origin: Origin) -> bool:
    options = annotation(origin.obj, SYNC_OPTIONS)
    return bool(options) and _NO_PRUNE not in options


def _paused(origin: Origin) -> dict[str, Any]:
    """Return the patch that pauses the object. It uses annotations that Git lacks, so that no sync undoes it."""
    annotations = {}
    if at(origin.obj, "metadata", "labels", "kustomize.toolkit.fluxcd.io/name"):
        annotations["kustomize.toolkit.fluxcd.io/reconcile"] = "disabled"
    if at(origin.obj, "metadata", "labels", "resourceset.fluxcd.controlplane.io/name"):
        annotations["fluxcd.controlplane.io/reconcile"] = "disabled"
    if origin.deployer is DeployerType.ARGO_CD:
        protection = {SYNC_OPTIONS: _NO_PRUNE}
        if annotation(origin.obj, "meta.helm.sh/release-name"):
            protection["helm.sh/resource-policy"] = "keep"
        # Resuming removes what the pause sets, so it sets none that is there.
        annotations |= {key: value for key, value in protection.items() if not annotation(origin.obj, key)}
        return {"metadata": {"annotations": {**annotations, _SKIP_RECONCILE: "true"}, "finalizers": None}}
    return {**({"metadata": {"annotations": annotations}} if annotations else {}), "spec": {"suspend": True}}


def _undone(before: Any, patch: Any) -> Any:
    """The merge patch that removes what ``patch`` sets, even if an earlier run has, and restores what it removes."""
    if isinstance(patch, dict):
        return {key: _undone((before or {}).get(key), member) for key, member in patch.items()}
    return before if patch is None else None


def _protection_in_git(origin: Origin) -> str:
    """Return the edit to make in Git if that would write back a field that the pause needs; else empty."""
    if origin.application_set is not None and _other_ignored_differences(origin):
        entry, files = json.dumps(_IGNORE_FINALIZERS), title(origin.application_set)
        change = f"{entry} to ignoreApplicationDifferences in the files of {files}, and repeat the pause"
    elif origin.deployer is DeployerType.ARGO_CD and origin.application_set is None and _has_options_that_prune(origin):
        change = f"{_NO_PRUNE} to the annotation {SYNC_OPTIONS} in the files of {title(origin.obj)}"
    else:
        return ""
    return f"Add {change}. Go on once that is applied: otherwise the next step can delete the workloads."


def _removal_from_owner(origin: Origin) -> str:
    """Say how to keep the object's owner from creating it again; empty if nothing would."""
    obj, labels = origin.obj, origin.obj["metadata"].get("labels") or {}
    if origin.application_set is not None:
        return (
            f"Change the generators of {title(origin.application_set)} so that they no longer produce "
            f"{obj['metadata']['name']}."
        )
    if parent := labels.get("kustomize.toolkit.fluxcd.io/name"):
        owner = f"Kustomization {labels.get('kustomize.toolkit.fluxcd.io/namespace')}/{parent}"
    elif parent := annotation(obj, "argocd.argoproj.io/tracking-id").partition(":")[0]:
        owner = f"Application {parent}"
    elif parent := annotation(obj, "meta.helm.sh/release-name"):
        owner = f"Helm release {parent}"
    elif parent := labels.get("resourceset.fluxcd.controlplane.io/name"):
        owner = f"ResourceSet {parent}"
    elif parent := labels.get("argocd.argoproj.io/instance") or labels.get("app.kubernetes.io/instance"):
        owner = f"Application {parent}, if there is one,"
    else:
        return ""
    return (
        f"Remove {title(obj)}, and nothing else, from the files of {owner} and wait until that is applied. "
        "Otherwise it comes back without the pause. It may stay in the cluster until you delete it."
    )


def _delete(obj: Manifest) -> Iterator[tuple[str, ...]]:
    """Yield the commands that delete the paused object. Suspended or without finalizers, it leaves its workloads."""
    if obj["kind"] == "Application":
        # Whoever delivers it may have put its finalizers back.
        yield _patch(obj, {"metadata": {"finalizers": None}})
    yield _kubectl("delete", obj, "--ignore-not-found")
    # Flux would have deleted the HelmChart that it made for a HelmRelease.
    namespace, _, name = str(at(obj, "status", "helmChart") or "").partition("/")
    if name:
        chart = {"kind": "HelmChart", "metadata": {"namespace": namespace, "name": name}}
        yield _kubectl("delete", chart, "--ignore-not-found")
