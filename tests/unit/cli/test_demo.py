"""What the demo prints at its end works in a new shell."""

import subprocess
from pathlib import Path

from lockflight.cli.dev import _how_to_use


def test_the_printed_commands_find_lockflight_without_the_virtual_environment(tmp_path: Path) -> None:
    tmp_path /= "My Projects"
    text = _how_to_use(f"{tmp_path}:/usr/bin", tmp_path / "jo.kubeconfig", ("demo", "demo-prod"))
    export = next(line for line in text.splitlines() if "export PATH=" in line)
    script = f'{export}; command -v lockflight; echo "$PATH $KUBECONFIG"'
    found = subprocess.run(["/bin/sh", "-c", script], env={"PATH": "/usr/bin:/bin"}, capture_output=True, text=True)
    program, settings = found.stdout.splitlines()
    assert Path(program).name == "lockflight"
    assert f":{tmp_path}:/usr/bin:/bin {tmp_path}/jo.kubeconfig" in settings


def test_every_cluster_of_the_demo_can_be_ended(tmp_path: Path) -> None:
    text = _how_to_use("/usr/bin", tmp_path, ("demo", "demo-prod"))
    assert text.endswith("End them: lockflight dev down --name demo; lockflight dev down --name demo-prod")
