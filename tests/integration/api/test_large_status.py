"""The status of an environment that is as full as gate Binding permits fits into etcd."""

import pytest

from lockflight.api.common import MAX_TARGETS

from .objects import documented
from .server import MERGE_PATCH, Server

DIGEST, AT = f"sha256:{'a' * 64}", "2027-01-04T09:00:00Z"


@pytest.mark.parametrize(("count", "has_drifted"), [(MAX_TARGETS // 2, True), (MAX_TARGETS, False)])
def test_all_targets_fit(server: Server, count: int, has_drifted: bool) -> None:
    places = [
        {
            "application": f"card-service-{number // 5}",
            "namespace": f"eu-west-{number % 5}/card-service-{number // 5}-prod",
        }
        for number in range(count)
    ]
    deployed = {"digest": DIGEST, "promotionUID": "0f8fad5b-d9cb-469f-a165-70867728950e"}
    target = {
        "release": "card-service-100-1.120.0",
        "version": "1.120.0",
        "planDigest": DIGEST,
        "promotion": "card-service-100-1.120.0-production",
        "state": "Succeeded",
        "deployedAt": AT,
        "verifiedAt": AT,
        "revisions": [{"helmRelease": "card-service-100-app", "revision": 120}],
    }
    health = {"state": "Healthy", "since": AT, "readyReplicas": 3, "replicas": 3, "restarts": 0}
    scaled = {
        "kind": "Deployment",
        "name": "app",
        "fields": [{"path": "/spec/replicas", "what": "is 5, promoted was 3"}],
    }
    drift = {"state": "Drifted", "digest": DIGEST, "since": AT, "count": 1, "objects": [scaled]}
    access = {"subject": "Group developers", "level": "View", "via": "RoleBinding lockflight-access-view"}
    status = {
        "targets": [place | deployed | target for place in places],
        "health": [place | deployed | health for place in places],
        "drift": [place | drift for place in places if has_drifted],
        "access": [{"namespace": place["namespace"]} | access for place in places],
    }
    stored = server.patch_status(server.create(documented("Environment")[0]), {"status": status}, MERGE_PATCH)
    assert len(stored["status"]["targets"]) == len(stored["status"]["health"]) == count
