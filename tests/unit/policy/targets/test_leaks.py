"""What may be in an artifact, and how the hooks of Argo CD become those of Helm."""

import base64
import hashlib
import secrets
from dataclasses import replace

import pytest

from lockflight.api.deployer import DeployerType
from lockflight.policy.plans.hooks import as_helm_hook
from lockflight.policy.plans.values.stand_ins import StandIns
from lockflight.policy.targets.deployers.leaks import (
    find_copied_secret,
    find_leak,
    other_examples,
    with_keyed_checksums,
)
from lockflight.policy.targets.deployers.outside import applied_by_tool
from tests.unit.policy.targets.test_tools import FLUX, obj

SECRET = obj("Secret", stringData={"password": "hunter2"})
SUM = hashlib.sha256(b"hunter2").hexdigest()


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def workload(kind="Deployment", **annotations):
    return obj(kind, spec={"template": {"metadata": {"annotations": annotations}}})


def keyed(objects, planned=None, site=FLUX):
    result = with_keyed_checksums(site, objects, (planned or objects, planned or objects), b"key")
    return result[0]["spec"]["template"]["metadata"]["annotations"]


def leak(chart, *, tries_other=True):
    stand_ins = StandIns()
    value, other = stand_ins.replace("hunter2", "db"), StandIns().replace("hunter2", "other db")
    return find_leak((chart(value), chart(value)), chart(other) if tries_other else None, stand_ins, DeployerType.FLUX)


@pytest.mark.parametrize("name", ["checksum/secret", "secret-checksum", "example.com/config-hash"])
def test_a_checksum_is_keyed_for_its_target_and_changes_with_the_original(name):
    objects = [workload(**{name: SUM, "commit": SUM}), SECRET]
    first = keyed(objects)
    assert (first[name] != SUM, first["commit"], keyed(objects)) == (True, SUM, first)
    assert keyed(objects, site=replace(FLUX, namespace="other"))[name] != first[name]
    assert keyed([workload(**{name: "0" * 64}), SECRET])[name] != first[name]


def test_without_a_secret_only_a_checksum_of_what_lookup_found_is_keyed():
    objects = [workload(**{"checksum/config": SUM})]
    assert keyed(objects) == {"checksum/config": SUM}
    assert SUM not in keyed([workload(any=SUM)], planned=[workload(any="0" * 64)]).values()


