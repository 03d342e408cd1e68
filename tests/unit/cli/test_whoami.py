"""`whoami` shows how a name is understood, and what the caller may decide."""

from lockflight.cli.client import Identity
from tests.names import SAM, STS, VALUES
from tests.unit.cli.fakes import STACK, FakeApi, data, environment, run


def _api(user="alice", **status):
    production = environment("production", "Production")
    production["spec"]["changeControl"] = {"normal": {"approvals": [{"role": "cab"}]}}
    production["status"] = status
    api = FakeApi(production)
    api.whoami = lambda: Identity(user, ("cab",))
    api.holds["cab"] = {("approve", "approvalroles", "cab")}
    return api


def _may(api):
    return next(row["may"] for row in data(run(api, "whoami", "-o", "json"))["stacks"] if row["stack"] == STACK)


def test_roles_are_found_where_the_authorizer_lists_no_rules():
    assert _may(_api()) == [{"verb": "approve", "resource": "approvalroles", "name": "cab"}]
    assert "alice is the person alice" in run(_api(), "whoami").stdout


def test_a_role_through_a_wildcard_does_not_count():
    api = _api()
    api.holds["cab"] = {("*", "approvalroles", "cab")}
    assert _may(api) == []
    assert "through a wildcard" in run(api, "whoami").stderr


def test_the_published_settings_apply():
    federated = f"{STS}/Okta-CAB/{SAM}"
    assert not _may(_api(federated))
    assert _may(_api(federated, identities=VALUES))

    names = ("Sam <sam@home.example>", "oidc:jenkins")
    shown = data(run(_api(federated, identities=VALUES), "whoami", *names, "-o", "json"))
    assert [(row["kind"], row["person"], row["countsAsYou"]) for row in shown] == [
        ("Person", SAM, True),
        ("Program", None, False),
    ]
