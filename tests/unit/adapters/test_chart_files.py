"""Chart archives on disk."""

import gzip
import io
import tarfile
from pathlib import Path

import pytest

from lockflight.adapters.charts import load, store
from lockflight.policy.common.digests import content_digest
from lockflight.ports.charts import ChartError
from tests.fakes.charts import describe


def archive(**files: str) -> bytes:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w:gz") as tar:
        for name, text in files.items():
            member = tarfile.TarInfo(name)
            member.size = len(text)
            tar.addfile(member, io.BytesIO(text.encode()))
    return packed.getvalue()


CHART = archive(
    **{"sample/Chart.yaml": "name: sample\nversion: 1.0.0\n", "sample/charts/sub/Chart.yaml": "name: sub\n"}
)


def test_name_and_version_are_read_from_the_chart() -> None:
    note = describe(CHART, "chart x")
    assert (note.name, note.version, note.archive) == ("sample", "1.0.0", content_digest(CHART))


@pytest.mark.parametrize(
    "data",
    [b"", b"not an archive", CHART[:40], archive(**{"sample/values.yaml": "a: 1"}), gzip.compress(b"no tar")],
    ids=["empty", "text", "cut off", "no Chart.yaml", "no tar"],
)
def test_a_file_that_is_no_chart_is_a_final_error(data: bytes) -> None:
    with pytest.raises(ChartError, match="chart x is not a chart archive") as refused:
        describe(data, "chart x")
    assert (refused.value.reason, refused.value.final) == ("ChartUnreadable", True)


def test_a_stored_chart_can_be_loaded(tmp_path: Path) -> None:
    path = tmp_path / "charts" / "abc.tgz"
    store(path, CHART, describe(CHART, "chart x"))
    assert load(path) == (CHART, describe(CHART, "chart x"))
    assert sorted(p.name for p in path.parent.iterdir()) == ["abc.json", "abc.tgz"]


def test_a_modified_chart_is_detected(tmp_path: Path) -> None:
    path = tmp_path / "abc.tgz"
    store(path, CHART, describe(CHART, "chart x"))
    path.write_bytes(CHART + b" ")
    with pytest.raises(ChartError, match="changed on disk") as refused:
        load(path)
    assert (refused.value.reason, refused.value.final) == ("DigestMismatch", False)


def test_a_missing_file_is_a_temporary_error(tmp_path: Path) -> None:
    with pytest.raises(ChartError, match="cannot be read") as refused:
        load(tmp_path / "abc.tgz")
    assert not refused.value.final


def test_files_that_only_look_like_schemas_and_subcharts_are_left_alone() -> None:
    files = {
        "sample/Chart.yaml": "---\nname: sample\nversion: v1.4\n---\n",
        "sample/files/values.schema.json": '{"$ref": "https://schemas.example/a"}',
        "sample/templates/app-values.schema.json": "{{ not JSON }}",
        "sample/files/plugin.tgz": "no archive",
        "sample/charts/_old/values.schema.json": "not JSON",
    }
    assert describe(archive(**files), "chart x").version == "v1.4"


@pytest.mark.parametrize(
    "name", ["sample/./values.schema.json", "sample/a/../values.schema.json/.", "sample\\charts\\a/values.schema.json"]
)
def test_a_schema_is_found_under_every_name_that_helm_reads(name: str) -> None:
    files = {"sample/Chart.yaml": "name: sample\nversion: 1.0.0\n", name: '{"$ref": "https://schemas.example/a"}'}
    with pytest.raises(ChartError, match=r"refers to https://schemas\.example/a"):
        describe(archive(**files), "chart x")