def test_a_random_label_stays_like_its_selector():
    def chart():
        labels = {"run": secrets.token_hex(16)}
        return [obj("Job", spec={"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}}})]

    objects = chart()
    assert with_keyed_checksums(FLUX, objects, (chart(), chart()), b"key") == objects


def test_lookup_may_keep_a_certificate_and_what_the_plan_shows_anyway():
    def chart(pem):
        return [obj("APIService", spec={"caBundle": encoded(pem), "run": f"postgres-{secrets.token_hex(4)}"})]

    kept, planned = (f"-----BEGIN CERTIFICATE-----\n{secrets.token_hex(32)}\n-----END CERTIFICATE-----" for _ in "12")
    assert find_copied_secret(chart(kept), chart(planned), [*map(encoded, (kept, "postgres", "a", ""))]) == ""


def test_a_job_with_a_checksum_stays_out_of_the_artifact_and_keeps_it():
    objects = [workload("Job", **{"checksum/secret": SUM}), SECRET]
    assert (applied_by_tool(objects, DeployerType.FLUX), keyed(objects)) == ([], {"checksum/secret": SUM})


@pytest.mark.parametrize(
    "use",
    [
        lambda value: {"url": f"postgres://app:{value}@db"},
        lambda value: {"url": value[:6].upper()},
        lambda value: {"url": f"{secrets.token_hex(8)}:{value}"},
        lambda value: {"url": encoded(f"{secrets.token_hex(8)}:{value}")},
        lambda _: {"url": f"app:$2a$10${secrets.token_hex(26)}"},
        lambda value: {value: "as a key"},
        lambda value: {"url": f"id: {secrets.token_hex(8)}, hash: {hashlib.sha256(value.encode()).hexdigest()}"},
        lambda value: {"url": f"{secrets.token_hex(8)}:{value.upper()}"},
    ],
)
def test_a_value_is_found_however_a_chart_writes_it(use):
    message = leak(lambda value: [obj("ConfigMap", data=use(value))])
    assert message.startswith("ConfigMap a, field data")
    assert "it depends on a value from a Secret" in message


@pytest.mark.parametrize(
    "spec",
    [
        lambda random, more: {"args": [random, *more]},
        lambda random, more: {"id": random, **dict.fromkeys(more, "on")},
        lambda random, more: {"text": " ".join([random, "and", *more])},
    ],
)
def test_something_random_does_not_hide_what_only_the_real_value_adds(spec):
    stand_ins = StandIns()
    stand_ins.replace("hunter2", "db")
    first, again, real = ([obj("Thing", spec=spec(secrets.token_hex(8), more))] for more in ([], [], ["hunter2"]))
    message = find_leak((first, again), real, stand_ins, DeployerType.FLUX)
    assert (message.startswith("Thing a, field spec"), "hunter2" in message) == (True, False)


def test_a_generated_password_with_symbols_is_found():
    def chart():
        password = "#".join(secrets.token_hex(2) for _ in range(4))
        return [obj("Secret", stringData={"password": password}), obj("ConfigMap", data={"url": f"app:{password}@db"})]

    assert "field data.url: it has what" in find_leak((chart(), chart()), None, StandIns(), DeployerType.FLUX)


def test_a_value_may_not_decide_which_objects_there_are():
    first = StandIns().replace("hunter2", "db")
    assert "their number depends" in leak(lambda value: [obj("Service")] if value == first else [])


def test_without_a_second_rendering_the_stand_in_itself_is_found():
    assert "field data.a" in leak(lambda value: [obj("ConfigMap", data={"a": encoded(value)})], tries_other=False)


@pytest.mark.parametrize("tries_other", [True, False])
def test_a_value_may_be_in_all_that_stays_out_of_the_artifact(tries_other):
    def chart(value):
        checksum = {"checksum/secret": hashlib.sha256(value.encode()).hexdigest(), "restart": secrets.token_hex(4)}
        hook = obj("Job", annotations={"helm.sh/hook": "pre-upgrade"}, spec={"password": value})
        return [workload(**checksum), obj("Secret", data={"a": encoded(value)}), hook]

    assert leak(chart, tries_other=tries_other) == ""


@pytest.mark.parametrize("stored", ["{}", "user: app\npassword: {}"])
@pytest.mark.parametrize("password", ["0b54d1698898526bca507161b79f", "Winter20261231", "pw1698898526x"])
def test_a_secret_is_found_although_a_part_of_it_looks_like_a_time(password, stored):
    def chart(value):
        return [obj("Secret", stringData={"a": stored.format(value)}), obj("ConfigMap", data={"a": f"db:{value}@"})]

    planned = chart("qwertyuiop")
    assert "field data.a" in find_leak((chart(password), planned), None, StandIns(), DeployerType.FLUX)
    assert "ConfigMap a" in find_copied_secret(chart(password)[1:], planned[1:], [encoded(stored.format(password))])


@pytest.mark.parametrize("text", ["169889852{}", "backup2026123{}", "2026-12-31T10:00:00.12345678{}Z"])
def test_a_time_may_be_in_a_secret_and_elsewhere(text):
    def chart(value):
        return [obj("Secret", stringData={"a": value}), obj("ConfigMap", data={"a": value})]

    assert find_leak((chart(text.format(0)), chart(text.format(1))), None, StandIns(), DeployerType.FLUX) == ""


@pytest.mark.parametrize(("kind", "is_refused"), [("RSA PRIVATE KEY", True), ("CERTIFICATE", False)])
def test_of_what_a_chart_generates_for_a_secret_only_certificates_may_be_elsewhere(kind, is_refused):
    def chart():
        pem = encoded(f"-----BEGIN {kind}-----\n{secrets.token_hex(32)}\n-----END {kind}-----\n")
        return [obj("Secret", data={"pem": pem}), obj("APIService", spec={"caBundle": pem})]

    message = find_leak((chart(), chart()), None, StandIns(), DeployerType.FLUX)
    assert message.startswith("APIService a, field spec.caBundle: it has what") if is_refused else not message


def test_a_certificate_may_share_lines_with_its_key():
    # Both have the modulus. It depends on the length of the subject whether their lines break at the same place.
    def chart():
        modulus = secrets.token_hex(32)
        key, ca = (
            f"-----BEGIN {kind}-----\n{modulus}\n-----END {kind}-----" for kind in ("PRIVATE KEY", "CERTIFICATE")
        )
        return [obj("Secret", stringData={"key": key}), obj("APIService", spec={"caBundle": encoded(ca)})]

    assert find_leak((chart(), chart()), None, StandIns(), DeployerType.FLUX) == ""


def test_other_examples_keep_their_format():
    examples = {"url": "postgres://db/app", "ids": ["A-10=", "a"], "port": 5432, "tls": True}
    assert other_examples(examples) == {"url": "postgres://db/apa", "ids": ["A-11=", "b"], "port": 5433, "tls": True}


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ({"hook": "PreSync", "sync-wave": "-2"}, ["pre-install,pre-upgrade", "-2", "before-hook-creation"]),
        ({"hook": "Sync", "sync-wave": "x"}, ["post-install,post-upgrade", "-1000000", "before-hook-creation"]),
        ({"hook": "PostDelete", "hook-delete-policy": "HookFailed"}, ["post-delete", "0", "hook-failed"]),
        ({"hook": "PostSync,SyncFail"}, []),
        ({"hook": "Skip"}, []),
    ],
)
def test_hooks_of_argo_cd_get_helms_event_weight_and_policy(given, expected):
    hook = as_helm_hook(obj("Job", annotations={f"argocd.argoproj.io/{key}": value for key, value in given.items()}))
    assert [value for key, value in hook["metadata"]["annotations"].items() if "helm" in key] == expected


def test_a_hook_of_argo_cd_runs_after_what_it_needs_from_its_wave():
    kinds = ["Job", "RoleBinding", "Role", "ServiceAccount", "Secret"]
    hooks = {kind: as_helm_hook(obj(kind, annotations={"argocd.argoproj.io/hook": "PreSync"})) for kind in kinds}
    weights = {kind: int(hook["metadata"]["annotations"]["helm.sh/hook-weight"]) for kind, hook in hooks.items()}
    assert weights["Role"] < weights["RoleBinding"] < weights["Job"] == 0
    assert max(weights["ServiceAccount"], weights["Secret"]) < weights["Job"]


def test_helms_own_annotations_win():
    hook = obj("Job", annotations={"helm.sh/hook": "post-install", "argocd.argoproj.io/hook": "PreSync"})
    assert as_helm_hook(hook) == hook
