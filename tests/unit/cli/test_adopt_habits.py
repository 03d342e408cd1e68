"""What pipelines have done with Helm: the drafted values render what runs, or the refusal names the cause."""

import tarfile
from pathlib import Path
from typing import Any

import pytest

from lockflight.builders.adoption.comparison import Comparison, drafted_values
from lockflight.builders.adoption.helm_record import HelmRecord
from lockflight.builders.adoption.withheld import Secrecy
from lockflight.builders.local_chart import LocalChart
from lockflight.operations.common.errors import CliError
from tests.unit.charts.helm import HELM

TEMPLATE = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: web}\ndata:\n  file: {{ %s | quote }}\n"
DEFAULTS = "config: {timeout: 5, proxy: null}\nlog: json\ntracing: {enabled: true}\nunused: new"


def draft(folder: Path, expression: str, running: str, given: dict[str, Any], **more: Any) -> Any:
    """For a chart that prints the expression, where Helm has recorded the text ``running``."""
    templates = {"templates/web.yaml": TEMPLATE % expression}
    files = {"Chart.yaml": "apiVersion: v2\nname: web\nversion: 1.0.0", "values.yaml": DEFAULTS, **templates}
    with tarfile.open(folder / "web.tgz", "w:gz") as archive:
        for name, text in files.items():
            (folder / "file").write_text(text)
            archive.add(folder / "file", f"web/{name}")
    objects = [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "web"}, "data": {"file": running}}]
    secret, chart = {"metadata": {"labels": {"version": "5"}}}, {"name": "web", "version": "1.0.0"}
    record = HelmRecord(secret, "web", chart, given, objects, **{"hooks": [], "templates": templates, **more})
    return drafted_values(record, Secrecy(), Comparison(LocalChart(str(HELM), str(folder / "web.tgz")), record, "live"))


def test_only_the_numbers_that_came_from_set_are_quoted(tmp_path: Path) -> None:
    given = {"tag": 20261230, "sizes": [10485760], "fromFile": 2000000}
    expression = "cat .Values.tag (first .Values.sizes) .Values.fromFile"

    values, (note,) = draft(tmp_path, expression, "20261230 10485760 2e+06", given)

    assert values == {"tag": "20261230", "sizes": ["10485760"], "fromFile": 2000000}
    assert note.endswith("as with --set: tag, sizes.0")


def test_the_values_get_the_reused_defaults_that_matter(tmp_path: Path) -> None:
    earlier = {"config": {"timeout": 3}, "log": "text", "unused": "old", "subchart": {"a": 1}}
    expression = "cat .Values.log .Values.config.timeout (empty .Values.tracing)"

    values, (note,) = draft(tmp_path, expression, "text 9 true", {"config": {"timeout": 9}}, defaults=earlier)

    assert values == {"config": {"timeout": 9}, "log": "text", "tracing": None}
    assert "--reuse-values" in note


@pytest.mark.parametrize(
    ("given", "running", "drafted"),
    [({}, "proxy: null\ntimeout: 5", {"proxy": None}), ({"proxy": None}, "timeout: 5", {})],
)
def test_nulls_are_rendered_as_by_helm_3(tmp_path: Path, given, running, drafted) -> None:
    assert draft(tmp_path, "toYaml .Values.config", running, {"config": given})[0] == {"config": drafted}


def test_a_rollback_has_the_number_of_the_revision_that_it_copied(tmp_path: Path) -> None:
    assert draft(tmp_path, ".Release.Revision", "3", {}, description="Rollback to 3") == ({}, [])
    with pytest.raises(CliError, match=r"renders '1', but '3' runs.*\.Release\.Revision"):
        draft(tmp_path, ".Release.Revision", "3", {})


HOOK = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "bye", "annotations": {"helm.sh/hook": "pre-delete"}}}


@pytest.mark.parametrize(
    ("expression", "more", "words"),
    [
        (".Values.log", {"templates": {}}, r"'json', but 'other' runs\): it differs .* in templates/web.yaml"),
        (".Values.log", {}, "the deployed ones, so a post-renderer"),
        (".Capabilities.HelmVersion.Version", {}, "prints the version of Helm"),
        ('len (lookup "v1" "Pod" "" "")', {}, "reads the cluster with lookup"),
        ('printf "%d" .Values.config.timeout', {}, "needs a whole number"),
        ('"other"', {"hooks": [HOOK]}, "the chart does not render Pod bye"),
    ],
)
def test_a_refusal_names_the_cause(tmp_path: Path, expression, more, words) -> None:
    with pytest.raises(CliError, match=words):
        draft(tmp_path, expression, "other", {}, **more)


@pytest.mark.parametrize(
    ("expression", "running", "words"),
    [
        ("upper .Values.password", "HUNTER2", "name it with --public"),
        ("cat .Values.log .Values.password", "text hunter2", r"differs in data.file\)"),
        (".Values.log", "postgres://app:hunter2x@db", r"differs in data.file\)"),
    ],
)
def test_a_refusal_shows_no_secret(tmp_path: Path, expression, running, words) -> None:
    with pytest.raises(CliError, match=words) as refusal:
        draft(tmp_path, expression, running, {"password": "hunter2"})
    assert "hunter2" not in refusal.value.message.lower()
