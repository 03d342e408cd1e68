"""Commands find the caller's stacks and the operator's namespace."""

from collections.abc import Sequence
from unittest.mock import AsyncMock, Mock

import pytest

from lockflight.api.kinds import Kind
from lockflight.operations.common.discovery import DEFAULT_ROOT, ROOT_PATH, root_in
from lockflight.operations.common.errors import ForbiddenError, NotFoundError
from lockflight.operations.common.manifests import Manifest
from lockflight.web.discovery import root_and_own_stacks
from tests.unit.cli.fakes import Clock, FakeApi, data, environment, promotion, release, run

FREEZE = ("freeze", "now", "--reason", "outage")
WHY = ("why", "payments-2.4.0-production")


class Company(FakeApi):
    """Stacks with one environment each. The caller is a member of some, or without ``member_of`` may do anything."""

    def __init__(
        self, *stacks: str, member_of: Sequence[str] | None = None, context: str = "default", root: str = DEFAULT_ROOT
    ) -> None:
        super().__init__()
        self.namespace, self.member_of, self.root = context, member_of, root
        self.only_creates_in = ""
        self.searches: list[str] = []
        """The requests that only serve to find namespaces."""
        for stack in stacks:
            for each in (environment("production", "Production"), release("2.4.0"), promotion("2.4.0", "production")):
                self.put(each | {"metadata": each["metadata"] | {"namespace": stack}})

    def _check(self, namespace: str | None) -> None:
        if self.member_of is not None and namespace not in (*self.member_of, self.root):
            msg = f"forbidden in {namespace}"
            raise ForbiddenError(msg)

    def get(self, kind: Kind, namespace: str, name: str) -> Manifest:
        self._check(namespace)
        return super().get(kind, namespace, name)

    def list(self, kind: Kind, namespace: str | None, selector: str | None = None) -> Sequence[Manifest]:
        if namespace is None:
            self.searches.append("all namespaces")
        self._check(namespace)
        return super().list(kind, namespace, selector)

    def create(self, kind: Kind, namespace: str, body: Manifest) -> Manifest:
        if namespace != self.only_creates_in:
            self._check(namespace)
        return super().create(kind, namespace, body)

    def own_rules(self, namespace: str) -> Manifest:
        self.searches.append(f"rules in {namespace}")
        rules = []
        if namespace == self.root and self.member_of:
            rules.append({"apiGroups": ["lockflight.dev"], "resources": ["stacks"], "resourceNames": self.member_of})
        if namespace == self.only_creates_in:
            rules.append({"apiGroups": ["lockflight.dev"], "resources": ["freezewindows"], "verbs": ["create"]})
        paths = ["/healthz"] if self.root == DEFAULT_ROOT else ["/healthz", ROOT_PATH + self.root]
        return {"status": {"resourceRules": rules, "nonResourceRules": [{"nonResourceURLs": paths}]}}

    def can_i(self, verb: str, resource: str, namespace: str, name: str) -> bool:
        return False

    def lease(self, namespace: str, name: str) -> Manifest:
        if namespace != self.root:
            msg = "there is no such Lease"
            raise NotFoundError(msg)
        return self.leases()

    def frozen(self) -> Sequence[str]:
        return [namespace for kind, namespace, _ in self.objects if kind == "FreezeWindow"]


def freeze(api: Company, *more: str):
    return run(api, *FREEZE, "-o", "json", *more)


@pytest.mark.parametrize("member_of", [None, ["payments"]])
def test_the_only_stack_is_used_and_named_once(member_of: list[str] | None) -> None:
    api = Company("payments", member_of=member_of)
    result = freeze(api)
    assert (data(result)["metadata"]["namespace"], api.frozen()) == ("payments", ["payments"])
    assert result.stderr.count("using your only stack, payments\n") == 1


@pytest.mark.parametrize("member_of", [None, ["loans", "payments"]])
@pytest.mark.parametrize("command", [FREEZE, WHY, ("cab", "agenda")])
def test_no_command_guesses_among_several_stacks(member_of: list[str] | None, command: tuple[str, ...]) -> None:
    api = Company("loans", "payments", member_of=member_of)
    result = run(api, *command)
    assert (result.exit_code, api.writes) == (2, [])
    assert "choose one with -n: loans, payments" in result.stderr


@pytest.mark.parametrize("member_of", [None, ["loans", "payments"]])
@pytest.mark.parametrize(("context", "more"), [("default", ()), ("sandbox", ()), ("payments", ("-A",))])
def test_the_board_shows_all_stacks_of_the_caller(member_of, context: str, more: tuple[str, ...]) -> None:
    api = Company("loans", "payments", member_of=member_of, context=context)
    result = run(api, "board", *more)
    assert [line for line in result.stdout.splitlines() if line in ("loans", "payments")] == ["loans", "payments"]
    assert "lockflight -n loans why PROMOTION" in result.stderr


def test_whoami_shows_all_stacks_of_the_caller() -> None:
    api = Company("cards", "loans", "payments", member_of=["loans", "payments"])
    assert [each["stack"] for each in data(run(api, "whoami", "-o", "json"))["stacks"]] == ["loans", "payments"]


@pytest.mark.parametrize("command", ["board", "status", "train", "train unhold", "cab agenda", "cab minutes"])
def test_all_stacks_are_those_that_the_caller_may_see(command: str) -> None:
    said = run(Company("cards", "loans", "payments", member_of=["loans", "payments"]), *command.split(), "-A").output
    assert "you may not read all stacks, so this is only for loans, payments" in said
    assert not any(words in said for words in ("forbidden", "cards", "All stacks"))


