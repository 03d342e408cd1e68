"""`release create`: one release for each version, also if the command is repeated."""

from pathlib import Path
from typing import Any

import pytest
import yaml

from lockflight.api.release import Release
from lockflight.builders.release_spec import differences
from lockflight.cli.changes.emergency import deploy
from lockflight.cli.targets.adoption.adopt import adopt
from lockflight.policy.common.digests import release_digest
from tests.unit.cli.fakes import DIGEST, NOW, OTHER, STACK, Clock, FakeApi, data, promotion, release, run

CREATE = ("release", "create", "--application", "payments", "--version", "2.4.0")
CHART = ("--chart", "oci://registry.example/charts/payments:2.4.0", "--digest", DIGEST)


def _spec(api: FakeApi, name: str = "payments-2.4.0") -> dict[str, Any]:
    spec: dict[str, Any] = api.objects["Release", STACK, name]["spec"]
    return spec


def test_one_command_creates_a_release() -> None:
    api = FakeApi()
    result = run(api, *CREATE, *CHART, "--evidence", "unit-tests=Passed:https://ci.example/7", "--branch", "main")
    assert (result.exit_code, result.stdout) == (0, "releases.lockflight.dev/payments-2.4.0 created\n")
    assert _spec(api) == {
        "application": "payments",
        "version": "2.4.0",
        "source": {"branch": "main", "authors": []},
        "chart": {"oci": "oci://registry.example/charts/payments", "version": "2.4.0", "digest": DIGEST},
        "evidence": [{"type": "unit-tests", "result": "Passed", "url": "https://ci.example/7"}],
        "includes": [],
        "scope": [],
        "requires": [],
    }


def test_repeating_the_command_is_unchanged() -> None:
    api = FakeApi()
    run(api, *CREATE, *CHART)
    again = run(api, *CREATE, *CHART)
    assert (again.exit_code, again.stdout) == (0, "releases.lockflight.dev/payments-2.4.0 unchanged\n")
    assert len(api.writes) == 1


def test_a_hold_does_not_count_as_other_content() -> None:
    api = FakeApi()
    run(api, *CREATE, *CHART)
    run(api, "hold", "payments-2.4.0", "--reason", "found in triage")
    assert "unchanged" in run(api, *CREATE, *CHART).stdout


def test_other_content_under_the_same_version_is_refused_with_the_fields() -> None:
    api = FakeApi()
    run(api, *CREATE, *CHART, "--evidence", "unit-tests=Passed")
    result = run(
        api,
        *CREATE,
        "--chart",
        "oci://registry.example/charts/payments",
        "--digest",
        OTHER,
        "--evidence",
        "unit-tests=Failed",
    )
    assert result.exit_code == 1
    assert "chart.digest (existing sha256:aaa" in result.stderr
    assert "evidence[unit-tests].result (existing Passed, new Failed)" in result.stderr
    assert len(result.stderr.splitlines()) == 1
    assert len(api.writes) == 1


def test_the_same_version_under_another_name_is_found() -> None:
    api = FakeApi()
    run(api, *CREATE, *CHART, "--name", "by-hand")
    assert run(api, *CREATE, *CHART).stdout == "releases.lockflight.dev/by-hand unchanged\n"


def test_an_identical_release_created_concurrently_is_accepted() -> None:
    api = FakeApi()

    def quicker() -> None:
        api.before_create = lambda: None
        run(api, *CREATE, *CHART)

    api.before_create = quicker
    assert run(api, *CREATE, *CHART).stdout.endswith("unchanged\n")


def test_build_metadata_makes_a_valid_name() -> None:
    api = FakeApi()
    run(api, "release", "create", "--application", "payments", "--version", "2.4.0+cfg.1", *CHART)
    assert _spec(api, "payments-2.4.0-cfg.1")["version"] == "2.4.0+cfg.1"


def test_values_files_are_merged_like_helm_does(tmp_path: Path) -> None:
    first, second = tmp_path / "a.yaml", tmp_path / "b.yaml"
    first.write_text("image: {tag: '1', name: x}\nports: [1, 2]\n")
    second.write_text("image: {tag: '2'}\nports: [3]\n")
    api = FakeApi()
    run(api, *CREATE, *CHART, "--values", str(first), "--values", str(second), "--env-values", f"production={second}")
    spec = _spec(api)
    assert spec["components"][0]["name"] == "app"
    assert spec["components"][0]["values"] == {"image": {"tag": "2", "name": "x"}, "ports": [3]}
    assert spec["environments"] == {"production": {"values": {"image": {"tag": "2"}, "ports": [3]}}}


