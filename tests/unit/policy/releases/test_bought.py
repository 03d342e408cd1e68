"""Which charts and images count as bought, and which rules then apply."""

import pytest

from lockflight.api.bought import Bought
from lockflight.api.environment import Entry, Exit
from lockflight.api.release import Release
from lockflight.policy.plans.images import FROM_SECRET
from lockflight.policy.releases.routes.bought import bought_entry, bought_exit, unlisted_artifacts

DIGEST = "@sha256:" + "a" * 64
OCI, CLASSIC = "oci://vendor.example/charts/db", "https://charts.vendor.example/stable"
RULE = Bought(application="db", charts=(OCI, f"{CLASSIC}/"), images=("postgres", "vendor.example/db"))


def release(*charts: dict[str, str], **status: object) -> Release:
    parts = [{"name": f"c{n}", "chart": {**chart, "version": "1.0.0"}} for n, chart in enumerate(charts)]
    spec = {"application": "db", "version": "1.0.0", "components": parts}
    return Release.model_validate({"metadata": {"name": "db-1.0.0", "namespace": "a"}, "spec": spec, "status": status})


@pytest.mark.parametrize(
    ("chart", "is_listed"),
    [
        ({"oci": OCI}, True),
        ({"repository": CLASSIC, "name": "any"}, True),
        ({"oci": f"{OCI}/fork"}, False),
        ({"oci": f"{OCI}2"}, False),
        ({"repository": f"{CLASSIC}/ours", "name": "db"}, False),
        ({"repository": CLASSIC.replace("https", "http"), "name": "db"}, False),
    ],
)
def test_each_chart_has_to_be_listed(chart: dict[str, str], is_listed: bool) -> None:
    assert (unlisted_artifacts(RULE, release({"oci": OCI}, chart), ()) == ()) is is_listed


@pytest.mark.parametrize(
    ("image", "is_listed"),
    [
        (f"docker.io/library/postgres:17{DIGEST}", True),
        ("index.docker.io/library/postgres", True),
        (f"VENDOR.example:443/db{DIGEST}", True),
        ("ours/postgres", False),
        ("vendor.example:5000/db", False),
        ("mirror.example/vendor.example/db", False),
        (FROM_SECRET, False),
    ],
)
def test_each_image_has_to_be_listed(image: str, is_listed: bool) -> None:
    assert (unlisted_artifacts(RULE, release({"oci": OCI}), ["postgres:17", image]) == ()) is is_listed


def test_the_copy_that_the_operator_takes_from_a_mirror_counts() -> None:
    copies = {name: f"mirror.example/{name}{DIGEST}" for name in ("postgres:17", "redis:8")}
    resolved = release({"oci": OCI}, images=[{"name": name, "reference": copy} for name, copy in copies.items()])
    assert unlisted_artifacts(RULE, resolved, copies.values()) == ("mirror.example/redis",)


def test_a_baseline_can_keep_tests_and_the_stricter_scan_applies() -> None:
    own = {"evidence": ["licenses"], "verification": ["security"], "scan": {"failOn": "High", "maxAge": "30d"}}
    rule = Bought.model_validate(RULE.dump() | own)
    kept = {"images": {"require": "Digest"}, "requireWindow": True}
    ours = {"branches": ["main"], "taggedOnly": True, "evidence": ["unit-tests"], "signed": ["unit-tests", "licenses"]}
    entry = Entry.model_validate(kept | ours | {"scan": {"failOn": "Critical", "maxAge": "7d"}})
    needs = {"evidence": ["licenses"], "signed": ["licenses"], "scan": {"failOn": "High", "maxAge": "7d"}}
    assert bought_entry(entry, rule) == Entry.model_validate(kept | needs)

    checks = [{"name": name, "external": {"role": name}} for name in ("regression", "security")]
    rules = Exit.model_validate({"verification": [{"name": "smoke", "helmTest": {}}, *checks]})
    assert [each.name for each in (bought_exit(rules, rule) or Exit()).verification] == ["smoke", "security"]
