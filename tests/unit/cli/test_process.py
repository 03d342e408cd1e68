"""`process`: writing a company's process, checking it, approving it, and rehearsing it."""

import json
import re
from pathlib import Path
from typing import Any

import pytest
import yaml
from click.testing import CliRunner

from lockflight.builders.process_template import write_setup
from lockflight.cli.main import cli
from lockflight.cli.rules import process_options, process_sources
from lockflight.cli.rules.process_options import company_from
from lockflight.devcluster import DEMO_PEOPLE
from lockflight.operations.common.errors import ForbiddenError, UnreachableError
from lockflight.settings import Settings
from tests.documents import ROOT as REPOSITORY
from tests.documents import parsed
from tests.unit.cli.fakes import DIGEST, Clock, FakeApi, data, environment, obj, run

ROOT = "lockflight-system"
NO_HELM = ("--helm", "no-such-helm")
BASICS = ("--team", "payments", "--time-zone", "Europe/Berlin", "--first-release", "2027-01-12")
ADDRESS, COMMIT = "https://git.example/bank/payments", "1" * 40
READER = {"metadata": {"name": "view"}}
"""Some RBAC object, which shows that RBAC can be read."""


class NoCluster(FakeApi):
    def list(self, *_: Any) -> Any:
        raise UnreachableError("the API server cannot be reached")


def stack_manifests(_helm: str, _root: str, values: dict[str, Any]) -> str:
    """The little of the chart that these tests need. tests/workflow/test_process.py uses the chart itself."""
    stack = values["stack"]
    manifests = [
        obj("Environment", each["name"], {"tier": each["tier"], **each["spec"]}, namespace=stack)
        for each in values["environments"]
    ]
    manifests.append(binding("lockflight-release-manager", values["people"]["releasers"], stack))
    for role, subjects in (values["people"]["signers"] | values["people"]["attesters"]).items():
        rule = {"resources": ["approvalroles"], "resourceNames": [role], "verbs": ["sign-off", "attest"]}
        manifests.append({"kind": "Role", "metadata": {"name": role, "namespace": stack}, "rules": [rule]})
        manifests.append(binding(role, subjects, stack, "Role"))
    return "\n---\n".join(map(json.dumps, manifests))


def binding(role: str, subjects: Any, namespace: str, kind: str = "ClusterRole") -> dict[str, Any]:
    metadata = {"name": role, "namespace": namespace}
    return {"kind": "RoleBinding", "metadata": metadata, "roleRef": {"kind": kind, "name": role}, "subjects": subjects}


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(process_sources, "render_stack", stack_manifests)
    monkeypatch.setattr(process_options, "local_zone_name", lambda: "UTC")
    return Path("process")


def init(*options: str, api: FakeApi | None = None) -> Any:
    offline = () if api is not None else ("--offline",)
    return run(api or NoCluster(), "process", "init", "process", "--helm", "sh", *offline, *options)


def edit(file: Path, old: str, new: str) -> None:
    text = file.read_text()
    assert old in text
    file.write_text(text.replace(old, new, 1))


def check(*options: str) -> Any:
    return run(NoCluster(), "process", "check", "process", "--offline", *options)


def conflicts(result: Any) -> list[str]:
    return [line.removeprefix("conflict: ") for line in result.stdout.splitlines() if line.startswith("conflict: ")]


def rules_of(folder: Path) -> list[Any]:
    return parsed((folder / "rules.yaml").read_text())


# Writing


def test_a_group_that_is_on_call_may_do_routine_work_in_production(folder: Path) -> None:
    result = init(*BASICS, "--group", "on-call=sre")
    assert (result.exit_code, conflicts(result)) == (0, []), result.output
    entry = {"level": "Operate", "purpose": "OnCall", "subjects": [{"kind": "Group", "name": "sre"}]}
    assert [rule["spec"]["tier"] for rule in rules_of(folder) if entry in rule["spec"].get("access", ())] == [
        "Production"
    ]