def test_components_keep_their_order_and_their_own_versions(tmp_path: Path) -> None:
    values = tmp_path / "api.yaml"
    values.write_text("replicas: 2")
    api = FakeApi()
    result = run(
        api,
        *CREATE,
        *("--component", "schema=oci://registry.example/charts/schema:1.1.0"),
        *("--component", f"api=oci://registry.example/charts/api@{DIGEST}"),
        *("--values", f"api={values}", "--env-values", f"production/api={values}"),
    )
    assert result.exit_code == 0, result.stderr
    spec = _spec(api)
    assert [(c["name"], c["chart"]["version"]) for c in spec["components"]] == [("schema", "1.1.0"), ("api", "2.4.0")]
    assert spec["components"][1]["values"] == {"replicas": 2}
    assert spec["environments"]["production"]["components"] == {"api": {"values": {"replicas": 2}}}


def test_a_chart_repository_is_named_with_repo() -> None:
    api = FakeApi()
    run(api, *CREATE, "--chart", "payments", "--repo", "https://charts.example", "--chart-version", "7.0.0")
    assert _spec(api)["chart"] == {"repository": "https://charts.example", "name": "payments", "version": "7.0.0"}


def test_components_come_from_classic_repositories_and_registries() -> None:
    api = FakeApi()
    charts = ("api=payments-api", f"db=https://vendor.example:8443/helm/pg:1.5.12@{DIGEST}", "ui=oci://r:5000/ui")
    result = run(api, *CREATE, "--repo", "https://charts.example", *(f"--component={each}" for each in charts))
    assert result.exit_code == 0, result.output
    assert [each["chart"] for each in _spec(api)["components"]] == [
        {"repository": "https://charts.example", "name": "payments-api", "version": "2.4.0"},
        {"repository": "https://vendor.example:8443/helm", "name": "pg", "version": "1.5.12", "digest": DIGEST},
        {"oci": "oci://r:5000/ui", "version": "2.4.0"},
    ]


@pytest.mark.parametrize("tag", ["1.2.3+up4.5", "1.2.3_up4.5"])
def test_a_chart_version_may_have_a_plus_sign(tag: str) -> None:
    api = FakeApi()
    run(api, *CREATE, "--chart", f"oci://registry.example/app:{tag}")
    assert _spec(api)["chart"] == {"oci": "oci://registry.example/app", "version": "1.2.3+up4.5"}


def test_a_dry_run_prints_the_release_that_would_be_created() -> None:
    api, options = FakeApi(), (*CHART, "--branch", "main", "--set", "probe=null", "--irreversible")
    printed = yaml.safe_load(run(api, *CREATE, *options, "--dry-run").stdout)
    assert not api.writes
    assert printed["metadata"] == {"name": "payments-2.4.0", "namespace": STACK}
    assert printed["spec"]["source"] == {"branch": "main"}
    run(api, *CREATE, *options)
    assert Release.model_validate(printed).spec.dump() == _spec(api)
    assert "exists with other content" in run(api, *CREATE, *CHART, "--dry-run").stderr


def test_values_in_the_short_form_are_those_of_its_component() -> None:
    def read(**fields: object) -> Release:
        spec = {"application": "payments", "version": "2.4.0", **fields}
        return Release.model_validate({"metadata": {"name": "payments-2.4.0", "namespace": STACK}, "spec": spec})

    part = {"chart": {"oci": "oci://r/c", "version": "1.0.0"}, "values": {"replicas": 3}}
    short, long = read(**part), read(components=[{"name": "app", **part}])
    assert short.spec.parts() == long.spec.parts()
    assert release_digest(short, {"app": DIGEST}) == release_digest(long, {"app": DIGEST})


