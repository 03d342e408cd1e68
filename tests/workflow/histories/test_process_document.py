"""The process document of a company under the generated rules says what its gates do."""

from pathlib import Path

import pytest

from tests.unit.cli.fakes import FakeApi, run
from tests.workflow.company import HELM, Company, live


@pytest.fixture
async def company(tmp_path: Path) -> Company:
    return await live(tmp_path)


def _document(company: Company, *options: str) -> str:
    result = company.read("report", "process", *options)
    assert result.exit_code == 0, result.output
    return result.stdout


async def test_it_has_the_rules_in_force_and_their_approvers_but_no_edit_that_waits(company: Company) -> None:
    await company.edit_rule("Environment", "production", soak="1h")
    written = _document(company)
    assert "before for 24 hours, verified" in written
    assert "before for 1 hour" not in written
    assert "for tier Production | 1 | platform | carl (cab), cora (cab) | 2027-01-11 10:00 CET |" in written
    assert "Minimum rules for tier Production: version 1 stays in force until version 2 is approved." in written
    assert "| 2027.02 | Mon 2027-02-15 17:00 | Tue 2027-02-16 09:00 | Tue 2027-02-23 09:00 |" in written
    assert "from December 20 through January 3 of every year" in written
    assert "Level View is granted to group payments-developers." in written

    await company.approve_rules()
    written = _document(company, "-n", "payments")
    assert "before for 1 hour, verified" in written
    assert "| Minimum rules for tier Production | 2 | petra | carl (cab), cora (cab) | 2027-02-01" in written


async def test_rules_that_were_never_approved_are_not_presented_as_in_force(tmp_path: Path) -> None:
    company = Company(tmp_path, "2027-01-11T09:00")
    await company.settle()
    written = _document(company)
    assert "The rules of production of payments are not approved" in written
    assert "| Calendar releases | 1 | platform | Not approved: it lacks 2 approvals from role cab |" in written
    assert "Pattern patch-upgrade" not in written


async def test_a_folder_gives_a_draft_with_the_same_sentences(company: Company) -> None:
    draft = company.read("report", "process", str(company.folder), "--helm", HELM)
    assert "It is a draft" in draft.stdout

    def rules(text: str) -> str:
        return text[text.index("\n## 1.") : text.index("\n## 5.")]

    assert rules(draft.stdout) == rules(_document(company))


def test_a_stack_without_environments_has_no_document() -> None:
    result = run(FakeApi(), "-n", "cards", "report", "process")
    assert (result.exit_code != 0, "cards has no environments: name a stack" in result.output) == (True, True)