@pytest.mark.parametrize("options", [(), ("--reviews", ADDRESS)])
def test_each_baseline_names_bought_software(folder: Path, options: tuple[str, ...]) -> None:
    bought = ("--bought", "payments=oci://vendor.example/db,postgres", "--bought", "payments=busybox")
    result = init(*BASICS, *bought, *options)
    assert (result.exit_code, conflicts(result), "--starting-commit" in result.output) == (0, [], False), result.output
    listed = {"application": "payments", "charts": ["oci://vendor.example/db"], "images": ["postgres", "busybox"]}
    scanned = listed | {"scan": {"failOn": "Critical", "maxAge": "30d"}}
    entries = [rule["spec"]["entry"] for rule in rules_of(folder) if rule["kind"] == "Environment"]
    assert [each["bought"] for each in entries] == [[listed], [scanned], [scanned], [scanned]]


@pytest.mark.parametrize(
    ("options", "opens", "writes"),
    [((), "incident", "lockflight-break-glass"), (("--group=incident=duty", "--group=break-glass=sre"), "duty", "sre")],
)
def test_one_group_opens_the_guard_and_another_writes_behind_it(
    folder: Path, options: tuple[str, ...], opens: str, writes: str
) -> None:
    result = init(*BASICS, *options)
    assert (result.exit_code, conflicts(result)) == (0, []), result.output
    bindings = parsed((folder / "people.yaml").read_text())
    roles = {subject["name"]: each["roleRef"]["name"] for each in bindings for subject in each["subjects"]}
    assert (roles[opens], writes in roles) == ("lockflight-incident-manager", False)
    entry = {"level": "Edit", "purpose": "Operations", "subjects": [{"kind": "Group", "name": writes}]}
    tiers = [rule["spec"]["tier"] for rule in rules_of(folder) if entry in rule["spec"].get("access", ())]
    assert tiers == ["UAT", "Production"]
    assert (f"set guard.breakGlass.group to {writes}" in result.output) == bool(options)


def test_it_says_that_reviews_are_off_or_what_they_still_need(folder: Path) -> None:
    assert "warning: pull requests are not checked" in init(*BASICS).stdout
    result = init(*BASICS, "--team=cards", "--force", "--reviews", ADDRESS, "--starting-commit", f"cards={COMMIT}")
    assert (result.exit_code, conflicts(result), "are not checked" in result.stdout) == (0, [], False), result.output
    assert "name git.example in gitServers" in result.stdout
    assert "the first release of payments will wait" in result.stdout
    entries = {rule["metadata"]["name"]: rule["spec"].get("entry", {}) for rule in rules_of(folder)}
    reviews = {"count": 1, "startingCommits": [{"application": "cards", "commit": COMMIT}]}
    assert [name for name, entry in entries.items() if entry.get("reviews") == reviews] == ["system-test", "production"]
    assert "cab" in parsed((folder / "teams/cards.yaml").read_text())[0]["people"]["waivers"]


def test_it_writes_three_short_files_and_says_what_remains(folder: Path) -> None:
    result = init(*BASICS)
    assert result.exit_code == 0, result.output
    files = sorted(folder.rglob("*.yaml"))
    assert [str(file.relative_to(folder)) for file in files] == ["people.yaml", "rules.yaml", "teams/payments.yaml"]
    lines = [line for file in files for line in file.read_text().splitlines()]
    assert len([line for line in lines if not line.lstrip().startswith(("#", "---"))]) <= 184
    assert max(map(len, lines)) <= 120
    assert conflicts(result) == []
    for expected in (
        "kubectl apply -f process/rules.yaml",
        'helm upgrade --install payments "$(lockflight chart lockflight-stack)" -n lockflight-system -f process/teams/',
        "Environment payments/production needs 2 cab",
        "StandardChange lockflight-system/patch-upgrade needs 2 cab",
        "lockflight process approve --role cab",
    ):
        assert expected in result.stdout
    assert check().exit_code == 0


