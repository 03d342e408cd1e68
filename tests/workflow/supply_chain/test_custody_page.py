"""The way from a pull request to the audit, as docs/custody.md prints it."""

import re
import shlex
from pathlib import Path

import yaml

from tests.fakes.git_stand_ins import TOKEN, GitHubStandIn
from tests.workflow.custody import Audited
from tests.workflow.terminal import run_as
from tests.workflow.world import PRODUCTION

PAGE = (Path(__file__).parents[3] / "docs/custody.md").read_text(encoding="utf-8")
EXAMPLE = PAGE.partition("## From a pull request")[2].partition("\n## ")[0]


async def test_the_page_leads_from_a_pull_request_to_the_audit(fake, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "login").mkdir()
    (tmp_path / "login/token").write_text(TOKEN)
    async with GitHubStandIn() as github:
        bank = Audited(fake, github.git)
        repository, bank.server = bank.repository, github.connect()
        text = re.sub(r"\b[0-9a-f]{40}\b", repository.first, EXAMPLE).replace("github.com", "git.example")
        rules, check, refusal, create, propose, approve, audit, _ = re.findall(r"```\w+\n(.*?)```", text, re.DOTALL)

        async def run(person, block, expected=0):
            for line in block.replace("\\\n", " ").replace("$COMMIT", repository.branches["main"]).splitlines():
                result = await run_as(fake, person, shlex.split(line)[1:])
                assert result.exit_code == expected, result.output
                await bank.settle()
            return " ".join(result.output.split())

        await fake.environment("production", PRODUCTION | yaml.safe_load(rules))
        written, check = repository.push("limits", "dana"), f"{check.strip()} --api-url {github.url}"
        number = repository.open("limits", "dana")
        assert " ".join(refusal.split()) in await run("ci", check, expected=1)
        repository.review(number, "rita")
        await run("ci", check)
        merged = repository.merge(number)
        await run("ci", create)
        await run("jo", propose)
        assert re.search(r'sees "(.*?)"', text)[1] in await run("alice", approve)
        await bank.compare()
        told = await run("audra", audit)
    assert f"{merged[:12]} #1" in told
    assert f"{written[:12]} #1 dana <dana@bank.example> Reviewed rita" in told
