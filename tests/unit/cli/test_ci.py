"""A CI job gets its token, or learns why not; the command keeps its login; CI's variables are understood."""

import json
import sys
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import jwt
import pytest
import yaml
from click.testing import Result

from lockflight.adapters.kube_logins import RenewedLogin, run_plugin
from lockflight.cli.client import Server
from lockflight.operations.common.errors import UNREACHABLE, CliError
from lockflight.ports.errors import PortError
from lockflight.readers.ci_run import CiRun, read_ci_run
from tests.background import Background
from tests.ci_services import SECRET, CiServices
from tests.documents import ROOT
from tests.unit.cli import fakes

SERVER = ("--server", "https://hub.example:6443")


@pytest.fixture
def services(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[CiServices]:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KUBECONFIG", "job/config")
    with Background() as background:
        services = CiServices()
        background.open(services.serving())
        yield services


def run(variables: dict[str, str], *arguments: str) -> Result:
    clock = fakes.Clock()
    clock.time = datetime.now(UTC)
    with pytest.MonkeyPatch.context() as patch:
        for name, value in variables.items():
            patch.setenv(name, value)
        result = fakes.run(fakes.FakeApi(), "ci", *arguments, clock=clock)
    assert SECRET not in result.output
    assert "eyJ" not in result.stderr
    return result


@pytest.mark.parametrize(
    ("system", "audience"), [("github", "a&b c"), ("gitlab", "lockflight"), ("azure", "api://AzureADTokenExchange")]
)
def test_the_plugin_prints_the_token_with_its_expiry(services: CiServices, system: str, audience: str) -> None:
    status = json.loads(run(services.variables(system), "token", "--audience", "a&b c").stdout)["status"]
    claims = jwt.decode(status["token"], options={"verify_signature": False})
    assert (claims["iss"], claims["aud"]) == (services.issuer(system), audience)
    assert datetime.fromisoformat(status["expirationTimestamp"]).timestamp() == claims["exp"]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_file_comes_first_however_it_was_saved(services: CiServices, encoding: str) -> None:
    token = services.token("jenkins")
    Path("token").write_text(f"{token}\r\n", encoding)
    assert token in run(services.variables("gitlab"), "token", "--token-file", "token").stdout


@pytest.mark.parametrize(
    ("variables", "words"),
    [
        ({"GITHUB_ACTIONS": "true"}, "id-token: write"),
        ({"GITLAB_CI": "true"}, "id_tokens"),
        ({"TF_BUILD": "True", "SYSTEM_OIDCREQUESTURI": "http://127.0.0.1:1"}, "$(System.AccessToken)"),
        ({}, "--token-file"),
        ({"LOCKFLIGHT_ID_TOKEN": SECRET}, "no OIDC token with an expiry"),
    ],
)
def test_a_job_without_a_token_learns_how_to_get_one(
    services: CiServices, variables: dict[str, str], words: str
) -> None:
    result = run(variables, "login", *SERVER)
    assert (result.exit_code, words in result.stderr, Path("job").exists()) == (1, True, False)


def test_an_expired_token_says_why_there_is_no_other(services: CiServices) -> None:
    services.lasts = -1
    Path("token").write_text(services.token("jenkins"))
    assert "a variable cannot be renewed" in run(services.variables("gitlab"), "token").stderr
    assert "nothing has replaced the file" in run({}, "token", "--token-file=token").stderr
    assert "correct the clock" in run(services.variables("github"), "token").stderr


@pytest.mark.parametrize(
    ("failures", "code", "words"),
    [
        ([(503, ""), (429, "")], 0, ""),
        ([(502, "")] * 3, UNREACHABLE, "returned status 502"),
        ([(200, f"<html>{SECRET}")] * 3, UNREACHABLE, "a web page"),
        ([(200, json.dumps({"value": "x" * 2**20}))] * 3, UNREACHABLE, "no JSON"),
        ([(200, "{}")] * 3, UNREACHABLE, "contains no token"),
        ([(403, SECRET)], 1, "status 403: check the job's permissions"),
        ([(302, "")], 1, "HTTP 302"),
    ],
    ids=range(7),
)
def test_a_token_service_that_fails(
    services: CiServices, failures: list[tuple[int, str]], code: int, words: str
) -> None:
    services.failures = list(failures)
    result = run(services.variables("github"), "token")
    assert (result.exit_code, words in result.stderr) == (code, True)


def test_the_kubeconfig_has_no_secret_and_replaces_only_its_own_kind(services: CiServices) -> None:
    for stack in ("ledger", "payments"):
        assert "logged in as alice" in run(services.variables("github"), "login", *SERVER, "-n", stack).stdout
    written = Path("job/config").read_text()
    assert (SECRET in written, "eyJ" in written) == (False, False)
    assert json.loads(written)["contexts"][0]["context"]["namespace"] == "payments"
    Path("job/config").write_text("current-context: production\n")
    assert "is not from an earlier login" in run(services.variables("github"), "login", *SERVER).stderr
    assert Path("job/config").read_text() == "current-context: production\n"


@pytest.mark.parametrize("server", ["http://hub.example", "hub.example", f"https://ci:{SECRET}@hub.example"])
def test_a_token_goes_only_to_a_server_with_tls(services: CiServices, server: str) -> None:
    assert run(services.variables("github"), "login", "--server", server).exit_code == 2


def _plugin(answer: Path) -> dict[str, object]:
    """Prints the file, and fails without it."""
    return {"command": sys.executable, "args": ["-S", "-c", f"print(open({str(answer)!r}).read())"]}


async def test_a_login_is_renewed_after_half_of_its_life_and_outlasts_a_failure(tmp_path: Path) -> None:
    start, answer = datetime(2030, 1, 1, tzinfo=UTC), tmp_path / "answer"
    now = [start]

    def token_after(minutes: int) -> str:
        now[0] = start + timedelta(minutes=minutes)
        login.renew_if_due()
        return login.login.user["token"]

    answer.write_text(json.dumps({"status": {"token": "first", "expirationTimestamp": "2030-01-01T00:04:00Z"}}))
    login = RenewedLogin(lambda: run_plugin(_plugin(answer), {}), lambda: now[0], is_session=False)
    answer.write_text(json.dumps({"status": {"token": "second", "expirationTimestamp": "2030-01-01T00:06:00Z"}}))
    assert (token_after(1), token_after(2)) == ("first", "second")
    answer.unlink()
    assert token_after(5) == "second"
    with pytest.raises(PortError, match="ended with exit code 1"):
        token_after(6)


def test_a_plugin_that_fails_ends_the_command_before_any_request(tmp_path: Path) -> None:
    kubeconfig = {
        "current-context": "a",
        "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
        "clusters": [{"name": "a", "cluster": {"server": "https://hub.example"}}],
        "users": [{"name": "a", "user": {"exec": _plugin(tmp_path / "missing")}}],
    }
    (tmp_path / "config").write_text(json.dumps(kubeconfig))
    with pytest.raises(CliError, match="login plugin"):
        Server(str(tmp_path / "config"), None, None)


GITHUB = "GITHUB_ACTIONS=true GITHUB_SHA=c GITHUB_SERVER_URL=https://h GITHUB_REPOSITORY=bank/pay GITHUB_RUN_ID=7"
AZURE = "TF_BUILD=True BUILD_SOURCEVERSION=c SYSTEM_COLLECTIONURI=https://h/bank/ SYSTEM_TEAMPROJECT=ë BUILD_BUILDID=7"
JENKINS = "JENKINS_URL=https://h/ GIT_COMMIT=c BUILD_URL=https://h/job/pay/7/"


@pytest.mark.parametrize(
    ("variables", "branch", "tag", "path"),
    [
        (f"{GITHUB} GITHUB_REF=refs/heads/release/1", "release/1", None, "bank/pay/actions/runs/7"),
        (f"{GITHUB} GITHUB_REF=refs/tags/v1", None, "v1", "bank/pay/actions/runs/7"),
        (f"{GITHUB} GITHUB_REF=refs/pull/1/merge GITHUB_HEAD_REF=main GITHUB_RUN_ID=", None, None, None),
        (f"{AZURE} BUILD_SOURCEBRANCH=refs/heads/a/main", "a/main", None, "bank/%C3%AB/_build/results?buildId=7"),
        ("GITLAB_CI=true CI_COMMIT_SHA=c CI_COMMIT_REF_NAME=main CI_COMMIT_TAG=", None, None, None),
        (f"{JENKINS} BRANCH_NAME=main", "main", None, "job/pay/7/"),
        (f"{JENKINS} BRANCH_NAME=v1 TAG_NAME=v1", None, "v1", "job/pay/7/"),
        (f"{JENKINS} BRANCH_NAME=PR-1 CHANGE_ID=1", None, None, "job/pay/7/"),
    ],
)
def test_the_variables_of_each_system(variables: str, branch: str | None, tag: str | None, path: str | None) -> None:
    found = read_ci_run(dict(each.split("=") for each in variables.split()))
    assert found == CiRun("c", branch, tag, path and f"https://h/{path}")


def test_no_input_of_the_action_or_the_component_becomes_part_of_a_script() -> None:
    action = yaml.safe_load((ROOT / "action.yml").read_text())
    (job,) = list(yaml.safe_load_all((ROOT / "templates/lockflight.yml").read_text()))[1].values()
    (step,) = action["runs"]["steps"]
    assert "${{" not in step["run"]
    assert "$[[" not in "".join(job["script"])
    assert sorted(step["env"].values()) == sorted(f"${{{{ inputs.{name} }}}}" for name in action["inputs"])
    assert all(name in (ROOT / "tools/ci-job.sh").read_text() for name in step["env"])
