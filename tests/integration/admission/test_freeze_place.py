"""A new freeze is refused where it would stop nothing, and the train of a hold can be corrected only if it is wrong."""

import pytest

from .world import API, MERGE_PATCH, ROOT, STACK, TARGET, RefusedError, World, attempts

STACK_LABEL, ENVIRONMENT_LABEL = "lockflight.dev/stack", "lockflight.dev/environment"


def create(world: World, namespace: str, query: str = "?dryRun=All") -> str:
    """Returns the path of the freeze."""
    freeze = world.manifest("freezewindows")
    freeze["metadata"]["namespace"] = namespace
    path = f"{API}/namespaces/{namespace}/freezewindows"
    return f"{path}/{world.send('admin', 'POST', path + query, freeze)['metadata']['name']}"


def refusal(world: World, namespace: str) -> str:
    try:
        create(world, namespace)
    except RefusedError as error:
        return error.message
    return ""


def label_default(world: World, stack: str | None) -> None:
    world.send(
        "admin", "PATCH", "/api/v1/namespaces/default", {"metadata": {"labels": {STACK_LABEL: stack}}}, MERGE_PATCH
    )
    for _ in attempts("admission sees the label"):
        if bool(refusal(world, "default")) is (stack is None):
            return


@pytest.mark.parametrize("namespace", [STACK, ROOT, "kube-public"])
def test_a_freeze_is_accepted_where_a_stack_may_see_it(world: World, namespace: str) -> None:
    assert refusal(world, namespace) == ""


def test_a_freeze_is_refused_in_a_target_namespace(world: World) -> None:
    assert refusal(world, TARGET)
    # There, the guard may answer first.
    target, labels = f"{STACK}-unguarded", {STACK_LABEL: STACK, ENVIRONMENT_LABEL: "integration"}
    world.send("admin", "POST", "/api/v1/namespaces", {"metadata": {"name": target, "labels": labels}}, again=True)
    assert f"is a target of stack {STACK}, and a freeze stops nothing there" in refusal(world, target)


def test_a_freeze_in_default_needs_a_stack_there_but_a_stored_one_can_be_lifted_and_deleted(world: World) -> None:
    assert "namespace default is no stack" in refusal(world, "default")
    label_default(world, "default")
    stored = create(world, "default", "")
    label_default(world, None)
    assert world.send("admin", "PATCH", stored, {"spec": {"lift": {"reason": "Misplaced"}}}, MERGE_PATCH)["spec"][
        "lift"
    ]
    world.send("admin", "DELETE", stored)


def test_the_train_of_a_hold_can_only_be_corrected_while_it_is_unknown(world: World) -> None:
    hold = world.make("freezewindows", "jo", end=None, train={"name": "2030.1"})
    correction = {"spec": {"train": {"name": "2030.12"}, "start": "2030-12-17T09:00:00"}}

    def observe(reason: str) -> None:
        ready = {"type": "Ready", "status": "False", "reason": reason, "lastTransitionTime": "2026-12-01T00:00:00Z"}
        world.observe(hold, conditions=[ready])

    observe("ForTrain")
    with pytest.raises(RefusedError, match="can only be corrected while no train has them"):
        world.send("jo", "PATCH", hold.path, correction, MERGE_PATCH)
    observe("TrainUnknown")
    assert world.send("jo", "PATCH", hold.path, correction, MERGE_PATCH)["spec"]["train"]["name"] == "2030.12"
