"""The hold of a deleted release, which its successor has in the status."""

import json

from lockflight.api.release import Release
from tests.unit.cli.fakes import release, run
from tests.unit.cli.test_cab import api


def test_unhold_ends_the_hold_of_a_deleted_release() -> None:
    held = release("2.4.0")
    held["status"] = {"earlierHold": {"reason": "corrupts the ledger"}}
    assert Release.model_validate(held).hold is not None
    server = api(held)

    result = run(server, "unhold", held["metadata"]["name"], "-o", "json")

    assert "hold" not in json.loads(result.stdout)["spec"]
    assert server.writes == [("merge", held["metadata"]["name"])] * 2, "only an edit ends it: set, then removed"
