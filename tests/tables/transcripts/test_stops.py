"""Holds and freezes in the way of a release, and the ways back."""

from tests.workflow.fixes import NEW


async def test_holds(story):
    release = await story.build("1.1.0")
    await story.run("jo", f"hold {release} --reason Leak")
    story.steps()
    await story.run("quinn", f"sign-off {release}-system-test --role qa")
    await story.run("jo", f"{NEW} {release}")
    story.steps()
    await story.run("jo", f"unhold {release}")
    await story.run("petra", "hold --env uat --application payments --reason Audit")
    await story.until("2027-02-16")
    story.steps()
    await story.run("petra", "unhold --env uat --application payments")
    await story.run("petra", "hold --env production --reason Outage")
    story.steps()
    await story.run("petra", "unhold --env production")
    story.steps()
    story.compare("holds")


async def test_a_train_that_is_stopped(story):
    await story.ready_candidate()
    await story.run("rita", "train hold --reason Outage")
    story.steps()
    await story.run("rita", "train drop payments --reason Broken")
    story.steps()
    story.compare("stopped_train")


async def test_freezes(story):
    await story.ready_candidate()
    await story.run("petra", "freeze now --tier Production --reason Outage --name outage")
    story.steps()
    await story.run("petra", "freeze lift outage --reason Over")
    await story.run("carl", "rule approve lffw/outage --role cab")
    story.steps()
    await story.run("cora", "rule approve lffw/outage --role cab")
    await story.run("petra", "freeze now --tier Production --reason Audit --name audit --end 240h")
    story.steps()
    story.compare("freezes")


async def test_a_rollback_under_the_change(story):
    release = await story.ready_candidate()
    await story.until("2027-02-23")
    await story.company.advance(hours=1)
    await story.run("jo", "rollback payments --env production --reason Slow")
    assert "covers a rollback" not in await story.company.run("jo", f"why {release}-production --all")
    story.steps()
    story.account(f"{release}-production")
    story.compare("back_out")


async def test_a_rollback_with_its_own_change(story):
    release = await story.ready_candidate()
    await story.until("2027-02-23")
    await story.run("conrad", f"change review {release}-production --role cab --outcome Successful --summary Fine")
    await story.run("jo", f"{NEW} payments-1.0.0 --name back")
    story.steps()
    await story.approve("back")
    story.steps()
    await story.run("jo", "promote payments-1.0.0 --env production --rollback --change back")
    story.steps()
    story.account("back")
    story.compare("rollback")


async def test_a_removal(story):
    await story.run("jo", "remove payments --env production --reason Retired --assessment small --security-impact none")
    story.steps()
    await story.approve(change := "payments-1.0.0-production-remove")
    await story.run("conrad", f"approve {change} --role cab")
    story.steps()
    await story.until("2027-02-05")
    story.steps()
    story.account(change)
    story.compare("removal")


async def test_an_activity(story):
    story.note("jo raises change drill, for an exercise")
    await story.company.exercise("drill", {"start": "2027-02-09T10:00:00Z", "end": "2027-02-09T14:00:00Z"})
    story.steps()
    assert "why drill" in await story.company.run("jo", "why dril", exit_code=3)
    await story.approve("drill")
    story.steps()
    story.account("drill")
    story.compare("activity")
