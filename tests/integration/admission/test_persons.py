"""The API server and the gates agree on who is behind a name."""

import random
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

import pytest

from lockflight.admission import persons
from lockflight.admission.manifest import Check, Match, validating
from lockflight.admission.shipped import dump
from lockflight.api.identities import NO_IDENTITIES, Identities
from lockflight.devcluster.external import ClusterLike
from lockflight.policy.approvals.persons import BUILT_IN, Persons
from tests import names

from .attacks_governance import rule
from .attacks_persons import decide_as, planned_by
from .conftest import apply
from .world import RefusedError, World, attempts, digest, entry

ALL = (*names.PERSONS, *names.PROGRAMS, *names.UNATTRIBUTED, *names.WITH_SETTINGS)
Answer = tuple[str, str, list[str]]
"""The ID of a name, its refusal, and the barred names that the same person may hold."""


def _refusal(act: Callable[[], object]) -> str:
    try:
        act()
    except RefusedError as error:
        return error.message.partition("denied request: ")[2] or error.message
    return ""


@pytest.mark.parametrize("name", [name for name in ALL if name == name.strip() and name.isascii()])
def test_exactly_the_persons_can_approve(world: World, name: str) -> None:
    refusal = _refusal(lambda: decide_as(world, name, world.planned(), entry()))
    if name.startswith(("system:serviceaccount:", "lockflight:")):
        # Other policies refuse these, too, and the API server reports any one of them.
        assert refusal
    else:
        expected = BUILT_IN.identify(name).refusal
        assert refusal == (expected and f"only a person can approve, and {expected}")


@pytest.mark.parametrize(("requester", "approver"), [*names.SAME, *names.DIFFERENT[:-1]])
def test_four_eyes_refuses_exactly_the_same_person(world: World, requester: str, approver: str) -> None:
    refusal = _refusal(lambda: decide_as(world, approver, world.planned(requestedBy=requester), entry()))
    if BUILT_IN.same(requester, approver):
        assert refusal.startswith(f"four eyes: {approver} may be the same person as {requester}")
    else:
        assert refusal == ""


def test_a_person_takes_over_a_change_of_a_pipeline_with_a_cloud_role(world: World) -> None:
    change = planned_by(world, f"{names.STS}/ci/GitHubActions")
    world.append("jo", change, "submissions", {"role": "requester"})
    world.append_entries("alice", change, entry())


def test_a_program_can_be_a_relay(world: World, cluster: ClusterLike) -> None:
    connector = "tickets@bank.iam.gserviceaccount.com"
    binding = ["-n", world.namespace, "rolebinding", "connector"]
    cluster.kubectl("create", *binding, "--role=lockflight-relay-cab", f"--user={connector}")
    decision = entry(onBehalfOf="bob", planDigest=digest("the plan"))
    for _ in attempts("the connector may relay"):
        if not _refusal(lambda: decide_as(world, connector, world.planned(), decision)):
            break
    cluster.kubectl("delete", *binding)


def test_a_rule_can_be_approved_again_whenever_the_identities_change(world: World) -> None:
    environment = rule(world)
    for version in range(6):
        world.plan(environment, f"identities {version}")
        world.append_entries("alice", environment, entry())


@contextmanager
def _asking(cluster: ClusterLike, world: World, settings: Identities) -> Iterator[Callable[..., Answer]]:
    """Ask the policies' own variables, through a policy that refuses a ConfigMap with their values."""
    name = f"persons-{digest(settings.model_dump_json())[-8:]}"
    variables = {
        "user": "object.data.name",
        **persons.variables(other="object.data.name", barred="object.data.barred.split('\\n')"),
    }
    answer = f"'=' + {persons.USER}.id + '~' + {persons.USER_REFUSAL} + '~' + variables.userIsBarredAs.join('~') + '='"
    match = Match(["configmaps"], ["CREATE"], "", condition=f"object.metadata.?name.orValue('') == '{name}'")
    # An error in a message is only logged, so the expression needs the same variables.
    check = Check(f"{answer} == ''", answer, "Invalid")
    policy = persons.resolve(dump(validating(name, "", match, variables, [check])), settings)

    def send(user: str, barred: Sequence[str]) -> str:
        body = {"metadata": {"name": name}, "data": {"name": user, "barred": "\n".join(barred)}}
        return _refusal(lambda: world.send("admin", "POST", "/api/v1/namespaces/default/configmaps?dryRun=All", body))

    def ask(user: str, barred: Sequence[str]) -> Answer:
        message = send(user, barred)
        assert message.startswith("="), message
        person, refusal, *same = message[1:-1].split("~")
        return person, refusal, [name for name in same if name]

    apply(cluster, policy)
    try:
        for _ in attempts("the policy is in force"):
            if send("sam", ()):
                break
        yield ask
    finally:
        cluster.kubectl("delete", "-f", "-", stdin=policy)


def _expected(known: Persons, name: str, barred: Sequence[str]) -> Answer:
    identity = known.identify(name)
    # The name itself is among the first three identities.
    candidates = [name, name, *barred]
    return identity.id, identity.refusal, [other for other in candidates if other in barred and known.same(name, other)]


def _garbled(count: int) -> list[str]:
    """Names made of the pieces that the forms look for."""
    pieces = [*'@:#/<>+-_.*\\" é', "sam", "7", "#EXT#@", "CORP\\", "sso-", "@users.noreply.github.com", f"{names.STS}/"]
    pieces += ["@old.bank.example", "bank.example", f"{names.CAB}/", "Board/", "jenkins", "[bot]", "\\E"]
    dice = random.Random(29)  # noqa: S311
    return ["".join(dice.choices(pieces, k=dice.randint(1, 6))) for _ in range(count)]


@pytest.mark.parametrize("settings", [NO_IDENTITIES, names.SETTINGS], ids=["built in", "with settings"])
def test_the_policies_and_the_function_agree(cluster: ClusterLike, world: World, settings: Identities) -> None:
    known, dice = Persons(settings), random.Random(13)  # noqa: S311
    tried = [name for name in (*ALL, *_garbled(300)) if name.strip()]
    with _asking(cluster, world, settings) as ask:
        for name in tried:
            barred = [*dice.sample(ALL, 8), *dice.sample(tried, 8)]
            assert ask(name, barred) == _expected(known, name, barred), name


def test_the_largest_settings_and_long_names_fit_into_the_cost_budget(cluster: ClusterLike, world: World) -> None:
    settings = Identities.model_validate(
        {
            "patterns": [{"match": f"*@{n}.bank.example", "person": f"*@{n}.example"} for n in range(16)],
            "aliases": [
                {"person": f"p{n}@bank.example", "names": [f"{n}.{m}@home.example" for m in "abc"]} for n in range(400)
            ],
            "federatedRoles": [f"{names.IAM}:role/okta-change-advisory-board-{n}-*" for n in range(64)],
            "programs": [f"{names.STS}/pipeline-of-the-team-{n}-*/*" for n in range(64)],
            "shared": [f"{names.STS}/on-call-of-the-team-{n}-*/*" for n in range(64)],
        }
    )
    session = f"{names.STS}/{'r' * 64}/{'s' * 44}"
    barred = [f"{'Sam ' * 20}<{session}{n}@3.bank.example>" for n in range(3 * persons.MAX_COMPARED)]
    name = f"{session}99@3.bank.example"
    with _asking(cluster, world, settings) as ask:
        assert ask(name, barred) == _expected(Persons(settings), name, barred)
