"""Fixes that do not wait for a train."""

from tests.tables.transcripts.transcript import HOTFIX
from tests.workflow.fixes import NEW

PATCH = {"app": {"greeting": "1.0.0", "image": {"tag": "1.0.1"}}}


async def test_a_hotfix(story):
    fix = await story.build("1.0.1", **HOTFIX)
    story.steps()
    await story.run("jo", f"{NEW} {fix} --hotfix PAY-1")
    story.steps()
    await story.run("carl", f"approve {fix}-production --role cab")
    await story.run("quinn", f"sign-off {fix}-system-test --role qa")
    story.steps()
    await story.run("bea", f"sign-off {fix}-uat --role business")
    await story.run("cora", f"approve {fix}-production --role cab")
    story.steps()
    await story.until("2027-02-03")
    story.account(f"{fix}-production")
    story.compare("hotfix")


async def test_a_standard_change_that_the_next_train_would_undo(story):
    candidate = await story.candidate()
    patch = await story.build("1.0.1", values=PATCH)
    await story.run("jo", f"change new --env production --standard patch-upgrade --release {patch}")
    story.steps()
    for environment in ("integration", "system-test"):
        await story.run("jo", f"promote {patch} --env {environment}")
    await story.run("quinn", f"sign-off {patch}-system-test --role qa")
    await story.run("bea", f"sign-off {patch}-uat --role business")
    story.steps()
    await story.until("2027-02-02", 11)
    story.steps()
    story.account(f"{patch}-production")
    await story.until("2027-02-16")
    await story.run("bea", f"sign-off {candidate}-uat --role business")
    story.steps()
    story.compare("standard_change")


async def test_a_standard_change_beyond_its_pattern(story):
    release = await story.build("1.1.0")
    await story.run("jo", f"change new --env production --release {release} --standard patch-upgrade", exit_code=None)
    story.steps()
    story.note("the pattern gets an edit that nobody has approved")
    await story.company.edit_rule("StandardChange", "patch-upgrade", maxUses=99)
    story.steps()
    story.compare("exceeded_pattern")


async def test_an_emergency_that_makes_up_for_all(story):
    fix = await story.emergency()
    story.steps()
    story.account("inc")
    await story.run("erin", "approve inc --role ecab")
    story.steps()
    await story.run("quinn", f"sign-off {fix}-system-test --role qa")
    story.steps()
    await story.run("jo", f"promote {fix} --env uat")
    await story.run("bea", f"sign-off {fix}-uat --role business")
    await story.approve("inc")
    story.steps()
    await story.until("2027-02-03")
    story.steps()
    await story.run("conrad", "change review inc --role cab --outcome Successful --summary Fine --security-impact none")
    story.account("inc")
    story.compare("emergency")


async def test_an_emergency_beside_a_candidate(story):
    await story.until("2027-02-12")
    fix = await story.emergency("--security-impact none")
    await story.run("erin", "approve inc --role ecab")
    await story.run("quinn", f"sign-off {fix}-system-test --role qa")
    candidate = await story.candidate(includes=[fix])
    await story.until("2027-02-16")
    await story.run("bea", f"sign-off {candidate}-uat --role business")
    await story.approve(f"{candidate}-production")
    story.steps()
    await story.until("2027-02-23")
    story.steps()
    story.account("inc")
    story.compare("overdue_debts")


async def test_an_emergency_that_the_candidate_lacks(story):
    await story.ready_candidate()
    fix = await story.emergency("--security-impact none")
    story.steps()
    await story.run("jo", f"hold {fix} --reason Doubts")
    story.steps()
    await story.run("jo", f"unhold {fix}")
    await story.run("erin", "approve inc --role ecab")
    story.steps()
    story.compare("lost_hotfix")


async def test_an_emergency_in_a_freeze(story):
    await story.run("petra", "freeze now --tier Production --reason Audit --name audit --end 48h --override ecab=1")
    await story.emergency("--security-impact none")
    story.steps()
    await story.run("jo", "change override inc --freeze audit --reason Outage")
    story.steps()
    await story.run("erin", "approve inc --role ecab")
    story.account("inc")
    story.compare("overridden_freeze")


async def test_a_second_emergency(story):
    fix = await story.emergency("--security-impact none")
    await story.run("erin", "approve inc --role ecab")
    second = await story.build("1.0.2", type="Hotfix", basedOn={"name": fix})
    await story.run("jo", f"emergency deploy {second} --env production --incident INC-2 --name next")
    await story.run("erin", "reject next --role ecab --reason Unclear")
    story.steps()
    await story.run("jo", f"emergency deploy {second} --env production --incident INC-2 --name again")
    await story.run("erin", "approve again --role ecab")
    story.steps()
    story.compare("second_emergency")
