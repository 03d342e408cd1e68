"""Placeholders in queries, and what measurements mean."""

from datetime import UTC, datetime, timedelta
from itertools import pairwise

import pytest

from lockflight.api.analysis import MAX_MEASUREMENTS, MetricRule
from lockflight.policy.promotions.analysis.measuring import (
    Subject,
    first_measurement,
    start_analysis,
    with_answer,
    with_reference,
)
from lockflight.policy.promotions.analysis.queries import Placeholders, QueryError, expand
from lockflight.policy.promotions.analysis.reach import reach_of
from lockflight.policy.promotions.analysis.servers import MetricsServer, describe_servers, find_server, mixed_clusters

NOW = datetime(2026, 12, 1, tzinfo=UTC)
VALUES = Placeholders("shop-uat", "shop", "1.2.0+3", "uat", "a\"'\\")


@pytest.mark.parametrize(
    ("query", "sent"),
    [
        ('up{v="{version}", job!="x-{application}"}', 'up{v="1.2.0+3", job!="x-shop"}'),
        ('up{v=~"{version}|old"}', r'up{v=~"1\\.2\\.0\\+3|old"}'),
        ("up{v !~ # why\n `{version}`}", "up{v !~ # why\n `1\\.2\\.0\\+3`}"),
        ('up{c="{cluster}"}', r"""up{c="a\"'\\"}"""),
        ("up{c=~'{cluster}'}", r"""up{c=~'a"\'\\\\'}"""),
        ('up{uri="/{id}", a=~"x{2}$", b="#}"} # {namespace} "', 'up{uri="/{id}", a=~"x{2}$", b="#}"} # {namespace} "'),
    ],
)
def test_placeholders_become_escaped_label_values(query, sent):
    assert expand(query, VALUES) == sent


@pytest.mark.parametrize(
    ("query", "says"),
    [
        ("{application}_up", "only allowed in the value"),
        ('up{"{application}"="x"}', "only allowed in the value"),
        ('label_replace(up, "a", "{version}", "", "")', "only allowed in the value"),
        ('up != "{version}"', "only allowed in the value"),
        (r'up{a=~"\\{application}"}', "is not a placeholder"),
        ('up{a="$namespace"}', "$namespace is not a placeholder"),
        ('up{a="{{ args.name }}"}', "{{ args.name }} is not a placeholder"),
        ('up{a="x}', "does not end"),
        ("sum(up", "is not closed"),
        ("up]", "no opening bracket"),
    ],
)
def test_anything_else_is_refused(query, says):
    with pytest.raises(QueryError) as refusal:
        expand(query, VALUES)
    assert says in str(refusal.value)


def started(threshold, count=1, previous="1.0.0", **rule):
    rule = MetricRule.model_validate({"server": "main", "query": "up", "threshold": threshold, **rule})
    return start_analysis("up", rule, count, Subject(Placeholders("a", "b", "1.1.0", "c"), NOW, previous), NOW)


@pytest.mark.parametrize(
    ("relative", "before", "limits", "state"),
    [
        (
            {"maxIncreasePercent": 10, "maxDecreasePercent": 50},
            [[1], [3], [], [float("nan")]],
            ("1", "2.2"),
            "Measured",
        ),
        ({"maxIncreasePercent": 10}, [[9.5]], (None, "10"), "Measured"),
        ({"maxIncreasePercent": 10}, [[-2]], (None, "-1.8"), "Measured"),
        ({"maxIncreasePercent": 10, "tolerance": 0.5}, [[0]], (None, "0.5"), "Measured"),
        ({"maxIncreasePercent": 10}, [[0]], (None, "10"), "Zero"),
        ({"maxIncreasePercent": 10}, [[], [1, 2]], (None, "10"), "Missing"),
    ],
)
def test_a_relative_threshold_only_narrows_the_absolute_one(relative, before, limits, state):
    analysis = started({"max": 10, "relative": relative})
    analysis = with_reference(analysis, analysis.reference, before)
    assert ((analysis.min, analysis.max), analysis.reference.state) == (limits, state)


def test_a_first_deployment_says_that_only_the_absolute_threshold_applied():
    analysis = with_answer(started({"max": 1, "relative": {"maxIncreasePercent": 0}}, previous=None), [1], NOW)
    assert analysis.message == "1 of 1 measurements were at most 1 (a first deployment has nothing to compare with)"


@pytest.mark.parametrize("values", [[], [float("nan")], [float("inf")], [1, 1]])
def test_only_one_finite_value_can_be_healthy(values):
    analysis = with_answer(started({"min": 0}), values, NOW)
    assert (analysis.state, analysis.healthy, analysis.inconclusive) == ("Running", 0, 1)


