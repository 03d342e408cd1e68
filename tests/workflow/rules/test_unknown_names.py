"""A name that matches nothing is never silent, stops nothing, and is forgotten once the thing exists."""

import re

import pytest

from lockflight.api.kinds import BY_NAME, LIVING
from lockflight.crdgen import structural
from lockflight.policy.rules.unknown_names import FIELDS, Reference, references_of
from tests.documents import ROOT as REPOSITORY
from tests.documents import parsed
from tests.integration.api.objects import full
from tests.unit.cli.fakes import FakeApi, run
from tests.workflow.bank import BOARD
from tests.workflow.company import HELM, _rendered_stack, live

NOT_CHECKED = {
    "it gives the name": """Release.application Release.components.name Release.components.data.name
        Environment.exit.verification.name Environment.soakMetrics.name Environment.watch.metrics.name
        Environment.entry.trust.keys.name Environment.entry.trust.sigstore.identities.name
        ReleaseCalendar.cab.meetings.name ReleaseCalendar.changeWindows.name ReleaseCalendar.criticalDates.name""",
    "the API server refuses a wrong one": "Release.environments.components Environment.clusters",
    "the operator writes it": "ChangeRequest.unauthorized.application",
    "a type of evidence, which any build may bring": """Release.evidence.type Environment.entry.evidence
        Environment.entry.bought.evidence Environment.entry.signed Environment.entry.waivable
        Environment.entry.trust.keys.types
        Environment.entry.trust.sigstore.identities.types""",
    "it is for all stacks, and a wrong one exempts nothing": "Environment.entry.bought.application",
    "it is for all stacks, whose checks differ": "Environment.entry.bought.verification",
    "it names something else": """ChangeRequest.externalRefs.system ChangeSystem.extraFields
        ReleaseCalendar.cab.minLeadTime Environment.deployer.clusters.name Environment.deployer.clusters.runsIn
        Environment.deployer.runsIn Environment.entry.artifacts.signers Environment.entry.trust.sigstore.identities.root
        Environment.exit.verification.metrics.server Environment.soakMetrics.server Environment.watch.metrics.server
        Environment.target.cluster Environment.target.clusters Environment.target.wildcardRoles""",
}
FREEZE = {"reason": "Audit", "start": "2027-06-01T00:00:00", "end": "2027-06-02T00:00:00", "timeZone": "Etc/UTC"}


def fields_with_names(schema, path):
    """Each map, each short name, and each text that is called like one of the things that can be named."""
    for name, field in schema.get("properties", {}).items():
        yield from fields_with_names(field, f"{path}.{name}")
    if entries := schema.get("items") or schema.get("additionalProperties"):
        yield from fields_with_names(entries, path)
    is_label = schema.get("maxLength") == 40 and schema.get("pattern", "").startswith("^[a-z")
    is_called_so = re.search(r"(?i)(environment|application|component|role|verification)(s|Ref\.name)?$", path)
    if "additionalProperties" in schema or is_label or (is_called_so and "maxLength" in schema):
        yield path


def test_every_field_with_a_name_is_checked_or_has_a_reason():
    specs = {
        kind.name: structural(kind.model, without=frozenset({"metadata"}))["properties"]["spec"] for kind in LIVING
    }
    found = {path for kind, spec in specs.items() for path in fields_with_names(spec, kind)}
    checked = {Reference(*each, "").field.replace("spec", kind, 1) for kind in FIELDS for each in FIELDS[kind].items()}
    assert found == checked | set(" ".join(NOT_CHECKED.values()).split())


@pytest.mark.parametrize("kind", FIELDS)
def test_every_field_is_read(kind):
    metadata = {"metadata": {"name": "example", "namespace": "payments"}}
    examples = (BY_NAME[kind].model.model_validate(each | metadata) for each in full(kind))
    assert {each.path for example in examples for each in references_of(example)} == set(FIELDS[kind])


def grant(company, namespace, *roles):
    kind, rules = (
        "Role" if namespace else "ClusterRole",
        [{"resources": ["approvalroles"], "resourceNames": list(roles)}],
    )
    company.cluster.rbacs[namespace, kind, roles[0]] = {"kind": kind, "metadata": {"name": roles[0]}, "rules": rules}


@pytest.fixture
async def company(tmp_path):
    """With the Roles that the charts install."""
    company = await live(tmp_path)
    grant(company, "", "cab", "ecab")
    for each in parsed(_rendered_stack((tmp_path / "teams/payments.yaml").read_text())):
        if each["kind"] == "Role":
            company.cluster.rbacs[each["metadata"]["namespace"], "Role", each["metadata"]["name"]] = each
    await company.restart()
    assert warnings(company) == {}
    return company