@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        ((), "give either --chart, or --component"),
        (("--chart", "payments"), "with --repo"),
        (("--chart", "oci://a b"), "is not a chart"),
        (("--chart", "https://charts.example/payments-1.0.0.tgz"), "https://HOST/PATH/NAME[:VERSION]"),
        (("--chart", "https://jo:secret@charts.example/payments"), "'https://charts.example/payments' is not a chart"),
        (("--component", "api=api"), "with --repo"),
        ((*CHART, "--repo", "https://charts.example"), "--repo is only for charts that are given by their name"),
        (("--chart", "./chart"), "give --push"),
        (("--chart", "./nowhere", "--push", "oci://r/c"), "not a folder with a Chart.yaml"),
        ((*CHART, "--dry-run", "--wait"), "leave out --wait"),
        (("--chart", "oci://r/c:1.0.0", "--chart-version", "2.0.0"), "give one of them"),
        ((*CHART, "--component", "api=oci://r/c"), "give either --chart, or --component"),
        (("--component", "api"), "write name=…"),
        (("--component", "api=oci://r/c", "--component", "api=oci://r/d"), "occurs twice"),
        (("--component", "api=oci://r/c", "--digest", DIGEST), "only for --chart"),
        ((*CHART, "--digest", "sha256:short"), "digest"),
        ((*CHART, "--values", "/nonexistent.yaml"), "No such file"),
        ((*CHART, "--evidence", "unit-tests"), "is neither TYPE=Passed"),
    ],
)
def test_invalid_usage_ends_with_2_and_sends_nothing(arguments: tuple[str, ...], says: str) -> None:
    api = FakeApi()
    result = run(api, *CREATE, *arguments)
    assert result.exit_code == 2
    assert says in result.stderr
    assert not api.writes


def test_an_invalid_version_is_invalid_usage() -> None:
    result = run(FakeApi(), "release", "create", "--application", "payments", "--version", "v2", *CHART)
    assert result.exit_code == 2
    assert "version: 'v2' is not a semantic version, such as 1.4.0" in result.stderr


@pytest.mark.parametrize("text", ["- a list", "a: [", "a: 1\n---\n- b"])
def test_a_values_file_without_a_mapping_is_invalid_usage(tmp_path: Path, text: str) -> None:
    path = tmp_path / "values.yaml"
    path.write_text(text)
    assert run(FakeApi(), *CREATE, *CHART, "--values", str(path)).exit_code == 2


def test_waiting_ends_when_the_charts_are_resolved() -> None:
    api = FakeApi()
    clock = Clock(lambda n: api.put(release("2.4.0", OBSTACLES)) if n == 3 else None)
    result = run(api, *CREATE, *CHART, "--wait", clock=clock)
    assert result.exit_code == 0
    assert result.stdout.endswith("release payments-2.4.0 is resolved\n")
    assert clock.slept == 3


OBSTACLES = {
    "conditions": [
        {
            "type": "Promotable",
            "status": "False",
            "reason": "ObstaclesFound",
            "message": "x",
            "lastTransitionTime": "2026-11-24T10:00:00Z",
        }
    ],
    "obstacles": [
        {"environments": ["system-test"], "gate": "Source", "message": "spec.source.tag is absent"},
        {"environments": ["uat", "production"], "gate": "Artifacts", "message": "app:1 is named by tag"},
    ],
}


def test_what_only_makes_a_promotion_wait_is_not_called_a_rejection() -> None:
    obstacle = {"environments": ["uat"], "gate": "Artifacts", "message": "app:1 is not known", "waits": True}
    api = FakeApi()
    clock = Clock(lambda _: api.put(release("2.4.0", OBSTACLES | {"obstacles": [obstacle]})))
    assert run(api, *CREATE, *CHART, clock=clock).stderr.endswith("! it will wait before uat: app:1 is not known\n")


@pytest.mark.parametrize("more", [(), ("--wait",)])
def test_all_later_rejections_are_reported_at_once(more: tuple[str, ...]) -> None:
    api = FakeApi()
    clock = Clock(lambda n: api.put(release("2.4.0", OBSTACLES)) if n == 2 else None)
    result = run(api, *CREATE, *CHART, *more, clock=clock)
    assert result.exit_code == 0
    assert clock.slept == 2
    assert result.stderr.splitlines()[-2:] == [
        "! system-test will reject it: spec.source.tag is absent",
        "! uat, production will reject it: app:1 is named by tag",
    ]


