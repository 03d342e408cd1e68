"""New identities are approved by persons as the last approved identities define them."""

from tests.workflow.rules.test_governance import BASE, HERE, _decide, _stack, _upgrade_chart


async def test_one_person_cannot_approve_twice_that_their_two_names_are_two_persons(fake):
    promotion = await _stack(fake)
    await _upgrade_chart(fake, aliases=[{"person": "sam@bank.example", "names": ["cab-7"]}])
    _decide(fake, BASE, "ann", "ben")
    await fake.settle()

    await _upgrade_chart(fake)
    _decide(fake, BASE, "sam@bank.example", "cab-7")
    _decide(fake, HERE, "ann", "ben")
    await fake.settle()

    assert await fake.gate(promotion, "Rules") == "RuleApprovalsMissing"

    _decide(fake, BASE, "ann")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"