def test_options_reach_the_files_and_names_stay_text(folder: Path) -> None:
    odd = 'Board: "a" ## [b], no'
    result = init(
        "--team", "cards=web,api", "--team", "web", "--time-zone", "Europe/Oslo", "--country", "no", "--approvals", "1",
        "--freeze", "03-25..04-02", "--group", f"cab={odd}", "--user", "cab=y", "--group", "qa={team} ## x",
        "--root-namespace", "rules",
    )  # fmt: skip
    assert result.exit_code == 0, result.output
    calendar, *_, production, standard, _ = rules_of(folder)
    assert calendar["metadata"]["namespace"] == "rules"
    assert calendar["spec"]["holidays"]["country"] == "NO"
    critical = calendar["spec"]["criticalDates"][0]
    assert (critical["date"], critical["freeze"]) == ("04-02", {"before": "8d"})
    assert production["spec"]["changeControl"]["normal"]["approvals"] == [{"role": "cab", "count": 1}]
    assert standard["spec"]["pattern"]["applications"] == ["web", "api"]
    board = parsed((folder / "people.yaml").read_text())[0]["subjects"]
    assert [(each["kind"], each["name"]) for each in board] == [("Group", odd), ("User", "y")]
    web = yaml.safe_load((folder / "teams/web.yaml").read_text())
    assert web["people"]["signers"]["qa"] == [{"kind": "Group", "name": "web ## x"}]
    assert web["operator"] == {"namespace": "rules"}
    # Both teams have an application with this name.
    assert web["environments"][-1]["spec"]["target"] == {"namespace": "web-{application}-production"}


def test_many_applications_share_several_standard_changes(folder: Path) -> None:
    init("--team", "big=" + ",".join(f"app{number}" for number in range(40)))
    patterns = [each["spec"]["pattern"] for each in rules_of(folder) if each["kind"] == "StandardChange"]
    assert [len(pattern["applications"]) for pattern in patterns] == [32, 32, 8, 8]


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (("--team", "Cards"), "lower-case letters"),
        (("--team", "cards="), "lower-case letters"),
        (("--team", "../cards"), "lower-case letters"),
        (("--team", "2027"), "takes 2027 for a number"),
        (("--team", "lockflight"), "itself uses that name"),
        (("--team", "payments=api"), "given twice"),
        (("--time-zone", "Berlin"), "not an IANA time zone"),
        (("--time-zone", ""), "not an IANA time zone"),
        (("--country", "Germany"), "ISO 3166"),
        (("--country", "XX"), "--country is 'XX'"),
        (("--country", "DE-XX"), "DE has"),
        (("--first-release", "2027-02-30"), "is not a date"),
        (("--first-release", "2027-01-10"), "is a Sunday"),
        (("--first-release", "2072-01-12"), "more than a year"),
        (("--freeze", "12-20"), "such as 12-20..01-03"),
        (("--freeze", "01-03..12-20"), "name the first day first"),
        (("--freeze", "02-20..03-03"), "leap years"),
        (("--team", "cards,loans"), "repeat --team"),
        (("--team", "cards=api,loans=web"), "repeat --team"),
        (("--group", "board=x"), "one of the roles cab,"),
        (("--user", "admins=petra"), "only groups"),
        (("--group", "admins=payments-developers"), "must not administer"),
        (("--group", "on-call=payments-developers"), "must not operate production"),
        (("--group", "break-glass=payments-developers"), "must not write in production"),
        (("--group", "break-glass=sre", "--group", "break-glass=dba"), "admits only one group"),
        (("--user", "break-glass=gus"), "only groups can have this role"),
        (("--group", "cab="), "write ROLE=NAME"),
        (("--reviews", "https://jo:secret@git.example/bank/payments"), "without a login"),
        (("--reviews", ADDRESS, "--starting-commit", "payments=9fceb02"), "the full ID"),
        (("--reviews", ADDRESS, "--starting-commit", f"cards={COMMIT}"), "no team has the application cards"),
        (("--starting-commit", f"payments={COMMIT}", "--starting-commit", f"payments={'2' * 40}"), "two commits"),
        (("--starting-commit", f"payments={COMMIT}"), "also give --reviews"),
        (("--bought", "db=oci://vendor.example/db,postgres"), "an application from --team"),
        (("--bought", "payments=oci://vendor.example/db"), "name its charts and its image repositories"),
        (("--bought", "payments=oci://vendor.example/db,postgres:17"), "without versions"),
        (("--bought", "payments=oci://vendor.example/db:1.0.0,postgres"), "without versions"),
        (("--bought", "payments=oci://vendor.example/db,vendor.example/*"), "wildcards"),
        (("--bought", "payments=https://jo:secret@vendor.example/db,postgres"), "logins"),
        (("--group", "cab=a\nb"), "invisible"),
        (("--group", "cab={team}-cab"), "same for all teams"),
        (("--group", "cab=system:authenticated"), "belong to Kubernetes"),
    ],
)
def test_bad_input_is_refused_and_writes_nothing(folder: Path, options: tuple[str, ...], message: str) -> None:
    result = init("--team", "payments", *options)
    assert (result.exit_code, message in result.stderr) == (2, True), result.output
    assert not folder.exists()