def test_the_release_is_created_without_an_operator() -> None:
    result = run(FakeApi(), *CREATE, *CHART)
    assert result.exit_code == 0
    assert "the operator has not processed payments-2.4.0 yet" in result.stderr


@pytest.mark.parametrize("waiting", [(), ("--wait",), ("--wait", "uat")])
@pytest.mark.parametrize("reason", ["ChartUnusable", "UnsupportedByTool"])
def test_a_chart_that_cannot_be_deployed_is_an_error(waiting: tuple[str, ...], reason: str) -> None:
    unusable = OBSTACLES["conditions"][0] | {"reason": reason, "message": "uat: host is required"}
    obstacle = {"environments": ["uat"], "gate": "Binding", "message": "host is required"}
    api = FakeApi()
    clock = Clock(lambda _: api.put(release("2.4.0", {"conditions": [unusable], "obstacles": [obstacle]})))
    result = run(api, *CREATE, *CHART, *waiting, clock=clock)
    assert result.exit_code == 1
    assert result.stderr.endswith("error: release payments-2.4.0 cannot be deployed: uat: host is required\n")


def test_a_registry_that_refuses_is_named_while_the_operator_tries_again() -> None:
    refused = OBSTACLES["conditions"][0] | {"type": "Ready", "reason": "RegistryRefused", "message": "no access"}
    api = FakeApi()
    clock = Clock(lambda _: api.put({**release("2.4.0"), "status": {"conditions": [refused]}}))
    result = run(api, *CREATE, *CHART, clock=clock)
    assert result.exit_code == 0
    assert "release payments-2.4.0 is not resolved yet: no access; the operator tries again" in result.stderr


def test_a_null_in_the_values_is_other_content() -> None:
    assert list(differences({"values": {"a": 1}}, {"values": {"a": True, "probe": None}})) == [
        "values.a (existing 1, new True)",
        "values.probe (existing absent, new null)",
    ]


@pytest.mark.parametrize("waiting", [(), ("--wait",), ("--wait", "uat")])
def test_a_chart_that_cannot_be_resolved_is_an_error(waiting: tuple[str, ...]) -> None:
    stalled = {
        "type": "Stalled",
        "status": "True",
        "reason": "ChartNotFound",
        "message": "no such chart",
        "observedGeneration": 1,
        "lastTransitionTime": "2026-11-24T10:00:00Z",
    }
    api = FakeApi()
    clock = Clock(lambda _: api.put({**release("2.4.0"), "status": {"conditions": [stalled]}}))
    result = run(api, *CREATE, *CHART, *waiting, clock=clock)
    assert (result.exit_code, result.stderr) == (1, "error: release payments-2.4.0 cannot be resolved: no such chart\n")


def test_waiting_for_an_environment_ends_with_its_sign_off() -> None:
    row = {"name": "uat", "digest": DIGEST, "deployedAt": "2026-11-24T10:00:00Z", "signedOffAt": "2026-11-24T11:00:00Z"}
    api = FakeApi()
    clock = Clock(lambda _: api.put(release("2.4.0", {"environments": [row]})))
    assert run(api, *CREATE, *CHART, "--wait", "uat", clock=clock).stdout.endswith("has passed uat\n")


def test_waiting_for_an_environment_says_what_for_as_soon_as_that_changes() -> None:
    row = {"name": "uat", "digest": DIGEST, "deployedAt": "2026-11-24T10:00:00Z", "signedOffAt": "2026-11-24T11:00:00Z"}
    api = FakeApi(promotion("2.4.0", "uat", "Waiting", waitsFor="Binding: no such namespace"))
    polls: list[object] = []

    def pass_at_third_poll(now: object) -> None:
        polls.append(now)
        if len(polls) == 3:
            api.put(release("2.4.0", {"environments": [row]}))

    result = run(api, *CREATE, *CHART, "--wait", "uat", clock=Clock(pass_at_third_poll))
    assert result.exit_code == 0
    assert result.stderr.count("payments-2.4.0-uat is Waiting: Binding: no such namespace\n") == 1


def test_waiting_for_an_environment_fails_when_a_promotion_on_the_way_failed() -> None:
    api = FakeApi(promotion("2.4.0", "system-test", "RolledBack"))
    result = run(api, *CREATE, *CHART, "--wait", "uat")
    assert result.exit_code == 1
    assert "promotion payments-2.4.0-system-test ended RolledBack" in result.stderr


