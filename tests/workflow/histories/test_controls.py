"""The controls of the process document follow from the rules, the guard, and what the reader may read."""

import json
import re
from collections.abc import Sequence
from functools import cache
from pathlib import Path
from typing import Any

import pytest

from lockflight.admission import guard
from lockflight.admission.writers import Guard
from lockflight.api.kinds import AUDIT_RECORD
from lockflight.cli.rules.process_sources import rbac_after_applying, read_files
from lockflight.insight.common.document import Table
from lockflight.insight.rules.strategy.controls import CONTROLS
from lockflight.insight.rules.strategy.history import describe_history
from lockflight.operations.common.errors import ForbiddenError
from tests.documents import ROOT as REPOSITORY
from tests.integration.admission.attacks import ATTACKS
from tests.unit.cli.fakes import Clock, FakeApi, data, run
from tests.workflow.company import HELM, Company, live
from tests.workflow.reviews import URL
from tests.workflow.world import ROOT

_DEFICIENT = "test_a_deficient_change_misses_the_train"
_EARLY = "test_a_release_does_not_enter_uat_ahead_of_its_train"
_UNTESTED = "test_a_release_that_has_not_passed_integration_enters_nothing_later"
BREACHES = {
    "1.1": _UNTESTED,
    "1.3": "test_an_attack_is_refused",
    "2.7": "test_an_image_that_was_not_tested_does_not_enter_production",
    "2.14": _UNTESTED,
    "2.15": "test_a_release_without_the_sign_off_of_system_test_does_not_enter_uat",
    "2.17": _DEFICIENT,
    "2.18": _DEFICIENT,
    "2.19": "test_a_namespace_of_another_environment_takes_no_release",
    "3.1": "test_a_release_that_breaches_nothing_waits_only_for_its_train",
    "3.3": _EARLY,
    "3.4": "test_a_release_takes_its_train_and_only_a_hotfix_passes_the_year_end_freeze",
    "3.5": _EARLY,
    "3.6": _EARLY,
    "3.7": "test_an_approved_release_without_the_sign_off_of_uat_misses_the_train",
    "4.1": "test_a_standard_change_that_exceeds_its_pattern_is_not_deployed",
    "4.2": "test_a_standard_change_waits_for_its_window",
    "4.3": _DEFICIENT,
    "4.4": _DEFICIENT,
    "4.7": "test_a_release_without_a_change_misses_the_train",
    "5.1": _DEFICIENT,
    "5.2": "test_an_edit_that_lowers_the_quorum_does_not_count_until_it_is_approved",
}
"""The test that tries the breach of each control that the generated rules prevent. That of 1.3 needs an API server."""
WITH_REVIEWS = dict.fromkeys(
    ("2.1", "2.2", "2.13"), "test_with_reviews_the_git_server_refutes_a_direct_push_a_branch_and_a_tag"
)
WITH_OWN_CHECKS = dict.fromkeys(
    ("2.8", "2.9", "2.10", "2.11", "2.12"), "test_a_release_that_fails_a_check_of_lockflight_goes_no_further"
)

_RBAC: list[Any] = []


@pytest.fixture
async def company(tmp_path: Path) -> Company:
    return await live(tmp_path)


@cache
def _guard_bindings(**enforcement: str) -> list[Any]:
    settings = Guard.model_validate({"enforcement": enforcement}) if enforcement else Guard()
    objects = (each for in_file in guard.policies(settings) for each in in_file)
    return [each for each in objects if each["kind"] == "ValidatingAdmissionPolicyBinding"]


class Auditor(FakeApi):
    """Reads the company's objects, the rights of its files, and the guard of the chart."""

    def __init__(self, company: Company, **enforcement: str) -> None:
        super().__init__(*(json.loads(json.dumps(raw)) for raw in company.cluster.all_raw()))
        _RBAC[:] = _RBAC or rbac_after_applying(read_files([str(company.folder)], ROOT, HELM, ROOT), ROOT, HELM) or ()
        for each in _RBAC:
            self.rbac.setdefault(f"{each['kind'].lower()}s", []).append(each)
        self.spaces = {
            name: {"name": name, "labels": dict(each.labels)} for name, each in company.cluster.namespaces.items()
        }
        self.rbac["namespaces"] = [{"metadata": each} for each in self.spaces.values()]
        self.rbac["validatingadmissionpolicybindings"] = _guard_bindings(**enforcement)
        self.clock = Clock()
        self.clock.time = company.clock.now()

    def spec(self, name: str, namespace: str = ROOT, kind: str = "Environment") -> dict[str, Any]:
        """To edit. The rule counts as approved like that."""
        rule = self.objects[kind, namespace, name]
        for field in ("approvedSpec", "inForce"):
            rule["status"].pop(field, None)
        return rule["spec"]

    def written(self) -> str:
        result = run(self, "report", "process", clock=self.clock)
        assert result.exit_code == 0, result.output
        return result.stdout

    def controls(self) -> dict[str, list[tuple[str, str]]]:
        return controls_in(run(self, "report", "process", "-o", "json", clock=self.clock))


