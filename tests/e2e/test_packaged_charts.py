"""``make test-charts``, with charts of our own."""

import shutil
import subprocess
from pathlib import Path

import pytest

from lockflight.devcluster.state import default_tools
from tests.on_demand.packaged.__main__ import main
from tests.waiting import MAX_WAIT

# A simulated pod cannot answer it, so it would refuse the ConfigMap of the chart.
SERVED_BY_PODS = """
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: passwords}
webhooks:
- name: passwords.tests.example
  admissionReviewVersions: [v1]
  sideEffects: None
  clientConfig: {service: {name: passwords, namespace: {{ .Release.Namespace }}}}
  rules: [{apiGroups: [""], apiVersions: [v1], operations: ["*"], resources: [configmaps]}]
"""


@pytest.mark.embedded
@pytest.mark.cluster(own=True)
def test_a_chart_goes_to_production_and_back_after_another_has_failed(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    chart = shutil.copytree(Path(__file__).parents[1] / "data/charts" / "passwords", tmp_path / "passwords")
    (chart / "templates" / "webhook.yaml").write_text(SERVED_BY_PODS)
    subprocess.run([default_tools() / "helm", "package", chart, "-d", tmp_path], check=True, capture_output=True)
    (tmp_path / "passwords.values.yaml").write_text("migrate: true")
    (tmp_path / "passwords.environments.yaml").write_text("production: {namespace: vault, values: {migrate: false}}")
    (tmp_path / "broken-1.0.0.tgz").write_text("<html>Not found</html>")

    assert main([str(tmp_path), "--patience", str(int(MAX_WAIT))]) == 1

    broken, passwords, total = capsys.readouterr().out.splitlines()
    assert broken.startswith("FAILED broken-1.0.0 ")
    assert "read: not a packaged chart" in broken
    assert passwords.startswith("ok     passwords-1.0.0 "), passwords
    assert " s  0 hooks, 1 Secret; production, " in passwords
    assert "1 of 1 secret values kept; preview of 1.0.0: " in passwords
    assert passwords.endswith("; with passwords.values.yaml; with passwords.environments.yaml")
    assert total.startswith("1 of 2 charts passed")


def test_a_folder_without_charts_is_an_error(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit, match="2"):
        main([str(tmp_path)])
    assert "has no .tgz file" in capsys.readouterr().err
