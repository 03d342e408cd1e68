"""The Helm engine without a cluster."""

import asyncio
import os
import sys
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path

import pytest
import yaml
from structlog.testing import capture_logs

from lockflight.adapters.helm_engine import EngineError, HelmCommands, HelmEngine
from lockflight.adapters.helm_program import HelmEnvironment
from lockflight.ports.errors import UnreachableError
from tests.unit.adapters.test_hostile_charts import NOTHING, packed
from tests.unit.charts.helm import HELM

ENGINE = HELM.with_name("helm-engine")
DEPLOYER = ("--namespace", "shop", "--kube-as-user", "lockflight:deployer:shop")


@pytest.fixture
async def engine(tmp_path: Path) -> AsyncIterator[HelmEngine]:
    """With access to a cluster that does not answer."""
    config = {
        "current-context": "it",
        "contexts": [{"name": "it", "context": {"cluster": "it", "user": "it"}}],
        "clusters": [{"name": "it", "cluster": {"server": "http://127.0.0.1:9"}}],
        "users": [{"name": "it", "user": {}}],
    }
    (tmp_path / "kubeconfig").write_text(yaml.safe_dump(config))
    made = HelmEngine(str(ENGINE), HelmEnvironment(tmp_path, str(tmp_path / "kubeconfig")).cluster(), tmp_path)
    yield made
    await made.close()


@pytest.mark.parametrize(
    ("args", "error"),
    [
        (("test", "shop-app"), "a command needs --namespace and --kube-as-user"),
        (("test", "shop-app", "--namespace", "shop", "--kube-as-user", ""), "a command needs --namespace and"),
        (("test", "shop-app", "--no-such-flag", *DEPLOYER), "unknown flag: --no-such-flag"),
        (("test", "shop-app", *DEPLOYER), "kubernetes cluster unreachable"),
        (("install", "shop-app", *DEPLOYER), 'unknown command "install"'),
    ],
)
async def test_unsupported_options_are_refused(engine: HelmEngine, args: tuple[str, ...], error: str) -> None:
    done = await engine.run(args, seconds=60)
    assert (done.code, done.out) == (1, b"")
    assert error in done.err


async def test_without_credentials_the_engine_only_renders(tmp_path: Path) -> None:
    engine = HelmEngine(str(ENGINE), HelmEnvironment(tmp_path, "none").isolated(), tmp_path)
    done = await engine.run(["test", "shop-app", *DEPLOYER], seconds=60)
    assert done.err == "Error: this engine has no access to a cluster"
    await engine.close()


async def test_the_reason_of_a_failed_start_is_reported(tmp_path: Path) -> None:
    env = HelmEnvironment(tmp_path, str(tmp_path / "missing")).cluster()
    with pytest.raises(EngineError, match="missing: no such file"):
        await HelmEngine(str(ENGINE), env, tmp_path).run(["test"], seconds=60)


async def test_without_an_engine_the_helm_program_is_used(tmp_path: Path) -> None:
    (tmp_path / "chart.tgz").write_bytes(packed(templates__x_yaml=NOTHING))
    args = ["template", "shop-app", str(tmp_path / "chart.tgz")]
    with capture_logs() as logs:
        commands = HelmCommands(str(HELM), HelmEnvironment(tmp_path, "none"), "no-such-program")
        done = await commands.render(args, folder=tmp_path, seconds=60, max_out=10_000)
    assert b"kind: ConfigMap" in done.out
    assert any("set settings.helmEngine: program" in entry["event"] for entry in logs)


def flaky_engine(folder: Path, failures: int) -> HelmCommands:
    """Its first starts fail. After that, it answers each command with its arguments. The helm program says nothing."""
    script = folder / "engine"
    script.write_text(
        f"""#!/bin/sh
"exec" "{sys.executable}" "-S" "$0" "$@"
import json, sys
with open({str(folder / "starts")!r}, "a") as starts:
    starts.write("x")
    if starts.tell() <= {failures}:
        sys.exit("Error: no memory")
print(json.dumps({{"protocol": 3}}), flush=True)
for request in map(json.loads, sys.stdin):
    print(json.dumps({{"id": request["id"], "output": " ".join(request["args"])}}), flush=True)
"""
    )
    script.chmod(0o755)
    return HelmCommands("true", HelmEnvironment(folder, "none"), str(script))


async def test_a_failed_start_is_repeated(tmp_path: Path) -> None:
    commands = flaky_engine(tmp_path, failures=1)
    assert (await commands.render(["template"], folder=tmp_path, seconds=60, max_out=100)).out == b"template"
    await commands.close()


async def test_an_engine_that_does_not_start_is_an_outage_and_never_replaced(tmp_path: Path) -> None:
    commands = flaky_engine(tmp_path, failures=4)
    upgrade = partial(commands.act, ["upgrade"], seconds=60, before=lambda: None, engine_args=["--no-wait-for=Job/*"])
    with pytest.raises(UnreachableError, match=r"does not start \(no memory\)"):
        await commands.render(["template"], folder=tmp_path, seconds=60, max_out=100)
    with pytest.raises(UnreachableError):
        await upgrade()
    assert (await upgrade()).out == b"upgrade --no-wait-for=Job/*"
    await commands.close()


async def test_an_engine_of_another_version_is_not_used(tmp_path: Path) -> None:
    """It might apply something without asking whether that was approved."""
    older = tmp_path / "helm-engine"
    older.write_text('#!/bin/sh\necho \'{"id": 0, "output": "v4"}\'\ncat\n')
    older.chmod(0o755)
    engine = HelmEngine(str(older), {}, tmp_path)
    with pytest.raises(EngineError, match="another version of Lockflight"):
        await engine.run(["upgrade"], seconds=10)


async def test_an_idle_renderer_ends_and_another_one_starts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("lockflight.adapters.helm_engine.RENDERER_IDLE_SECONDS", 0)
    (tmp_path / "chart.tgz").write_bytes(packed(templates__x_yaml=NOTHING))
    pids, engine = tmp_path / "pids", tmp_path / "engine"
    engine.write_text(f'#!/bin/sh\necho $$ >> "{pids}"\nexec "{ENGINE}"\n')
    engine.chmod(0o755)
    commands = HelmCommands(str(HELM), HelmEnvironment(tmp_path, "none"), str(engine))
    for count in (1, 2):
        args = ["template", "shop-app", str(tmp_path / "chart.tgz"), "--kube-version", "v1.35.0"]
        assert b"kind: ConfigMap" in (await commands.render(args, folder=tmp_path, seconds=60, max_out=10_000)).out
        started = pids.read_text().split()
        assert len(started) == count
        async with asyncio.timeout(60):
            while _exists(int(started[-1])):  # noqa: ASYNC110  no event reports it
                await asyncio.sleep(0.01)
    await commands.close()


def _exists(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    return True