class Developer(Auditor):
    """May read only Lockflight's rules."""

    def items(self, path: str) -> Sequence[Any]:
        raise ForbiddenError(path)

    def list(self, kind: Any, namespace: str | None, selector: str | None = None) -> Sequence[Any]:
        if kind is AUDIT_RECORD:
            raise ForbiddenError(kind.plural)
        return super().list(kind, namespace, selector)


def controls_in(result: Any) -> dict[str, list[tuple[str, str]]]:
    """By number: what becomes of a breach, and how."""
    found: dict[str, list[tuple[str, str]]] = {}
    blocks = (block for section in data(result)["sections"] for block in section["blocks"])
    for row in (row for block in blocks for row in block.get("table", ()) if "No." in row):
        found.setdefault(row["No."], []).append((row["A breach is"], row["How"]))
    return found


def those(controls: dict[str, list[tuple[str, str]]], breach: str) -> set[str]:
    return {number for number, rows in controls.items() if any(each == breach for each, _ in rows)}


async def test_each_control_that_is_called_prevented_has_a_test_that_tries_the_breach(company: Company) -> None:
    auditor = Auditor(company)
    controls = auditor.controls()
    assert list(controls) == list(CONTROLS)
    assert those(controls, "Prevented") == BREACHES.keys()
    assert (those(controls, "Unknown"), those(controls, "Not checked")) == (set(), {"1.2", "1.3", "2.1", "2.8", "3.2"})

    job = {"template": {"spec": {"template": {}}}}
    checks = [{"name": name, "job": job} for name in ("e2e", "regression", "performance", "security")]
    for name in ("integration", "system-test"):
        auditor.spec(name)["exit"] = {"verification": checks}
    for name in ("system-test", "production"):
        auditor.spec(name)["entry"] |= {"repositories": [URL], "reviews": {}}
    tests = BREACHES | WITH_REVIEWS | WITH_OWN_CHECKS
    assert those(auditor.controls(), "Prevented") == tests.keys()

    files = ("workflow/histories/test_breaches.py", "workflow/test_process.py", "integration/admission/test_attacks.py")
    source = "".join((REPOSITORY / "tests" / each).read_text() for each in files)
    assert set(tests.values()) <= set(re.findall(r"def (test_\w+)\(", source))
    assert any(attack.policy == "guard" and attack.who == "admin" for attack in ATTACKS)


async def test_helm_tests_prevent_nothing_and_do_not_count_once_they_ran_nothing(company: Company) -> None:
    auditor = Auditor(company)
    auditor.spec("integration")["exit"] = {"verification": [{"name": "e2e", "helmTest": {}}]}
    ((breach, how),) = auditor.controls()["2.8"]
    assert (breach, "A chart without tests is recorded as that, and moves on." in how) == ("Detected", True)
    auditor.objects["Environment", "payments", "integration"]["status"]["targets"][0]["noTests"] = ["e2e"]
    ((breach, how),) = auditor.controls()["2.8"]
    assert (breach, "ran nothing for payments-1.0.0" in how) == ("Not checked", True)


async def test_what_ci_types_or_reports_is_somebodys_word(company: Company) -> None:
    controls = Auditor(company).controls()
    assert controls["2.1"] == [("Not checked", "Reviews of pull requests are off: no rule sets entry.reviews.")]
    assert {"2.2", "2.4", "2.12", "2.13", "4.5"} <= those(controls, "Declared")
    assert "Those who create releases may report it themselves." in controls["2.12"][0][1]
    assert controls["1.1"][0][1].endswith("hotfix may skip integration. An approved emergency may skip uat.")