def test_edited_files_are_replaced_only_on_request(folder: Path) -> None:
    init(*BASICS)
    assert init(*BASICS).exit_code == 0
    edit(folder / "people.yaml", "name: auditors", "name: audit")
    refused = init(*BASICS, "--team", "cards")
    assert refused.exit_code == 1
    assert "would replace process/rules.yaml, process/people.yaml" in refused.stderr
    assert not (folder / "teams/cards.yaml").exists()
    assert init(*BASICS, "--force").exit_code == 0
    assert "name: auditors" in (folder / "people.yaml").read_text()


def test_without_helm_and_cluster_it_writes_and_says_what_it_could_not_check(folder: Path) -> None:
    result = run(NoCluster(), "process", "init", "process", *BASICS, *NO_HELM)
    assert result.exit_code == 0
    assert "the teams were not checked" in result.stderr
    assert "not compared with the stacks in your cluster" in result.stderr
    assert "helm upgrade --install payments" in result.stdout
    assert (folder / "teams/payments.yaml").exists()


def test_a_train_inside_the_freeze_is_moved_with_a_warning(folder: Path) -> None:
    result = init("--team", "payments", "--time-zone", "UTC", "--first-release", "2026-12-22")
    warning = "warning: train 2026.13 on 2026-12-22 lies inside the freeze, so rules.yaml moves it to 2027-01-05"
    assert warning in result.stdout
    assert conflicts(result) == []
    edit(folder / "rules.yaml", '  - {name: "2026.13"', '    [] # {name: "2026.13"')
    (conflict,) = conflicts(check())
    assert re.search("train 2026.13 .* lies inside freeze lockflight-system/year-end: move it", conflict)


def test_a_train_that_cannot_leave_a_long_freeze_stays_a_conflict() -> None:
    result = init("--team", "payments", "--first-release", "2026-12-08", "--freeze", "12-01..01-20")
    assert result.exit_code == 0
    assert "train 2026.13" in conflicts(result)[0]


def test_a_train_that_begins_on_the_last_day_of_the_freeze_is_a_note() -> None:
    result = init(*BASICS, "--freeze", "12-20..01-12")
    assert "note: ReleaseCalendar lockflight-system/releases: train 2027.01 on 2027-01-12 lies partly" in result.stdout
    assert conflicts(result) == []


# Checking


