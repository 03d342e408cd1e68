"""What auditors are told about an edit that waited for its approval."""

from tests.workflow.company import live


async def test_a_version_is_in_force_since_its_approval_and_lists_all_that_it_changed(tmp_path):
    company = await live(tmp_path)
    await company.edit_rule("Environment", "production", soak="1h")
    await company.edit_rule("Environment", "production", values={"debug": True})
    await company.until("2027-02-04")
    await company.approve_rules()
    shown = company.read("audit", "rules", "--env", "production", "--on", "2027-02-04").stdout
    (row,) = (
        each for each in shown.splitlines() if each.split()[:2] == ["Environment", "lockflight-system/production"]
    )
    assert row.split()[2:4] == ["3", "2027-02-04"]
    assert "/values" in shown
    assert "/soak" in shown
