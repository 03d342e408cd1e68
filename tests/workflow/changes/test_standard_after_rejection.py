"""A change of another type does not get around a rejection."""

import pytest

from tests.workflow.test_standard import stack


@pytest.mark.parametrize(("decision", "runs"), [("Rejected", "1.0.0"), ("Withdrawn", "1.0.1")])
async def test_a_standard_change_does_not_cover_a_release_that_was_rejected(fake, decision, runs):
    await stack(fake)
    release = await fake.release("1.0.1")
    await fake.change("normal", release, "HelmRollback")
    await fake.settle()
    await fake.approve("normal", "bob", decision)

    await fake.change("std", release, "HelmRollback", type="Standard", standardChangeRef={"name": "patch"})
    await fake.promote(release, "production", changeRequestRef={"name": "std"})
    await fake.settle()

    assert await fake.running("production") == {"app": runs}


@pytest.mark.parametrize("name", ["payments-1.0.1", "payments-again"])
async def test_a_rejection_outlives_its_change_and_its_release(fake, name):
    await stack(fake)
    release = await fake.release("1.0.1")
    await fake.change("normal", release, "HelmRollback")
    await fake.settle()
    await fake.approve("normal", "bob", "Rejected")
    await fake.settle()
    spec = (await fake.raw("Release", release))["spec"]
    await fake.delete("ChangeRequest", "normal")
    await fake.delete("Release", release)
    await fake.create("Release", name, spec)

    await fake.change("std", name, "HelmRollback", type="Standard", standardChangeRef={"name": "patch"})
    promotion = await fake.promote(name, "production", changeRequestRef={"name": "std"})
    await fake.settle()

    assert await fake.running("production") == {"app": "1.0.0"}
    assert await fake.gate(promotion, "StandardPattern") == "PatternExceeded"
