"""Secrets that people wrote into values are masked wherever the values are copied."""

import json
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditRecord
from lockflight.api.common import Meta
from lockflight.api.environment import Environment, EnvironmentSpec
from lockflight.insight.audit.rule_versions import rule_version
from lockflight.insight.rules.rule import replaced_spec, settings_between
from lockflight.policy.audit.chain import AuditEntry, genesis, head_of, next_record
from lockflight.policy.audit.events import RulesChanged
from lockflight.policy.audit.rule_edits import rule_changed, rule_deleted, rule_spec
from lockflight.policy.plans.values.secrecy import hide_secrets, keyed_mask, mask_secrets, mask_values
from tests.unit.policy.audit.test_audit import NOW

KEY = b"k" * 32


def environment(values: dict[str, Any], generation: int = 1) -> Environment:
    meta = {"name": "production", "namespace": "payments", "uid": "u1", "generation": generation}
    return Environment.model_validate({"metadata": meta, "spec": {"tier": "Production", "values": values}})


def sealed(entry: AuditEntry, before: AuditRecord | None = None) -> AuditRecord:
    spec = next_record("payments", head_of(before.spec) if before else genesis("payments"), entry, NOW)
    return AuditRecord(metadata=Meta(name="payments-1", namespace="root"), spec=spec)


def sealed_by_an_older_version(rule: Environment) -> AuditRecord:
    entry = rule_changed(rule, None, KEY)
    return sealed(AuditEntry(entry.action, entry.subject, entry.key, facts={**entry.facts, "spec": rule_spec(rule)}))


@pytest.mark.parametrize(
    ("values", "masked"),
    [
        ({"db": {"password": "hunter2", "user": "app"}}, {"db": {"password": "*", "user": "app"}}),
        ({"pin": {"token": 123456}}, {"pin": {"token": "*"}}),
        ({"url": "postgres://app:hunter2@db:5432/x"}, {"url": "postgres://app:*@db:5432/x"}),
        ({"url": "postgres://app:hunter2@db/x?token=abc"}, {"url": "postgres://app:*@db/x?token=*"}),
        ({"dsn": "postgres://app:hunter2@db/x"}, {"dsn": "*"}),
        ({"file": "host: db\npassword: hunter 2\nport: 1"}, {"file": "host: db\npassword: *\nport: 1"}),
        ({"file": "host: db\npassword: |\n  hunter2\n"}, {"file": "host: db\npassword: *\n"}),
        ({"file": "db:\n  token: >-\n    a\n\n     b\n  host: c"}, {"file": "db:\n  token: *\n  host: c"}),
        ({"file": "token: |2\n    a\n  b\nhost: c"}, {"file": "token: *"}),
        ({"file": "user     = app\npassword   = hunter2"}, {"file": "user     = app\npassword   = *"}),
        ({"file": "password:\thunter2\ntoken:  hunter3"}, {"file": "password:\t*\ntoken:  *"}),
        ({"file": "<password>hunter2</password>\n<user>a</user>"}, {"file": "<password>*\n<user>a</user>"}),
        ({"file": "<password>\n  hunter2\n</password>"}, {"file": "<password>\n  *\n</password>"}),
        ({"file": "- name: DB_PASSWORD\n  value: hunter2"}, {"file": "- name: DB_PASSWORD\n  value: *"}),
        ({"file": "-----BEGIN PRIVATE KEY-----\nhunter2"}, {"file": "*"}),
        ({"env": [{"name": "DB_PASSWORD", "value": "hunter2"}]}, {"env": [{"name": "DB_PASSWORD", "value": "*"}]}),
        ({"args": ["--api-key", "hunter2", "--port", "80"]}, {"args": ["--api-key", "*", "--port", "80"]}),
        ({"existingSecret": "Not a name!"}, {"existingSecret": "*"}),
    ],
)
def test_what_looks_secret_is_masked(values, masked):
    assert mask_values(values, lambda _: "*") == masked
    once = mask_values(values, keyed_mask(KEY, "u1"))
    assert mask_values(once, keyed_mask(KEY, "u1")) == once