def test_a_command_for_all_stacks_needs_none() -> None:
    result = run(Company("loans", "payments"), "cab", "agenda", "-A")
    assert (result.exit_code, "your" in result.stderr) == (0, False)


@pytest.mark.parametrize(
    ("member_of", "command", "exit_code"),
    [
        (["loans", "payments"], ("board",), 1),
        (["loans", "payments"], FREEZE, 1),
        (None, ("board",), 0),
        (None, WHY, 3),
    ],
)
def test_a_mistyped_stack_gets_the_right_ones_with_the_closest_first(member_of, command, exit_code: int) -> None:
    result = run(Company("loans", "payments", member_of=member_of), "-n", "paymnets", *command)
    assert result.exit_code == exit_code
    assert "namespace paymnets is not one of your stacks: choose one with -n: payments, loans" in result.stderr


def test_a_stack_that_was_named_is_never_replaced() -> None:
    result = run(Company("payments", member_of=["payments"]), "-n", "default", *WHY)
    assert (result.exit_code, result.stdout, "use -n payments" in result.stderr) == (1, "", True)


def test_only_reading_leaves_the_namespace_that_the_context_names() -> None:
    api = Company("loans", "payments", member_of=["payments"], context="loans")
    read, written = run(api, *WHY), freeze(api)
    assert (read.exit_code, "using your only stack, payments" in read.stderr) == (0, True)
    assert (written.exit_code, api.writes) == (1, [])
    assert "namespace loans is not one of your stacks: use -n payments (forbidden in loans)" in written.stderr


@pytest.mark.parametrize(("stacks", "root"), [(("default", "payments"), DEFAULT_ROOT), (("payments",), "default")])
def test_namespace_default_stays_if_it_can_be_meant(stacks: tuple[str, ...], root: str) -> None:
    api = Company(*stacks, root=root)
    assert (freeze(api).exit_code, api.frozen()) == (0, ["default"])


def test_without_any_stack_a_freeze_in_namespace_default_is_refused() -> None:
    refused = freeze(api := Company())
    assert (refused.exit_code, api.frozen()) == (2, [])
    assert "default has no environments, so it is no stack" in refused.stderr


def test_an_account_that_may_only_write_in_namespace_default_stays_there() -> None:
    api = Company("default", "payments", member_of=["payments"])
    api.only_creates_in = "default"
    assert (freeze(api).exit_code, api.frozen()) == (0, ["default"])


@pytest.mark.parametrize(("context", "more"), [("payments", ()), ("default", ("-n", "payments"))])
def test_a_stack_that_is_right_costs_no_search(context: str, more: tuple[str, ...]) -> None:
    api = Company("loans", "payments", member_of=["loans", "payments"], context=context)
    assert run(api, "board", "--root-namespace", DEFAULT_ROOT, *more).exit_code == 0
    assert api.searches == []
    for line in (("board",), ("hold", "payments-2.4.0", "--reason", "wait")):
        assert run(api, *line, *more).exit_code == 0
    assert api.searches == [f"rules in {DEFAULT_ROOT}"] * 2, "one request each, for the operator's namespace"


def test_an_error_within_a_stack_stays_as_it_is() -> None:
    result = run(Company("loans", "payments", context="payments"), "why", "nothing")
    assert (result.exit_code, "your stacks" in result.stderr) == (3, False)


# The operator's namespace


@pytest.mark.parametrize("member_of", [None, ["payments"]])
@pytest.mark.parametrize("command", [("board",), WHY, ("abort", "payments-2.4.0-production")])
def test_the_operator_is_found_in_another_namespace(member_of: list[str] | None, command: tuple[str, ...]) -> None:
    result = run(Company("payments", member_of=member_of, root="delivery"), *command)
    assert (result.exit_code, "no operator" in result.stderr) == (0, False)


def test_a_freeze_for_all_stacks_knows_their_environments_in_another_namespace() -> None:
    api = Company("payments", root="delivery")
    assert (run(api, "-n", "delivery", *FREEZE, "--env", "production").exit_code, api.frozen()) == (0, ["delivery"])


def test_a_new_release_is_watched_for_warnings_in_another_namespace() -> None:
    api, clock = Company("payments", root="delivery"), Clock()
    create = ("release", "create", "--application", "payments", "--version", "2.5.0")
    assert run(api, *create, "--chart", "oci://registry.example/payments", clock=clock).exit_code == 0
    assert clock.slept


@pytest.mark.parametrize(("root", "requests"), [(DEFAULT_ROOT, 1), ("delivery", 2)])
async def test_the_pages_find_the_same(root: str, requests: int) -> None:
    api = Company("payments", member_of=["payments"], root=root)
    person = Mock(own_rules=AsyncMock(side_effect=api.own_rules))
    assert await root_and_own_stacks(person, None) == (root, ["payments"])
    assert len(api.searches) == requests
    assert await root_and_own_stacks(person, "chosen") == ("chosen", [])


def test_the_option_wins_over_the_variable_and_that_over_the_cluster(monkeypatch: pytest.MonkeyPatch) -> None:
    api = Company("payments", context="payments", root="delivery")
    monkeypatch.setenv("LOCKFLIGHT_ROOT_NAMESPACE", "variable")
    assert "in namespace option" in run(api, "board", "--root-namespace", "option").stderr
    assert "in namespace variable" in run(api, "board").stderr
    assert "in namespace variable" in run(api, "abort", "payments-2.4.0-production").stderr


def test_two_claims_to_be_the_operator_decide_nothing() -> None:
    review = {"status": {"nonResourceRules": [{"nonResourceURLs": [ROOT_PATH + "one", ROOT_PATH + "two"]}]}}
    assert root_in(review) == DEFAULT_ROOT
