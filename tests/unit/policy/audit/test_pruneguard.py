"""Argo CD and Flux leave an object alone while it is in use, and may delete it afterwards."""

import pytest

from lockflight.api.common import Meta
from lockflight.policy.audit.retention.prune_guard import ARGO_CD, FLUX, PRUNE_GUARD_ANNOTATION, prune_guard

BY_ARGO_CD = {"argocd.argoproj.io/tracking-id": "payments:lockflight.dev/Release:payments/payments-1.0.0"}
BY_FLUX = {"kustomize.toolkit.fluxcd.io/name": "payments"}


def meta(labels: dict[str, str] | None = None, **annotations: str) -> Meta:
    return Meta(name="x", namespace="payments", labels=labels or {}, annotations=annotations)


def patched(before: Meta, *, in_use: bool) -> Meta:
    changes = prune_guard(before, in_use=in_use)
    after = {**before.annotations, **changes}
    kept = {key: value for key, value in after.items() if value is not None}
    return before.model_copy(update={"annotations": kept})


@pytest.mark.parametrize(
    ("synced", "expected"),
    [
        (meta(**BY_ARGO_CD), ARGO_CD),
        (meta({"app.kubernetes.io/instance": "payments"}), ARGO_CD),
        (meta({"argocd.argoproj.io/instance": "payments"}), ARGO_CD),
        (meta(BY_FLUX), FLUX),
        (meta(BY_FLUX, **BY_ARGO_CD), ARGO_CD | FLUX),
    ],
    ids=["Argo CD", "Argo CD by label", "Argo CD by the label of its chart", "Flux", "both"],
)
def test_objects_are_protected_from_pruning_while_in_use(synced: Meta, expected: dict[str, str]) -> None:
    used = patched(synced, in_use=True)
    assert expected.items() <= used.annotations.items()
    assert prune_guard(used, in_use=True) == {}

    assert patched(used, in_use=False) == synced
    assert prune_guard(synced, in_use=False) == {}


def test_objects_without_gitops_labels_get_no_annotation() -> None:
    assert prune_guard(meta(), in_use=True) == {}


def test_options_from_git_are_kept() -> None:
    options = {"argocd.argoproj.io/sync-options": "ServerSideApply=true"}
    used = patched(meta(**BY_ARGO_CD, **options), in_use=True)
    assert options.items() <= used.annotations.items()
    assert used.annotations["argocd.argoproj.io/compare-options"] == "IgnoreExtraneous"
    assert patched(used, in_use=False).annotations == BY_ARGO_CD | options


def test_only_the_own_annotation_is_removed() -> None:
    forged = meta(**{PRUNE_GUARD_ANNOTATION: "lockflight.dev/creator", "lockflight.dev/creator": "jo"})
    assert prune_guard(forged, in_use=False) == {PRUNE_GUARD_ANNOTATION: None}
