"""Two ways to start a container on the network of this machine: with Docker, or in a mount namespace."""

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict
from pathlib import Path
from typing import Any

from tests.on_demand.image.containers import Container


class Docker:
    """Runs an image that the engine has."""

    def __init__(self, image: str) -> None:
        self._image = image

    @contextmanager
    def command(self, container: Container) -> Iterator[list[str]]:
        """The command that runs the container. Afterwards, nothing of it is left."""
        name = f"{container.name}-{os.getpid()}"
        try:
            yield self.command_line(container, name)
        finally:
            subprocess.run(["docker", "rm", "--force", name], capture_output=True, check=False)

    def command_line(self, container: Container, name: str) -> list[str]:
        """The call of docker."""
        options = [f"--name={name}", f"--user={container.user}", "--network=host", "--pull=never"]
        options += ["--cap-drop=ALL", "--security-opt=no-new-privileges"]
        options += ["--read-only"] if container.read_only_root else []
        options += [f"--env={variable}={value}" for variable, value in container.env.items()]
        for mount in container.mounts:
            if mount.source:
                options.append(f"--volume={mount.source}:{mount.path}:ro")
            else:
                options.append(f"--tmpfs={mount.path}:{'ro' if mount.read_only else 'rw'},size={mount.size},mode=1777")
        program, *arguments = container.command
        return ["docker", "run", "--rm", *options, f"--entrypoint={program}", self._image, *arguments]


class Unshare:
    """Runs an image in an OCI layout with one layer. Needs Linux and root."""

    def __init__(self, layout: Path, folder: Path) -> None:
        """The image is unpacked below ``folder``."""

        def blob(descriptor: dict[str, Any]) -> Path:
            return layout / "blobs" / descriptor["digest"].replace(":", "/")

        manifest = json.loads(blob(json.loads((layout / "index.json").read_text())["manifests"][0]).read_text())
        variables = json.loads(blob(manifest["config"]).read_text())["config"]["Env"]
        self._env = dict(variable.split("=", 1) for variable in variables)
        self._files = folder / "image"
        (layer,) = manifest["layers"]
        self._files.mkdir()
        subprocess.run(["tar", "--extract", "--file", blob(layer), "--directory", self._files], check=True)

    @contextmanager
    def command(self, container: Container) -> Iterator[list[str]]:
        """The command that runs the container. Its mounts end with it."""
        # Each has a root of its own, so that none finds the mount points of another.
        root = self._files.with_name(f"root-of-{container.name}")
        subprocess.run(["cp", "--archive", "--link", self._files, root], check=True)
        plan = asdict(container) | {"env": {**self._env, **container.env}, "root": root}
        enter = str(Path(__file__).with_name("enter.py"))
        yield [
            "unshare",
            "--mount",
            "--propagation=private",
            sys.executable,
            "-I",
            enter,
            json.dumps(plan, default=str),
        ]
