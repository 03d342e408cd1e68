"""Approvers and auditors see what was measured: on pages, in commands, and in the change record."""

import re

import pytest

from lockflight.api.analysis import Analysis
from lockflight.api.common import CREATOR_ANNOTATION
from lockflight.insight.promotions.measurements import HEIGHT, WIDTH, plot
from tests.unit.cli.fakes import FakeApi, run
from tests.unit.web.bank import analysis, at, bank
from tests.unit.web.conftest import BASE
from tests.unit.web.test_pages import text

UAT = "payments-2.4.1-uat"
QUERY = 'sum(rate(errors_total{namespace="payments-uat"}[5m]))'


def plotted(*values, **given):
    return plot(Analysis.model_validate(analysis("errors", "Running", *values, **given)))


def command(objects, *arguments):
    result = run(FakeApi(*objects), "-n", "payments", *arguments)
    assert result.exit_code == 0, result.output
    return result.output


def bank_with(**status):
    objects = bank()
    next(each for each in objects if each["metadata"]["name"] == UAT)["status"].update(status)
    return objects


def test_a_value_above_the_threshold_is_drawn_above_it():
    drawn = plotted("0.002", "0.5")
    ((limit, label),) = drawn.limits
    assert drawn.points[1].y < limit < drawn.points[0].y
    assert (label, drawn.lowest, drawn.highest) == ("max 0.01", "0.002", "0.5")


def test_no_line_crosses_a_time_without_data():
    drawn = plotted("0.001", "0.002", None, "0.003", None, "0.004", "0.005")
    assert [line.count(",") for line in drawn.lines] == [2, 2]


@pytest.mark.parametrize("values", [("0.01",), (None,), ("0.01", "0.01"), ("1.7e+308", "-1.7e+308"), ("5e-324", "0")])
def test_every_point_lies_inside_the_plot(values):
    assert all(0 <= point.x <= WIDTH and 0 <= point.y <= HEIGHT for point in plotted(*values).points)


@pytest.mark.parametrize("path", [f"/promotions/payments/{UAT}", "/changes/payments/chg-1042"])
async def test_the_pages_plot_the_measurements_with_their_threshold(opened, path):
    page = await (await (await opened("alice")).get(BASE + path)).text()
    figure = page[page.index("<figure") : page.index("</figure>")]
    assert "errors (soak in uat)" in figure
    assert re.findall(r'class="(limit|unhealthy|missing)"', figure) == ["limit", "missing", "unhealthy"]
    assert "5 healthy, 1 unhealthy, 1 without a value" in figure


async def test_approvers_are_warned_of_a_failed_analysis_and_its_query_stays_text(api, opened):
    promotion = api.get("Promotion", "payments", UAT)
    promotion["status"]["soak"] = [analysis("errors", "Failed", "0.3", query='up{job="</pre><script>"}')]
    api.put(promotion)
    browser = await opened("alice")
    warnings = (await text(browser, "/changes/payments/chg-1042")).partition("Tests and sign-offs")[0]
    assert "Metrics errors (soak in uat): Failed" in warnings
    assert "</pre><script>" not in await (await browser.get(f"{BASE}/changes/payments/chg-1042")).text()


def test_why_shows_the_latest_values_and_every_unhealthy_one():
    objects = bank_with(soak=[analysis("errors", "Running", "0.3", "0.007", *["0.001"] * 10)])
    shown = command(objects, "why", UAT)
    assert QUERY in shown
    assert ("0.3  unhealthy" in shown, "0.007" in shown, shown.count("  0.001")) == (True, False, 10)
    assert "0.007" in command(objects, "why", UAT, "--all")


def test_the_verification_of_each_cluster_is_shown_once():
    def check(cluster):
        return {"name": "errors", "state": "Passed", "analysis": analysis("errors", "Passed", "0", cluster=cluster)}

    waves = [
        {"cluster": name, "state": "Deployed", "planDigest": "sha256:" + "0" * 64, "verification": [check(name)]}
        for name in ("eu", "us")
    ]
    shown = command(bank_with(soak=[], waves=waves, verification=[check("us")]), "why", UAT)
    assert re.findall(r"Metrics: errors \(verification in uat, cluster (\w+)\)", shown) == ["eu", "us"]


def test_the_change_record_has_the_query_and_the_values_from_upstream():
    record = " ".join(command(bank(), "report", "change", "chg-1042").split())
    assert "errors (soak in uat)" in record
    assert re.search(r"0\.004 at [\d:]+, no data at [\d:]+, 0\.003 at", record)
    assert "errors_total" in record.replace("\\", "")


def test_the_diff_tells_approvers_the_result():
    assert "errors (soak in uat): Passed; 5 healthy" in " ".join(command(bank(), "diff", "chg-1042").split())


async def test_the_board_shows_a_release_that_was_unhealthy_in_its_watch_period(api, opened):
    promotion = api.get("Promotion", "payments", "payments-2.3.1-production")
    message = "errors: 0.3 is not at most 0.01; a person has to decide"
    watch = {"state": "Failed", "until": at(-27), "remediation": "Hold", "message": message}
    promotion["status"]["watch"] = watch | {"analyses": [analysis("errors", "Failed", "0.3")]}
    api.put(promotion)
    browser = await opened("alice")
    assert "Unhealthy" in await text(browser, "/")
    assert f"Watch period: {message}" in await text(browser, "/promotions/payments/payments-2.3.1-production")


@pytest.mark.parametrize(
    ("creator", "words"),
    [
        ("system:serviceaccount:lockflight-system:lockflight", "Automatic rollback"),
        ("jo", "Manual rollback"),
        ("system:serviceaccount:flux-system:kustomize-controller", "Manual rollback"),
    ],
)
async def test_only_a_rollback_by_the_operator_is_called_automatic(api, opened, creator, words):
    promotion = api.get("Promotion", "payments", "payments-2.3.1-production")
    promotion["spec"]["action"] = "Rollback"
    promotion["metadata"]["annotations"] = {CREATOR_ANNOTATION: creator}
    api.put(promotion)
    assert words in await text(await opened("alice"), "/")