def test_a_long_analysis_keeps_what_matters_within_its_size():
    analysis, special = started({"max": 1}, count=1000, allowedFailures=2), {7: [2], 8: [3], 90: [0.1], 150: []}
    for number in range(300):
        analysis = with_answer(analysis, special.get(number, [0.5]), NOW)
    kept = [(each.at - NOW) // timedelta(minutes=1) - 1 for each in analysis.measurements]
    assert (len(kept), analysis.healthy, analysis.unhealthy) == (MAX_MEASUREMENTS, 297, 2)
    assert {0, 299, *special} <= set(kept)
    assert max(later - earlier for earlier, later in pairwise(kept)) <= 12


def test_a_stack_gets_only_the_entry_that_is_meant_for_it():
    loans = MetricsServer(name="main", url="https://a.example", stacks=("loans",))
    europe = MetricsServer(name="main", url="https://b.example/api/v1/", clusters=("eu",))
    asked = [("loans", "eu"), ("shop", "eu"), ("shop", "")]
    assert [find_server((loans, europe), "main", *each) for each in asked] == [loans, europe, None]
    assert europe.url == "https://b.example"


def test_the_hubs_token_is_no_login_for_another_openshift_cluster():
    own = MetricsServer(name="main", url="https://thanos-querier.openshift-monitoring.svc:9091", login="OpenShift")
    assert [find_server([own], "main", "shop", cluster) for cluster in ("", "eu")] == [own, None]


def test_only_new_settings_that_are_given_change_what_was_approved():
    entries = ({}, {"login": "AWS"}, {"delay": "2m", "by_namespace": True})
    described = describe_servers(MetricsServer(name="main", url="https://a", **entry) for entry in entries)
    assert described == ["main https://a", "main https://a", "main https://a delay=2m byNamespace=true"]


@pytest.mark.parametrize(
    ("query", "seconds", "is_instant"),
    [
        ('up{a="[1h]", b=~"{version}"} # [2h]', 0, True),
        ("sum by (le, pod) (rate(a[5m])) / on (pod) group_left (x) sum(rate(b[1m30s])) WITHOUT (y)", 300, False),
        ("rate(a[2m]) > bool 1e3 or vector(0) unless time() < Inf", 120, False),
        ('rate({__name__="a"}[2m]) or 0 * up', 120, True),
        ("max_over_time(rate(a[1m])[10m:30s]) + rate(b[5m])", 660, False),
        # Its first step can get a sample that is five minutes old.
        ("max_over_time(a[10m:])", 900, False),
        # VictoriaMetrics needs no range.
        ("sum(rate(a)) / sum(Increase(b[1m]))", 300, False),
        ("max_over_time(a offset 1m) + abs(b)", 360, True),
        ("rate(a[5m] offset 30s) / scalar(up)", 330, True),
        ("rate(a[5m] offset 1h)", 3900, False),
        ("rate(a[5m]) / avg_over_time(rate(a[5m])[7d:1h] offset 1h)", 300, False),
        ("a / a OFFSET 1w / rate(a[1d] @ 1700000000)", 0, True),
        ("rate(a[1500ms] @ end()) + rate(offset_total[90]) + rate(orders[0.01h])", 90, False),
        ("job:errors:rate5m / slo:errors:ratio_rate1h", 3600, True),
        ("job:errors_2m:sum + node_load15m + job:latency:p99", 120, True),
        ("rate(a[99999999999999y]))", 365 * 86_400, False),
    ],
)
def test_how_far_a_query_looks_back(query, seconds, is_instant):
    assert (reach_of(query).range.total_seconds(), reach_of(query).has_instant_selector) == (seconds, is_instant)


@pytest.mark.parametrize(
    ("given", "tested_for", "minutes"),
    [
        ({}, 0, 11),
        ({"initial_delay": "10m"}, 0, 11),
        ({"initial_delay": "20m"}, 0, 21),
        ({}, 4, 7),
        ({"interval": "5s"}, 0, 11),
        ({"interval": "10m"}, 0, 11),
    ],
)
def test_a_range_may_cover_the_tests_but_nothing_before_them(given, tested_for, minutes):
    rule = MetricRule(server="main", query="rate(a[10m])", threshold={"max": 1}, **given)
    subject = Subject(VALUES, NOW, verifying_since=NOW - timedelta(minutes=tested_for))
    assert first_measurement(rule, subject, NOW) == NOW + timedelta(minutes=minutes)


@pytest.mark.parametrize(("query", "mixed"), [("up", [["eu", "us"]]), ('up{cluster="{cluster}"}', [])])
def test_clusters_on_one_server_need_a_label(query, mixed):
    servers = [
        MetricsServer(name="main", url="https://b", clusters=("asia",)),
        MetricsServer(name="main", url="https://a"),
    ]
    rule = MetricRule(server="main", query=query, threshold={"max": 1})
    assert list(mixed_clusters(servers, rule, "shop", ["eu", "asia", "us"])) == mixed
