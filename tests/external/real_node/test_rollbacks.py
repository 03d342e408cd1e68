"""After a rollback, real pods give the earlier answer again."""

import json
import shutil
from contextlib import suppress
from pathlib import Path

import pytest
import yaml
from tools.provision.images import Image

from lockflight.devcluster.node.requirements import built, push
from lockflight.devcluster.state import CommandFailedError
from tests.e2e.stack import Stack
from tests.e2e.test_replacing import PRODUCTION
from tests.external.real_node.conftest import ReadmeUser
from tests.external.real_node.ledger import PATIENCE
from tests.waiting import eventually


@pytest.fixture
def stack(user: ReadmeUser, request: pytest.FixtureRequest, tmp_path: Path) -> Stack:
    stack = Stack(user.attach(), request.param, tmp_path)
    stack.install(PRODUCTION)
    return stack


def replace_text(file: Path, old: str, new: str) -> None:
    assert old in file.read_text()
    file.write_text(file.read_text().replace(old, new))


def push_page(stack: Stack, text: str) -> str:
    """Push an image that contains its page, always under the same tag. Returns that name."""
    root = stack.folder / f"image-{text}"
    (root / "www").mkdir(parents=True)
    (root / "www/index.html").write_text(text)
    (root / "bin").mkdir()
    shutil.copy(built() / "busybox", root / "bin/httpd")
    Image(["/bin/httpd"], env={"PATH": "/bin"}).write(root, stack.folder / "layout")
    reference = push(stack.cluster.registry, stack.folder / "layout", f"{stack.name}/page", "main")
    return f"{reference.partition('@')[0]}:main"


def deploy(stack: Stack, release: str, strategy: str) -> None:
    stack.approve_plan(stack.change(f"chg-{release}", release, rollbackPlan={"strategy": strategy}))
    stack.wait_for_phase(stack.promote(release, "production"), "Succeeded", PATIENCE)


def roll_back(stack: Stack) -> None:
    result = stack.lockflight("rollback", stack.name, "--env", "production", "--yes", person="jo")
    assert result.returncode == 0, result.stdout + result.stderr
    (name,) = (
        each["metadata"]["name"] for each in stack.objects("lfpromo") if each["spec"].get("action") == "Rollback"
    )
    stack.wait_for_phase(name, "Succeeded", PATIENCE)


def expect_answer(stack: Stack, answer: str) -> None:
    """Ask from a pod in another namespace, until the pods of the version before have stopped."""
    url = f"http://{stack.name}-app.{stack.name}-production/"
    wget = ("exec", "deploy/shop-app", "--", "wget", "-q", "-O", "-", url)

    def answers() -> bool:
        # A request can still be sent to a pod that has just stopped.
        with suppress(CommandFailedError):
            return stack.kubectl(*wget, namespace="shop-integration").strip() == answer
        return False

    eventually(answers, f"the answer {answer}", PATIENCE)


@pytest.mark.parametrize("stack", ["moved"], indirect=True)
def test_after_a_tag_has_moved(user: ReadmeUser, stack: Stack) -> None:
    def serve_from_image(folder: Path) -> None:
        replace_text(folder / "templates/app.yaml", "-h, /srv", "-h, /www")

    reference, digest = stack.chart("1.0.0", image=push_page(stack, "one"), edit=serve_from_image)
    deploy(stack, stack.release("1.0.0"), "Uninstall")
    expect_answer(stack, "one")

    push_page(stack, "two")
    # The operator remembers a tag's digest for a minute.
    user.kubectl("rollout", "restart", "deploy/lockflight", "-n", "lockflight-system")
    user.kubectl("rollout", "status", "deploy/lockflight", "-n", "lockflight-system", "--timeout=3m")
    same = stack.get("lfrel", "moved-1.0.0")["spec"]
    assert same["components"][0]["chart"] == {"oci": reference, "version": "1.0.0", "digest": digest}
    stack.create("Release", "moved-1.1.0", same | {"version": "1.1.0", "source": {"branch": "main", "tag": "v1.1.0"}})
    deploy(stack, "moved-1.1.0", "HelmRollback")
    assert stack.status("lfrel", "moved-1.1.0")["digest"] == stack.status("lfrel", "moved-1.0.0")["digest"]
    expect_answer(stack, "two")

    roll_back(stack)

    expect_answer(stack, "one")


@pytest.mark.parametrize("stack", ["renamed"], indirect=True)
def test_after_a_chart_has_renamed_a_required_value(user: ReadmeUser, stack: Stack) -> None:
    def release(version: str, name: str, text: str) -> str:
        def require(folder: Path) -> None:
            values = yaml.safe_load((folder / "values.yaml").read_text())
            schema = json.loads((folder / "values.schema.json").read_text())
            del values["message"]
            schema["properties"][name] = schema["properties"].pop("message")
            (folder / "values.yaml").write_text(yaml.safe_dump(values))
            (folder / "values.schema.json").write_text(json.dumps(schema | {"required": [name]}))
            replace_text(folder / "templates/app.yaml", ".Values.message", f".Values.{name}")

        stack.install([each | {"spec": each["spec"] | {"values": {name: text}}} for each in PRODUCTION])
        stack.chart(version, image=user.image, edit=require)
        return stack.release(version)

    deploy(stack, release("1.0.0", "message", "Hello"), "Uninstall")
    deploy(stack, release("2.0.0", "greeting", "Howdy"), "HelmRollback")
    expect_answer(stack, "Howdy from renamed-app 2.0.0")

    roll_back(stack)

    expect_answer(stack, "Hello from renamed-app 1.0.0")
