"""``tests/s3.py`` treats a locked object as the real server does."""

from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from minio import Minio
from minio.error import S3Error

from lockflight.adapters.archive_s3 import S3Archive
from tests.external.drill.conftest import OWNER, REGION, Store
from tests.s3 import Bucket, served

NAME = "records/payments/payments-0000000001.jsonl"


@pytest.mark.parametrize("is_real", [True, False])
async def test_a_lock_protects_a_version_but_not_its_name(store: Store, tmp_path: Path, is_real: bool) -> None:
    secret, until = store.secrets[OWNER], datetime.now(UTC) + timedelta(days=1)
    (tmp_path / "accessKey").write_text(OWNER)
    (tmp_path / "secretKey").write_text(secret)
    store.client().make_bucket("trail", object_lock=True)
    with served(Bucket("trail", OWNER, secret)) as stand_in:
        url = store.url if is_real else stand_in.url
        client = Minio(url.removeprefix("http://"), OWNER, secret, secure=False, region=REGION)
        archive = S3Archive(url, REGION, "trail", "", tmp_path, "Compliance")
        await archive.put(NAME, b"one", until)

        version = client.stat_object("trail", NAME).version_id if is_real else "1"
        with pytest.raises(S3Error):
            client.remove_object("trail", NAME, version_id=version)
        assert await archive.get(NAME) == b"one"

        for name in (NAME, NAME, "never-there"):
            client.remove_object("trail", name)
        assert (await archive.get(NAME), await archive.names("records/")) == (None, [])
        await archive.put(NAME, b"two", until)
        assert await archive.get(NAME) == b"two"
