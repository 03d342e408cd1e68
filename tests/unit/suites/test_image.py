"""The containers of `make test-image` are those of the Deployments."""

from pathlib import Path

import pytest
import yaml

from tests.on_demand.image.containers import ACCOUNT_FOLDER, container_of
from tests.on_demand.image.engines import Docker
from tests.on_demand.image.enter import inside

DEPLOYMENT = """
metadata: {name: agent}
spec:
  template:
    spec:
      securityContext: {runAsUser: 7, runAsGroup: 8}
      containers:
      - command: [python, -m, agent]
        securityContext: {readOnlyRootFilesystem: true}
        env:
        - {name: URL, valueFrom: {secretKeyRef: {name: hub, key: url}}}
        - {name: TEXT, value: "$(URL) $$(URL) $(OTHER)"}
        volumeMounts:
        - {name: hub, mountPath: /etc/hub}
        - {name: cache, mountPath: /cache}
      volumes:
      - {name: hub, secret: {secretName: hub, items: [{key: token, path: file}]}}
      - {name: cache, emptyDir: {sizeLimit: 1Mi}}
"""


def test_docker_gets_what_the_deployment_has_and_nothing_else(tmp_path: Path) -> None:
    secrets = {"hub": {"url": b"https://hub", "token": b"secret"}}
    container = container_of(yaml.safe_load(DEPLOYMENT), secrets.__getitem__, {"token": b"own"}, tmp_path)
    assert Docker("image:1").command_line(container, "one") == [
        *("docker", "run", "--rm", "--name=one", "--user=7:8", "--network=host", "--pull=never"),
        *("--cap-drop=ALL", "--security-opt=no-new-privileges", "--read-only"),
        *("--env=URL=https://hub", "--env=TEXT=https://hub $(URL) $(OTHER)"),
        "--tmpfs=/cache:rw,size=1048576,mode=1777",
        f"--volume={tmp_path}/hub:/etc/hub:ro",
        f"--volume={tmp_path}/.account:{ACCOUNT_FOLDER}:ro",
        *("--entrypoint=python", "image:1", "-m", "agent"),
    ]
    assert {file.name: file.read_text() for file in (tmp_path / "hub").iterdir()} == {"file": "secret"}


@pytest.mark.parametrize("target", ["/run", "../run"])
def test_a_mount_below_a_link_stays_in_the_image(target, tmp_path):
    (tmp_path / "var").mkdir()
    (tmp_path / "var/run").symlink_to(target)
    assert inside(tmp_path, "/var/run/secrets") == tmp_path / "run/secrets"