@pytest.mark.parametrize(
    ("file", "old", "new", "expected"),
    [
        ("rules.yaml", "cutOff: -6bd", "cutOff: +3d", "allowed is cutOff before candidate before production"),
        ("rules.yaml", "Normal: 3bd", "Normal: 9bd", "raised at the cut-off misses every train"),
        ("rules.yaml", "soak: 24h", "soak: 240h", "payments/production: with a soak of 240h"),
        ("rules.yaml", "FREQ=WEEKLY;BYDAY=TU,TH", "FREQ=YEARLY;BYMONTH=12;BYMONTHDAY=28", "always lies inside freeze"),
        ("rules.yaml", "Europe/Berlin", "Europe/Bonn", "not an IANA time zone"),
        ("rules.yaml", "name: releases", "name: trains", "names releases, which does not exist"),
        ("rules.yaml", "Normal: 3bd", "Normal: 7bd", None),
        ("rules.yaml", 'validUntil: "2027', 'validUntil: "2025', "it expired"),
        ("rules.yaml", "tier: SystemTest", "tier: UAT", "uat: it has no effect"),
        (
            "rules.yaml",
            "movedTrains: []",
            'movedTrains: [{name: "1999.01", production: "2027-03-01T09:00:00", reason: x}]',
            "names 1999.01",
        ),
        ("people.yaml", "Group, name: ecab", "User, name: system:anonymous", "an emergency needs 1 ecab, but nobody"),
        ("people.yaml", "Group, name: cab", "User, name: alice", "a normal change needs 2 cab, but only 1 person"),
        ("people.yaml", "Group, name: cab", "Group, name: payments-developers", "whoever creates releases does not"),
        (
            "people.yaml",
            "Group, name: cab}",
            "User, name: alice@bank.example}, {kind: User, name: 'oidc:Alice@bank.example'}",
            "a normal change needs 2 cab, but only 1 person",
        ),
        (
            "people.yaml",
            "Group, name: cab}",
            "User, name: alice}, {kind: User, name: bob}",
            "a change of high risk needs 3 cab, but only 2 different people",
        ),
        ("teams/payments.yaml", "security: *releasers", "security: []", "system-test: nobody may report security"),
        ("teams/payments.yaml", "performance: *releasers, ", "", "uat: nobody may report performance"),
        ("teams/payments.yaml", "[{kind: Group, name: payments-qa}]", "[]", "the sign-off needs 1 qa, but nobody"),
        ("teams/payments.yaml", "[uat]", "[uat]\n    soak: 1h", "not ready, so no release can enter: spec.soak is 1h"),
    ],
)
def test_conflicts_in_edited_files(written: Path, file: str, old: str, new: str, expected: str | None) -> None:
    edit(written / file, old, new)
    result = check()
    assert result.exit_code == (0 if expected is None else 1), result.output
    assert expected is None or any(expected in each for each in conflicts(result)), result.output


def test_bought_software_needs_somebody_who_may_report_its_scan(folder: Path) -> None:
    assert init(*BASICS, "--bought", "payments=oci://vendor.example/db,postgres").exit_code == 0
    edit(folder / "teams/payments.yaml", ", image-scan: *releasers", "")
    result = check()
    assert result.exit_code == 1
    assert "production: nobody may report image-scan for payments, which is bought" in "".join(conflicts(result))


@pytest.fixture
def written(folder: Path) -> Path:
    """The files, without the time for checking them."""
    given = {
        "teams": ["payments"], "time_zone": "Europe/Berlin", "country": None, "first_release": "2027-01-12",
        "freeze": "12-20..01-03", "groups": (), "users": (), "approvals": 2, "group_prefix": None,
        "reviews": (), "starting_commits": (), "bought": (),
    }  # fmt: skip
    (folder / "teams").mkdir(parents=True)
    for name, text in write_setup(company_from(Clock().now(), ROOT, given), Clock().now()).files.items():
        (folder / name).write_text(text)
    return folder


def test_a_weekly_window_in_the_freeze_is_only_a_note(written: Path) -> None:
    report = data(check("-o", "json"))
    assert report["conflicts"] == []
    notes = "\n".join(note["message"] for note in report["notes"])
    assert "change window tue-thu lies inside freeze lockflight-system/year-end on 4 of" in notes


def test_a_freeze_of_one_team_is_compared_with_the_shared_calendar(written: Path) -> None:
    spec = {"reason": "Audit", "timeZone": "UTC", "start": "2027-02-08T00:00:00", "end": "2027-02-13T00:00:00"}
    (written / "audit.yml").write_text(json.dumps(obj("FreezeWindow", "audit", spec)))
    (conflict,) = conflicts(check())
    assert "train 2027.02" in conflict
    assert "payments/audit" in conflict


