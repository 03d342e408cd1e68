"""Waits until the API server serves the kinds that were just installed."""

from collections.abc import Mapping
from time import monotonic, sleep
from typing import Any

from lockflight.devcluster.access import Api
from lockflight.devcluster.state import NotReadyError

_CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"


def wait_until_established(api: Api, seconds: float = 120) -> None:
    """Wait for all CRDs. Raises `DevClusterError`.

    `kubectl wait` cannot do this: it fails if it meets a CRD that has no conditions yet.
    """
    deadline = monotonic() + seconds
    while waiting := [crd["metadata"]["name"] for crd in api.get(_CRDS)["items"] if not _is_established(crd)]:
        if monotonic() > deadline:
            what, advice = ", ".join(waiting), f"see its conditions with: kubectl describe crd {waiting[0]}"
            raise NotReadyError(what, seconds, advice)
        sleep(0.2)


def _is_established(crd: Mapping[str, Any]) -> bool:
    conditions = crd.get("status", {}).get("conditions") or ()
    return any((each["type"], each["status"]) == ("Established", "True") for each in conditions)