def test_ordinary_values_and_references_stay():
    values = {
        "replicaCount": 3,
        "url": "postgres://app:$(DB_PASSWORD)@db/x",
        "auth": {"existingSecret": "db-login", "password": "", "usePassword": True, "token": None},
        "imagePullSecrets": [{"name": "registry"}],
        "envFromSecret": "db-login",
        "extraEnvVarsSecret": "db-login",
        "secrets": [{"name": "db-login"}],
        "file": "password   = ${DB_PASSWORD}\n<password>${DB_PASSWORD}</password>\n<token></token>\ntoken:  \n",
        "env": [{"name": "DB_PASSWORD", "valueFrom": {"secretKeyRef": {"name": "db", "key": "password"}}}],
    }
    assert mask_values(values, lambda _: "*") == values


def test_only_values_and_jobs_are_masked_in_a_spec():
    job = {"template": {"spec": {"env": [{"name": "TOKEN", "value": "hunter2"}]}}}
    spec = {"reason": "new password: see the ticket", "applications": {"a": {"values": {"pwd": "hunter2"}}}, "job": job}
    masked = mask_secrets(spec, lambda _: "*")
    assert masked["reason"] == spec["reason"]
    assert "hunter2" not in json.dumps(masked)


def test_masks_depend_on_the_key_and_the_subject():
    masks = {keyed_mask(key, subject)("hunter2") for key in (KEY, b"other") for subject in ("u1", "u2")}
    assert len(masks) == 4


@pytest.mark.parametrize("seal", [sealed_by_an_older_version, lambda rule: sealed(rule_changed(rule, None, KEY))])
def test_a_record_shows_whether_a_password_has_changed_but_never_the_password(seal):
    before = seal(environment({"password": "hunter2", "replicas": 1}))
    same = rule_changed(environment({"password": "hunter2", "replicas": 2}, 2), before, KEY)
    other = rule_changed(environment({"password": "hunter3", "replicas": 1}, 2), before, KEY)
    assert [row["path"] for row in same.facts["diff"]] == ["/values/replicas"]
    assert [row["path"] for row in other.facts["diff"]] == ["/values/password"]
    assert "hunter" not in json.dumps([same.facts, other.facts, rule_deleted(before, KEY).facts])


@pytest.mark.parametrize(("password", "changed"), [("hunter2", ["replicas"]), ("hunter3", ["password", "replicas"])])
def test_the_history_compares_a_record_of_an_older_version_with_a_masked_one(password, changed):
    before = sealed_by_an_older_version(environment({"password": "hunter2", "replicas": 1}))
    edit = sealed(rule_changed(environment({"password": password, "replicas": 2}, 2), before, KEY), before)
    old = replaced_spec(RulesChanged.of(before.spec), RulesChanged.of(edit.spec), [before, edit])
    settings = settings_between(EnvironmentSpec, old, edit.spec.facts["spec"])
    assert sorted(each.label for each in settings) == [f"Values, {name}" for name in changed]
    changes = rule_version(edit, [before, edit], NOW).changes
    assert (len(changes), "hunter" in str([changes, settings])) == (len(changed), False)


def test_approvers_of_a_rule_see_that_a_password_changes_and_where_it_is_sent():
    def spec(password: str, host: str) -> dict[str, Any]:
        return {"tier": "UAT", "values": {"password": password, "url": f"amqp://app:hunter1@{host}"}}

    assert list(map(str, settings_between(EnvironmentSpec, spec("hunter2", "a"), spec("hunter3", "b")))) == [
        'Values, password: "(secret 3)" instead of "(secret 1)"',
        'Values, url: "amqp://app:(secret 2)@b" instead of "amqp://app:(secret 2)@a"',
    ]


@pytest.mark.parametrize(
    ("secret", "text", "shown"),
    [
        ("Hunter2", "mysql -pHunter2", "mysql -p(secret)"),
        ("a b/c!", "a%20b%2Fc%21 YSBiL2Mh", "(secret) (secret)"),
        ('"hunter2" # old', "login with hunter2", "login with (secret)"),
        ('"hunter2","token":"hunter3","host":"db-1"}', "hunter2 hunter3 db-1", "(secret) (secret) db-1"),
        ("hunter2</password>", "login with hunter2", "login with (secret)"),
        ("payments", "bank/payments:1 in payments-uat as payments", "bank/payments:1 in payments-uat as (secret)"),
        ("1", "replicas: 1", "replicas: 1"),
        ("other", "amqp://app:unknown@queue", "amqp://app:***@queue"),
    ],
)
def test_a_secret_is_hidden_in_a_text_but_not_the_names_that_have_it_by_chance(secret, text, shown):
    assert hide_secrets(text, [secret]) == shown