def test_two_files_that_define_one_rule_differently(written: Path) -> None:
    (written / "copy.yaml").write_text((written / "rules.yaml").read_text().replace("soak: 24h", "soak: 12h"))
    assert "process/copy.yaml and process/rules.yaml define it differently" in conflicts(check())[0]


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("soak: 24h", "sook: 24h", "rules.yaml: Environment production: spec.sook"),
        ("soak: 24h", "exit: {signoffs: []}", "signoffs: there is no such field: did you mean signOffs?"),
        ("soak: 24h", "exit: {signOffs: [{rol: qa}]}", "0.rol: there is no such field: did you mean role?"),
        ("soak: 24h", "xyz: 1", "spec.xyz: there is no such field: remove it"),
        ("kind: StandardChange", "kind: Standard", "there is no kind Standard"),
        ("tiers: [Production]", "tiers: [Production", "rules.yaml is not valid YAML, line"),
        ("name: uat", "name: production", "twice"),
        ("name: uat", "name: User Test", "metadata.name: 'User Test' is not a valid name"),
        ("name: uat", "name: NO", "it is read as false, not as text: put it in quotes"),
        ("timeZone:", "time_zone:", "did you mean timeZone?"),
        ("count: 2", 'count: "2"', "it has to be a whole number, without quotes"),
        ("tiers: [Production]", "tiers: [UAT, UAT]", '"UAT" is listed more than once'),
        ("lockflight.dev/v1", "lockflight.io/v1", "apiVersion: it has to be lockflight.dev/v1alpha1"),
        ("metadata: {name: uat, namespace: lockflight-system}", "metadata: uat", "metadata has the wrong type"),
        ("kind: StandardChange", "kind:", ": kind is empty"),
        ("  timeZone:", "\ttimeZone:", "it is indented with a tab"),
    ],
)
def test_an_invalid_file_is_named(written: Path, old: str, new: str, message: str) -> None:
    edit(written / "rules.yaml", old, new)
    result = check()
    assert (result.exit_code, message in result.stderr) == (2, True), result.output
    assert result.stderr.startswith("error: ")


def test_an_empty_stack_is_named_with_its_line(written: Path) -> None:
    (written / "teams/cards.yaml").write_text("environments: []\nstack:\n")
    assert "teams/cards.yaml, line 2: stack is empty" in check().stderr


def test_a_repeated_key_is_a_conflict_and_a_warning_elsewhere(written: Path) -> None:
    edit(written / "rules.yaml", "\n---\n", "\n  criticalDates: []\n---\n")
    lines = [
        n for n, line in enumerate((written / "rules.yaml").read_text().split("\n"), 1) if "criticalDates:" in line
    ]
    said = f"process/rules.yaml: the key criticalDates is repeated in lines {lines[0]} and {lines[1]}"
    result = check()
    assert (result.exit_code, result.output.count(said), f"conflict: {said}" in result.stdout) == (1, 1, True)
    result = run(NoCluster(), "process", "rehearse", "process", "--offline")
    assert (result.exit_code, f"! {said}" in result.stderr) == (0, True), result.output


@pytest.mark.parametrize(("country", "is_noted"), [("GB", True), ("GB-ENG", False), ("DK", False)])
def test_holidays_of_regions_that_do_not_count_are_noted(country: str, is_noted: bool) -> None:
    result = init(*BASICS, "--country", country)
    assert result.exit_code == 0, result.output
    assert ("set holidays.subdivision" in result.stdout, "in ENG, " in result.stdout) == (is_noted, is_noted)


LONG_FREEZE = {"reason": "Audit", "timeZone": "UTC", "start": "2027-01-01T00:00:00", "end": "2037-01-01T00:00:00"}


@pytest.mark.parametrize("name", ["freeze.json", ".freeze.yaml", "more/freeze.json"])
def test_json_and_hidden_files_are_read(written: Path, name: str) -> None:
    (written / "more").mkdir()
    (written / name).write_text(json.dumps(obj("FreezeWindow", "audit", LONG_FREEZE, namespace=ROOT)))
    assert "audit" in conflicts(check())[0]


def test_files_and_kinds_of_other_tools_are_left_alone(written: Path) -> None:
    (written / ".gitlab-ci.yml").write_text("script: !reference [.setup, script]")
    (written / "settings.json").write_text('{"environments": []} // a comment')
    (written / "function.yaml").write_text("{apiVersion: fission.io/v1, kind: Environment, metadata: {name: go}}")
    assert check().exit_code == 0


def test_the_namespace_that_is_assumed_for_a_rule_is_named(written: Path) -> None:
    (written / "freeze.json").write_text(json.dumps(obj("FreezeWindow", "audit", LONG_FREEZE, namespace=None)))
    assert f"without a namespace are checked in {ROOT}" in check().stdout
    assert "kubectl apply -f process/freeze.json -n shop" in check("-n", "shop").stdout


