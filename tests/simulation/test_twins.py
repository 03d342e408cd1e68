"""One short history has the same answers with retention and without."""

from tests.simulation.history import History, play
from tests.simulation.judge.process.facts import Settings
from tests.simulation.process.stories import step
from tests.simulation.twins import as_twins


def on_its_train(release):
    return (
        step("build", release=release),
        step("sign_off", release=release, environment="system-test"),
        step("promote", release=release, environment="uat"),
        step("wait_for", release=release, environment="uat"),
        *(step(each, release=release) for each in ("sign_off", "change", "approve", "promote", "wait_for", "review")),
    )


def test_a_pruned_release_is_brought_back_for_a_rollback():
    steps = (
        step("approve_rules"),
        step("build", release="ci", flaw="untagged"),
        *(each for release in ("first", "second", "third") for each in on_its_train(release)),
        step("wait", hours=48),
        *(step(each, release="first") for each in ("change", "approve")),
        step("promote", release="first", rollback=True),
        step("wait_for", release="first"),
    )
    outcome = play(as_twins(History(Settings(), steps)))

    assert not outcome.findings, "\n".join(map(str, outcome.findings))
    assert (20, "twins: one from production") in outcome.reached
    assert "    jo brings back payments-1.1.0" in outcome.story
    assert outcome.story[-1] == "    production gets payments-1.1.0"