def warnings(company):
    return {
        raw["metadata"]["name"]: each["message"]
        for raw in company.cluster.all_raw()
        for each in raw.get("status", {}).get("conditions", ())
        if each["type"] == "NamesKnown"
    }


async def test_a_misspelled_environment_that_stops_nothing_gets_a_warning(company):
    entries = {"prodution": {"values": {"host": "db"}}, "uat": {}, "production": {}}
    release = await company.tested("1.1.0", environments=entries)
    await company.ask("chg", release, "HelmRollback")
    await company.settle()
    said = "spec.environments: environment prodution does not exist (did you mean production?)"
    assert warnings(company) == {release: said}
    assert company.events.reasons.count("NameUnknown") == 1
    assert "no known obstacles in any" not in str(await company.raw("Release", release))


async def test_the_approvers_of_an_edit_and_process_check_are_told(company):
    await company.edit("Environment", "production", applications={"paymnets": {"values": {"host": "db"}}})
    await company.settle()
    said = "application paymnets has no release or namespace (did you mean payments?)"
    for line in ("process check", "cab agenda", "rule approve lfenv/production --role cab"):
        assert said in " ".join((await company.run(BOARD[0], line)).split()), line


async def test_a_warning_ends_when_the_thing_comes(company):
    override = {"approvals": [{"role": "cabb"}]}
    await company.create("FreezeWindow", "audit", FREEZE | {"applications": ["cards"], "override": override})
    await company.settle()
    assert "cards has no release or namespace (known: payments)" in warnings(company)["audit"]
    company.cluster.put_namespace("cards-uat", stack="payments", environment="uat", tier="UAT")
    await company.settle()
    assert re.fullmatch(r"spec.override.approvals.role: [^;]* \(did you mean cab\?\)", warnings(company)["audit"])
    grant(company, "payments", "cabb")
    await company.advance(minutes=1)
    await company.edit("FreezeWindow", "audit", reason="Yearly audit")
    await company.settle()
    assert warnings(company) == {}


async def test_a_role_that_comes_with_its_rule_is_no_alarm(company):
    grant(company, "payments", "risk")
    await company.create("FreezeWindow", "audit", FREEZE | {"override": {"approvals": [{"role": "risk"}]}})
    await company.settle()
    assert "NameUnknown" not in company.events.reasons


async def test_the_other_kinds_keep_their_warning(company):
    later = {"start": "2027-06-01T00:00:00Z", "end": "2027-06-02T00:00:00Z"}
    mistakes = {
        "ChangeSystem": {"defaultRole": "cabb"},
        "Delegation": {"roles": ["cabb"], "revoke": None, **later},
        "Notifier": {"asks": ["cabb"]},
        "ReleaseCalendar": {
            "hotfix": {"tiers": ["UAT", "Production"], "approvals": [{"role": "cabb"}], "backMergeWithin": "1h"}
        },
    }
    for kind, fields in mistakes.items():
        await company.create(kind, kind.lower(), full(kind)[0]["spec"] | fields)
    await company.settle()
    await company.restart()
    assert all("did you mean cab?" in warnings(company)[kind.lower()] for kind in mistakes)
    assert company.events.reasons.count("NameUnknown") == len(mistakes)


def notes(*paths):
    result = run(FakeApi(), "process", "check", *map(str, paths), "--offline", "--helm", HELM)
    assert result.exit_code in (0, 1), result.output
    return [line for line in result.stdout.splitlines() if "according to these files" in line]


def test_process_check_finds_typos_in_files_and_none_in_a_new_process(tmp_path):
    run(FakeApi(), "process", "init", str(tmp_path), "--team=pay=api,worker", "--offline", "--helm", HELM)
    rules = tmp_path / "rules.yaml"
    assert notes(tmp_path) == notes(rules) == []
    rules.write_text(rules.read_text().replace("worker]", "wroker]", 1).replace("role: ecab", "role: e-cab"))
    assert sorted(re.findall(r"did you mean (\w+)", str(notes(tmp_path)))) == ["ecab", "worker"]


def test_the_example_raises_no_false_alarm():
    """One release requires the application ledger, which is not part of the example."""
    said = notes(REPOSITORY / "manifests/examples/regulated-bank")
    assert set(re.findall(r"spec\.[\w.]+: \w+ \w+", str(said))) <= {"spec.requires.application: application ledger"}