def test_a_timeout_ends_with_4_and_says_what_is_missing() -> None:
    api = FakeApi(promotion("2.4.0", "system-test", "Waiting", waitsFor="Soak"))
    clock = Clock()
    result = run(api, *CREATE, *CHART, "--wait", "uat", "--timeout", "1m", clock=clock)
    assert result.exit_code == 4
    assert "payments-2.4.0-system-test is Waiting: Soak" in result.stderr
    assert (clock.now() - NOW).total_seconds() == 60


def test_the_release_is_available_as_data() -> None:
    assert data(run(FakeApi(), *CREATE, *CHART, "-o", "json"))["metadata"]["name"] == "payments-2.4.0"


def test_a_release_can_be_put_on_hold_and_released() -> None:
    api = FakeApi(release("2.4.0"))
    run(api, "hold", "payments-2.4.0", "--reason", "found in triage")
    assert _spec(api)["hold"] == {"reason": "found in triage"}
    run(api, "unhold", "payments-2.4.0")
    assert "hold" not in _spec(api)


def test_a_hold_on_a_missing_release_ends_with_3() -> None:
    assert run(FakeApi(), "hold", "payments-9.9.9", "--reason", "why").exit_code == 3


def test_a_hotfix_has_a_base_and_included_hotfixes() -> None:
    api = FakeApi()
    arguments = ("--hotfix-of", "payments-2.3.1", "--includes", "payments-2.3.0", "--includes", "payments-2.2.9")
    assert run(api, *CREATE, *CHART, *arguments).exit_code == 0
    spec = _spec(api)
    assert (spec["type"], spec["basedOn"]) == ("Hotfix", {"name": "payments-2.3.1"})
    assert spec["includes"] == ["payments-2.3.0", "payments-2.2.9"]
    assert "unchanged" in run(api, *CREATE, *CHART, *arguments).stdout


def test_a_release_cannot_be_both_hotfix_and_configuration() -> None:
    result = run(FakeApi(), *CREATE, *CHART, "--hotfix-of", "payments-2.3.1", "--based-on", "payments-2.3.1")
    assert (result.exit_code, "not both" in result.stderr) == (2, True)


def test_the_scope_can_be_given_with_options() -> None:
    api = FakeApi()
    arguments = ("--scope", "PAY-381=Refund limits", "--scope", "PAY-390=Sums = amounts")
    assert run(api, *CREATE, *CHART, *arguments).exit_code == 0
    assert _spec(api)["scope"] == [
        {"id": "PAY-381", "title": "Refund limits"},
        {"id": "PAY-390", "title": "Sums = amounts"},
    ]
    assert "unchanged" in run(api, *CREATE, *CHART, *arguments).stdout
    other = run(api, *CREATE, *CHART, "--scope", "PAY-381=Refund limits")
    assert (other.exit_code, "scope (existing 2 entries, new 1 entries)" in other.stderr) == (1, True)


def test_a_scope_without_a_title_is_refused() -> None:
    result = run(FakeApi(), *CREATE, *CHART, "--scope", "PAY-381")
    assert (result.exit_code, "--scope 'PAY-381': write name=…" in result.stderr) == (2, True)


def test_requirements_have_an_application_and_a_range() -> None:
    api = FakeApi()
    run(api, *CREATE, *CHART, "--requires", "ledger=>=1.2 <2")
    assert _spec(api)["requires"] == [{"application": "ledger", "version": ">=1.2 <2"}]
    assert run(api, *CREATE, *CHART, "--requires", "ledger=latest").exit_code == 2


def test_the_v_of_a_git_tag_is_dropped() -> None:
    api = FakeApi()
    run(api, *CREATE[:-1], "v2.4.0", *CHART, "--requires", "ledger=>=v1.2.0-v1 <v2")
    assert (_spec(api)["version"], _spec(api)["requires"][0]["version"]) == ("2.4.0", ">=1.2.0-v1 <2")


@pytest.mark.parametrize("command", [adopt, deploy])
def test_the_other_commands_that_create_a_release_drop_the_v(command) -> None:
    context = command.make_context(command.name, ["--version", "v1.2.0"], resilient_parsing=True)
    assert context.params["version"] == "1.2.0"
