"""A ticket tells its approvers what happened to the release before, and that voids nothing."""


async def test_the_ticket_of_a_plan_that_comes_back_has_its_rejection(rig):
    first = await rig.submitted(promote=False)
    rig.people.reject(first, "alice", "no load test")
    await rig.until(lambda: rig.change["phase"] == "Rejected" and "finished" in rig.record["reported"])
    spec = (await rig.fake.raw("ChangeRequest", "chg-1"))["spec"]
    await rig.fake.delete("ChangeRequest", "chg-1")
    await rig.fake.create("ChangeRequest", "chg-1", spec)
    await rig.until(lambda: "submitted" in rig.record.get("reported", ()))

    second = rig.record["number"]
    assert second != first
    assert "History: Rejected by alice" in rig.description(second)
    assert rig.comments(second) == []


async def test_each_later_event_is_one_comment_and_the_approval_still_counts(rig):
    number = await rig.submitted(promote=False)
    description = rig.description(number)
    rig.people.approve(number, "alice")
    await rig.until(lambda: rig.decisions)
    for hold in ({"reason": "CVE-1"}, None):
        await rig.fake.edit("Release", "payments-1.0.0", hold=hold)
        await rig.run(10)
    await rig.restart()
    await rig.run(10)

    held, resumed = rig.comments(number)
    assert "\nPut on hold: CVE-1" in held
    assert "\nNo longer on hold. Put on hold: CVE-1" in resumed
    assert (rig.people.numbers(), rig.description(number)) == ([number], description)
    await rig.promote()
    await rig.deployed()


async def test_the_answer_to_a_deferral_reaches_the_ticket(rig):
    number = await rig.submitted(promote=False)
    await rig.fake.approve("chg-1", "carla", "Withdrawn", deferred=True, comment="Was it tested under load?")
    await rig.run(5)
    answer = {"role": "requester", "by": "jo", "comment": "Yes,\non Monday", "answers": [0]}
    await rig.fake._append(await rig.fake.raw("ChangeRequest", "chg-1"), "submissions", answer)
    await rig.run(10)
    assert rig.comments(number)[-1].count("Answer of jo to a deferral: Yes, on Monday") == 1


async def test_a_later_comment_has_what_is_unusual_in_the_plan(rig):
    number = await rig.submitted(promote=False)
    await rig.fake.edit("Release", "payments-1.0.0", hold={"reason": "CVE-1"})
    await rig.fake.settle()
    status = {"plans": [{**plan, "adoption": True} for plan in rig.change["plans"]]}
    rig.cluster.remember(await rig.fake.cluster.patch_status("ChangeRequest", "payments", "chg-1", status))
    await rig.worker.step()

    [comment] = rig.comments(number)
    assert "\nPut on hold: CVE-1" in comment
    assert "\nAdopted: what already runs in production" in comment
    assert not await rig.worker.step()
