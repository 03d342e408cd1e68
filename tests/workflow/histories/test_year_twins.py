"""The same year, with a build from CI before each release, has the same answers with the shortest retention."""

import shlex

from lockflight.workflow.audit.helm_comparison import RecordComparer
from tests.workflow.histories.test_year import (
    TEAMS,
    approve_rollback,
    build,
    new_company,
    play_year,
    roll_back,
    work_by_day,
)
from tests.workflow.retention import as_folder
from tests.workflow.terminal import run_as
from tests.workflow.twins import Twin, differences, with_few_promotions_kept

DAYS_PER_RESTART = 15
LONG_AGO = "1.9.0"


async def merge(company, version):
    await company.build(company.stack, f"{version}-ci.1", source={"branch": "main", "authors": [f"dev-{version}"]})


def with_builds(work):
    for steps in work.values():
        steps[:0] = [(team, merge, version, {}) for team, step, version, _ in steps if step is build]
    return work


async def play(folder, first: Twin | None = None) -> Twin:
    """The ``first`` one has retention, and says which reports are about pruned objects."""
    folder.mkdir()
    company = new_company(folder)
    twin = Twin(company, has_retention=first is None)
    await company.restart()
    async for day in play_year(company, with_builds(work_by_day())):
        await twin.prune()
        if (len(twin.answers) + 1) % DAYS_PER_RESTART == 0:
            if twin.has_retention:
                await twin.archive()
            await company.restart()
        await company.settle()
        twin.take_note(str(day), company.cluster.all_raw())

    await company.until("2028-01-10")
    await twin.archive()
    archive = as_folder(company, folder / "archive")

    async def report(line):
        result = await run_as(company, "audrey", shlex.split(line))
        return f"{result.stdout}\nexit code {result.exit_code}"

    lines = first.reports if first else twin.reports_about_pruned(TEAMS[0], "2027-01-01", "2028-01-09")
    await twin.read_reports(lines, archive, report)

    await company.run("jo", f"release restore payments-{LONG_AGO} --archive {archive}")
    # That has taken seconds for only one of them.
    await company.until("2028-01-10", 11)
    for step in (roll_back, approve_rollback):
        await step(company, LONG_AGO)
        await company.advance(minutes=5)
        twin.take_note(step.__name__, company.cluster.all_raw())
    # It does not return to the release before, so it needs the lead time.
    await company.until("2028-01-13", 12)
    twin.take_note("the lead time", company.cluster.all_raw())
    return twin


async def test_retention_changes_no_answer_in_a_year(tmp_path):
    with with_few_promotions_kept():
        pruned = await play(tmp_path / "pruned")
    whole = await play(tmp_path / "whole", pruned)

    found = "\n".join(description for _, description in differences(whole, pruned))
    assert not found, found
    assert [line for line, output in pruned.reports.items() if "payments" not in output] == []
    live = pruned.pruned_releases("production")
    assert f"payments-{LONG_AGO}" in live
    assert len(live) >= 5
    assert len(pruned.pruned_releases() - live) >= 10
    assert len(pruned.pruned) >= 150
    assert len(pruned.world.records()) < len(whole.world.records()) / 5
    company = pruned.world
    assert await company.running("production") == {"app": LONG_AGO}
    await RecordComparer(company.process.deps, company.process.deps.audit).round()
    await pruned.archive()
    await company.run("audrey", f"audit verify --archive {as_folder(company, tmp_path / 'archive')}")