async def test_a_control_is_not_checked_once_its_rule_is_gone(company: Company) -> None:
    auditor = Auditor(company)
    before = auditor.controls()
    calendar = auditor.spec("releases", kind="ReleaseCalendar")
    for field in ("sprint", "train", "movedTrains", "changeWindows", "hotfix"):
        del calendar[field]
    calendar["criticalDates"][0]["tiers"] = ["UAT"]
    auditor.spec("system-test")["entry"]["taggedOnly"] = False
    auditor.spec("system-test", "payments")["promotesFrom"] = []
    for name in ("uat", "production"):
        auditor.spec(name)["entry"] |= {"branches": ["main", "feature/*"], "evidence": []}
    auditor.spec("system-test")["entry"]["branches"] = ["*"]
    lost = those(auditor.controls(), "Not checked") - those(before, "Not checked")
    assert lost == {"1.1", "2.2", "2.11", "2.13", "2.14", "3.1", "3.3", "3.4", "3.5", "3.6", "4.2"}


async def test_a_way_around_an_environment_is_a_way_around_its_controls(company: Company) -> None:
    auditor = Auditor(company)
    auditor.spec("production", "payments").update(promotesFrom=["uat", "integration"], require="Any")
    auditor.spec("production")["require"] = "Any"
    assert those(auditor.controls(), "Not checked") & {"1.1", "2.4", "2.6", "3.7"} == {"1.1", "2.6", "3.7"}


def _in_production(auditor: Auditor) -> tuple[str, str]:
    (row,) = (each for each in auditor.controls()["1.3"] if "production" in each[1].partition(":")[0])
    return row


async def test_changes_by_hand_are_prevented_only_where_the_guard_refuses_them(company: Company) -> None:
    assert [(breach, how.partition(":")[0]) for breach, how in Auditor(company).controls()["1.3"]] == [
        ("Not checked", "In integration and system-test"),
        ("Prevented", "In uat and production"),
    ]
    assert _in_production(Auditor(company, Production="Audit"))[0] == "Detected"

    auditor = Auditor(company)
    namespace = auditor.spaces["payments-production"]
    namespace["annotations"] = {"lockflight.dev/guard-writers": "group:sre restart,scale deployments.apps"}
    assert _in_production(auditor)[0] == "Prevented"
    namespace["annotations"] = {"lockflight.dev/guard-writers": "group:sre update deployments.apps"}
    assert "The guard lets group sre write." in _in_production(auditor)[1]
    namespace["annotations"], namespace["labels"] = {}, {}
    assert _in_production(auditor)[0] == "Detected"


@pytest.mark.parametrize("cause", ["cluster", "files", "self-test"])
async def test_a_guard_that_cannot_be_confirmed_is_unknown(company: Company, cause: str) -> None:
    auditor = Auditor(company)
    if cause == "cluster":
        auditor.spec("production", "payments")["target"] = {"cluster": "east"}
    elif cause == "files":
        auditor.rbac["validatingadmissionpolicybindings"] = []
    else:
        conditions = auditor.objects["Environment", "payments", "uat"]["status"]["conditions"]
        (enforced,) = (each for each in conditions if each["type"] == "AdmissionEnforced")
        enforced.update(status="False", reason="PoliciesNotEnforced")
        assert {"2.15", "2.17", "3.7", "4.1", "5.1", "5.2"} <= those(auditor.controls(), "Unknown")
    breach, how = _in_production(auditor)
    assert (breach, cause in how) == ("Unknown", True)


async def test_it_says_what_its_reader_may_not_read(company: Company) -> None:
    developer = Developer(company)
    assert those(developer.controls(), "Unknown") == {"1.3"}
    written = developer.written()
    assert "no right to read the audit trail, who holds which role, the admission policies, and the names" in written
    assert "It is unknown who holds the roles" in written
    assert "The earlier versions are unknown" in written
    assert "no right to read" not in Auditor(company).written()


async def test_it_names_holders_their_access_and_duties_that_are_combined(company: Company) -> None:
    auditor = Auditor(company)
    binding = {
        "metadata": {"name": "by-hand", "namespace": "payments"},
        "roleRef": {"kind": "ClusterRole", "name": "lockflight-cab"},
        "subjects": [{"kind": "Group", "name": "payments-developers"}],
    }
    everything = {"metadata": {"name": "all"}, "rules": [{key: ["*"] for key in ("apiGroups", "resources", "verbs")}]}
    admins = {"roleRef": {"kind": "ClusterRole", "name": "all"}, "subjects": [{"kind": "User", "name": "ada"}]}
    auditor.rbac["rolebindings"].append(binding)
    auditor.rbac["clusterroles"].append(everything)
    auditor.rbac["clusterrolebindings"].append({"metadata": {"name": "admins"}, **admins})
    grant = {"namespace": "payments-production", "subject": "User max", "level": "Edit", "via": "RoleBinding max"}
    auditor.objects["Environment", "payments", "production"]["status"]["access"] = [grant]
    written = auditor.written()
    assert "| Group payments-qa | payments | sign off as qa |" in written
    assert "| Group release-managers | all stacks | raise changes; promote; move trains;" in written
    assert "Group payments-developers may create releases; raise changes; approve as cab; report the tests" in written
    assert "User ada may create releases; edit rules; open emergency access." in written
    assert "Group cab may" not in written
    assert re.search(r"^\| User max \| payments \|.* \| Edit \|$", written, re.MULTILINE)