def test_a_broken_rule_of_a_crd_is_a_conflict(written: Path) -> None:
    edit(written / "rules.yaml", "name: uat", "name: u.at")
    assert any("rules.yaml cannot be applied" in each for each in conflicts(check()))


def test_a_large_file_in_a_folder_is_named(written: Path) -> None:
    with (written / "large.yaml").open("wb") as file:
        file.truncate(17 << 20)
    assert "process/large.yaml cannot be read: it is larger than 16 MiB" in check().stderr


def test_a_kubeconfig_without_a_context_does_not_stop_init(folder: Path) -> None:
    Path("config").write_text("{apiVersion: v1, kind: Config}")
    command = ["--kubeconfig", "config", "process", "init", "process", "--team", "payments", *NO_HELM]
    assert CliRunner().invoke(cli, ["--context", "misspelled", *command]).exit_code == 2
    result = CliRunner().invoke(cli, command)
    assert (result.exit_code, "not compared" in result.stderr, (folder / "rules.yaml").exists()) == (0, True, True)
    assert "add --offline" in CliRunner().invoke(cli, ["--kubeconfig", "config", "process", "check", "process"]).stderr


def test_the_embedded_cluster_has_somebody_for_each_role_of_the_company(written: Path) -> None:
    bindings = yaml.safe_load_all((written / "people.yaml").read_text())
    groups = {subject["name"] for each in bindings for subject in each["subjects"]}
    assert groups <= {group for person in DEMO_PEOPLE for group in person.groups}


def test_a_check_of_nothing_does_not_pass(folder: Path) -> None:
    assert "cannot be read" in check().stderr
    folder.mkdir()
    assert "has no rules" in check().stderr
    assert run(NoCluster(), "process", "check", "--offline").exit_code == 2
    assert run(FakeApi(), "process", "check").exit_code == 3


def test_a_cluster_that_cannot_be_read_fails_the_check(written: Path) -> None:
    result = run(NoCluster(), "process", "check", str(written))
    assert result.exit_code == 5
    assert "add --offline" in result.stderr


def shop() -> FakeApi:
    production = environment("production", "Production", changeControl={"normal": {"approvals": [{"role": "cab"}]}})
    production["metadata"]["namespace"] = "shop"
    api = FakeApi(production)
    api.rbac = {"clusterroles": [READER]}
    return api


def test_a_baseline_that_closes_an_existing_stack_is_reported_before_it_is_applied() -> None:
    api = shop()
    written, checked = init(*BASICS, api=api), run(api, "process", "check", "process")
    assert (written.exit_code, checked.exit_code) == (0, 1)
    assert conflicts(written) == conflicts(checked)
    conflict, unreported = conflicts(checked)
    assert "shop/production: nobody may report performance" in unreported
    assert conflict.startswith("Environment shop/production: it is not ready")
    assert "count is 1: must be at least 2" in conflict
    assert "Environment shop/production needs 2 cab" in checked.stdout
    assert api.writes == []


