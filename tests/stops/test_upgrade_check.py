"""``upgrade check`` lists a promotion that the installed operator would have let through."""

import pytest

from tests.stops.checks import before_the_stop
from tests.stops.stops import PROMOTION, STOPS, Names


@pytest.mark.parametrize(
    ("name", "reason"),
    [
        ("late_fix", "ReplacementRequested"),
        ("deferral", "ChangeDeferred"),
        ("postponement", "PostponementPending"),
    ],
)
async def test_a_new_wait_is_listed_until_the_operator_knows_it(name, reason, tmp_path):
    company, stop = await before_the_stop(tmp_path), STOPS[name]
    unaware = (await company.status("Promotion", PROMOTION))["gates"]
    await stop.forms["yaml"](company, stop.by, Names())
    finding = f"Promotion {PROMOTION} in payments ({reason})"
    assert finding not in await company.run("petra", "upgrade check", exit_code=None)
    await company.write_status("Promotion", PROMOTION, {"gates": unaware})
    assert finding in await company.run("petra", "upgrade check", exit_code=1)
