"""New values reach a release that is already running."""

import json

from tests.e2e.stack import Stack

ODD_VALUES = "global: {ratio: 1.0, large: 1.0e+10, gone: null, empty: {}, none: [], text: '0640'}"
"""Helm has to store them so that they compare as unchanged."""


def _store(stack: Stack, message: str) -> None:
    data = {"values.yaml": f"message: {message}\n{ODD_VALUES}"}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "settings"}, "stringData": data}
    stack.kubectl("apply", "-f", "-", stdin=json.dumps(secret))


def test_promote_deploys_a_secret_that_was_just_rotated_and_nothing_otherwise(stack: Stack) -> None:
    spec = {"valuesFrom": [{"kind": "Secret", "name": "settings"}]}
    stack.install([{"name": "local", "tier": "Local", "spec": spec}])
    _store(stack, "first-word")
    release = stack.release("1.0.0")
    stack.wait_for_phase(f"{release}-local", "Succeeded")

    def promote() -> tuple[str, str]:
        done = stack.lockflight("promote", release, "--env", "local", "--wait", person="jo")
        assert (done.returncode, "-word" in done.stdout + done.stderr) == (0, False), done.stderr
        page = stack.get("configmap", f"{stack.name}-app", f"{stack.name}-local")["data"]["index.html"]
        return done.stdout.splitlines()[-1], page.split()[0]

    said, word = promote()
    assert (said.startswith("nothing to deploy"), word) == (True, "first-word")

    _store(stack, "second-word")
    assert promote() == (f"promotion {release}-local-2 succeeded", "second-word")
    stack.wait_for_condition("lfenv", "local", "ConfigurationPending", "UpToDate")