def test_without_the_right_to_read_rbac_nobody_is_reported_missing(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(_: str) -> None:
        raise ForbiddenError("forbidden")

    api = shop()
    assert "but nobody can give that in shop" in run(api, "process", "check").stdout
    monkeypatch.setattr(api, "items", refuse)
    result = run(api, "process", "check")
    assert result.exit_code == 0
    assert "not checked whether enough people can approve" in result.stderr


def test_only_files_that_differ_from_the_cluster_are_to_be_applied(written: Path) -> None:
    api = FakeApi(*rules_of(written))
    api.rbac = {"clusterrolebindings": parsed((written / "people.yaml").read_text())}
    files = (str(written / "rules.yaml"), str(written / "people.yaml"))
    assert data(run(api, "process", "check", *files, "-o", "json"))["commands"] == []
    edit(written / "rules.yaml", "soak: 24h", "soak: 48h")
    report = data(run(api, "process", "check", *files, "-o", "json"))
    assert report["commands"] == ["kubectl apply -f process/rules.yaml"]
    assert report["notes"][-1]["message"] == "process/rules.yaml replaces the version in the cluster"


# Approving


def baseline(**status: Any) -> dict[str, Any]:
    spec = {"tier": "Production", "governance": {"approvals": [{"role": "cab", "count": 2}]}}
    return obj("Environment", "production", spec, {"approvals": [], **status}, namespace=ROOT)


COUNTED = {"observedGeneration": 1, "planDigest": DIGEST, "approvalsSummary": "0/2 cab"}
WAITING = {**COUNTED, "missingApprovals": [{"role": "cab", "count": 2}]}


def test_approve_waits_for_the_operator_shows_the_rule_and_decides_once() -> None:
    api = FakeApi(baseline())
    result = run(api, "process", "approve", "--yes", clock=Clock(lambda _: api.put(baseline(**WAITING))))
    assert result.exit_code == 0, result.output
    assert re.search(r"Tier: It .*Production", result.stdout)
    (entry,) = api.objects["Environment", ROOT, "production"]["status"]["approvals"]
    assert (entry["by"], entry["role"], entry["planDigest"]) == ("alice", "cab", DIGEST)
    assert "no rule waits" in run(api, "process", "approve", "--yes").stdout
    assert len(api.writes) == 1


def test_approve_asks_and_leaves_other_roles_alone() -> None:
    api = FakeApi(baseline(**WAITING))
    assert run(api, "process", "approve").exit_code == 2
    run(api, "process", "approve", stdin="n\n", terminal=True)
    assert "no rule waits" in run(api, "process", "approve", "--role", "ecab", "--yes").stdout
    assert api.writes == []


def test_approve_names_the_rule_that_no_operator_processes() -> None:
    result = run(FakeApi(baseline()), "process", "approve", "--yes", "--timeout", "2s")
    assert result.exit_code == 4
    assert "has not processed Environment lockflight-system/production" in result.stderr


def test_a_rejected_rule_is_a_conflict() -> None:
    rejected = {"type": "Approved", "status": "False", "reason": "RulesRejected", "lastTransitionTime": Clock().now()}
    result = run(FakeApi(baseline(**COUNTED, conditions=[rejected])), "process", "check")
    assert "was rejected" in conflicts(result)[0]


# Rehearsing


def test_a_rehearsal_changes_only_dates_and_lists_each_difference(written: Path) -> None:
    before, clock = (written / "rules.yaml").read_text(), Clock()
    clock.time = clock.time.replace(month=12, day=27)
    result = run(NoCluster(), "process", "rehearse", "process", clock=clock)
    assert (written / "rules.yaml").read_text() == before
    (calendar, production), (real_calendar, *_, real_production, _, _) = parsed(result.stdout), rules_of(written)
    assert production["spec"] | {"soak": "24h"} == real_production["spec"]
    different = {field for field, value in calendar["spec"].items() if value != real_calendar["spec"][field]}
    assert different == {"movedTrains", "cab", "changeWindows", "criticalDates"}
    for said in ("train 2027.01 may enter", "no freeze year-end", "no lead time", "no change window", "no soak of 24h"):
        assert said in result.stderr


def test_a_freeze_that_is_not_in_the_way_stays_and_a_train_can_be_named(written: Path) -> None:
    spec = parsed(run(NoCluster(), "process", "rehearse", "process", "--train", "2027.02").stdout)[0]["spec"]
    assert [each["name"] for each in spec["criticalDates"]] == ["year-end"]
    assert spec["movedTrains"][-1]["name"] == "2027.02"
    assert "the next ones are 2027.01" in run(NoCluster(), "process", "rehearse", "process", "--train", "x").stderr


def test_the_operator_has_no_setting_for_its_clock() -> None:
    schema = (REPOSITORY / "charts/lockflight/values.schema.json").read_text()
    names = [*Settings.model_fields, *re.findall(r'"(\w+)": *\{', schema)]
    assert [name for name in names if re.search(r"clock|rehears|fake|travel|^now|today", name, re.IGNORECASE)] == []
    # Only a caller in Python can pass another clock, and the entry point passes none.
    entry_point = (REPOSITORY / "operator/lockflight/main.py").read_text()
    assert set(re.findall(r"(?<!def )\bmain\((.*?)\)", entry_point)) == {""}