async def test_the_history_has_each_version_that_took_effect(company: Company) -> None:
    assert "shows no edit that has taken effect" in Auditor(company).written()
    await company.edit_rule("Environment", "production", soak="1h")
    await company.edit_rule("Environment", "production", soak="2h")
    await company.until("2027-02-04")
    await company.approve_rules()
    await company.edit_rule("Environment", "production", soak="3h")
    await company.edit_rule("Environment", "integration", timeout="5m")
    rows = re.findall(r"^\| Minimum rules for tier (.*) \|$", _history(company), re.MULTILINE)
    board = "carl (cab), cora (cab)"
    assert [row.split(" | ")[:6] for row in rows] == [
        ["Integration", "2", "2027-02-04 10:00 CET", "petra", "nobody", "-"],
        # The second edit has no stamp of its own, and the creator is never listed as an editor.
        [
            "Production",
            "3",
            "2027-02-01 10:00 CET",
            "petra; not known (platform or petra)",
            board,
            "2027-02-04 10:00 CET",
        ],
        ["Production", "1", "2027-01-11 10:00 CET", "platform", board, "2027-01-11 10:00 CET"],
        ["Integration", "1", "2027-01-11 10:00 CET", "platform", "nobody", "-"],
    ]
    assert re.search("Soak time: It must .* for 2 hours, .* Before: It must .* for 24 hours, ", rows[1])


def _history(company: Company) -> str:
    return Auditor(company).written().rpartition("History of versions")[2]


async def test_the_history_has_the_sentences_that_were_approved_but_no_values(company: Company) -> None:
    await company.edit_rule("Environment", "production", soak="1h", autoRetries=2, values={"password": "hunter2"})
    sentences = re.findall(r"(?:before|after): +(.*\.)$", await company.run("carl", "process approve"), re.MULTILINE)
    await company.run("cora", "process approve")
    history = _history(company)
    assert [each in history for each in sentences] == [True] * 3
    assert ("Values, password changed." in history, "hunter2" in history) == (True, False)
    assert "| Minimum rules for tier Production | 2 | petra | carl (cab), cora (cab) |" in Auditor(company).written()


@pytest.mark.parametrize(("edits", "said"), [(["1h"], "Before: It must"), (["2h", "1h"], "What changed is not known")])
async def test_the_history_does_not_guess_what_has_moved_to_the_archive(
    company: Company, edits: list[str], said: str
) -> None:
    for soak in edits:
        await company.edit_rule("Environment", "production", soak=soak)
    await company.approve_rules()
    kept = [each for each in company.records() if each.spec.key == f"generation/{len(edits) + 1}"]
    table = next(
        each for each in describe_history(kept, [ROOT], company.clock.now(), titles=None) if isinstance(each, Table)
    )
    ((*_, changes),) = table.rows
    assert said in changes


async def test_it_says_what_cluster_administrators_can_remove(company: Company) -> None:
    assert "Cluster administrators can remove all of these protections" in Auditor(company).written()


async def test_the_history_has_a_moved_train_but_no_hold(company: Company) -> None:
    await company.run("petra", "train move --to 2027-02-24T09:00 --reason Later")
    await company.approve_rules()
    await company.run("jo", "train hold --reason 'No go'")
    await company.run("jo", "train unhold")
    rows = re.findall(r"^\| ([^|]+) \| (\d) \|", _history(company), re.MULTILINE)
    assert rows == [("Calendar releases", "2"), ("Calendar releases", "1")]


async def test_a_draft_has_the_same_controls_and_holders_but_knows_no_guard(company: Company) -> None:
    result = company.read("report", "process", str(company.folder), "--helm", HELM, "-o", "json")
    draft, installed = controls_in(result), Auditor(company).controls()
    assert [number for number in CONTROLS if draft[number] != installed[number]] == ["1.3"]
    assert {breach for breach, _ in draft["1.3"]} == {"Unknown"}
    assert "approve as ecab" in result.stdout
