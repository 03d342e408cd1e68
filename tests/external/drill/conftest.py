"""A real MinIO on loopback, from PATH or MINIO."""

import base64
import json
import os
import secrets
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest
from botocore.session import Session
from minio import Minio, MinioAdmin
from minio.credentials import StaticProvider

from lockflight.devcluster.state import free_port
from tests.waiting import eventually

REGION = "eu-central-1"
OWNER = "owner"
KMS_KEY = "company-key"


class Store:
    """Its users have their names as access keys."""

    def __init__(self) -> None:
        self.address = f"127.0.0.1:{free_port()}"
        self.url = f"http://{self.address}"
        self.secrets = {OWNER: secrets.token_hex(16)}

    def client(self, user: str = OWNER) -> Minio:
        return Minio(self.address, user, self.secrets[user], secure=False, region=REGION)

    def aws_client(self, user: str = OWNER) -> Any:
        """What ``aws s3api`` uses."""
        keys = {"aws_access_key_id": user, "aws_secret_access_key": self.secrets[user]}
        return Session().create_client("s3", REGION, endpoint_url=self.url, **keys)

    def set_lifecycle(self, bucket: str, rules: dict[str, Any]) -> None:
        self.aws_client().put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration=rules)

    def add_user(self, user: str, policy: str) -> None:
        login = StaticProvider(OWNER, self.secrets[OWNER])
        admin = MinioAdmin(endpoint=self.address, credentials=login, region=REGION, secure=False)
        self.secrets[user] = secrets.token_hex(16)
        admin.user_add(user, self.secrets[user])
        admin.policy_add(user, policy=json.loads(policy))
        admin.policy_set(user, user=user)

    def is_ready(self) -> bool:
        with suppress(OSError), urlopen(f"http://{self.address}/minio/health/cluster", timeout=5):
            return True
        return False


@pytest.fixture
def store(tmp_path: Path) -> Iterator[Store]:
    program = os.environ.get("MINIO") or shutil.which("minio")
    assert program, "MinIO is missing: put it on PATH, or name it in MINIO"
    store = Store()
    environment = {
        "HOME": str(tmp_path),
        "MINIO_ROOT_USER": OWNER,
        "MINIO_ROOT_PASSWORD": store.secrets[OWNER],
        "MINIO_SITE_REGION": REGION,
        "MINIO_KMS_SECRET_KEY": f"{KMS_KEY}:{base64.b64encode(secrets.token_bytes(32)).decode()}",
        "MINIO_BROWSER": "off",
        "MINIO_UPDATE": "off",
    }
    # With --quiet, it does not look for a newer version.
    command = [program, "server", "--quiet", "--address", store.address, str(tmp_path / "minio")]
    with subprocess.Popen(command, env=environment) as process:
        try:
            eventually(store.is_ready, "MinIO")
            yield store
        finally:
            process.kill()
