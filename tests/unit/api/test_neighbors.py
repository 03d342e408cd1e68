"""The applications beside which a release was verified take memory only once."""

import pytest
from pydantic import ValidationError

from lockflight.api.promotion import PromotionStatus

RATES = {"application": "rates", "release": "rates-1.0.0", "version": "1.0.0", "digest": "sha256:" + "a" * 64}


def test_promotions_share_equal_neighbors_and_no_others() -> None:
    rows = (RATES, dict(RATES), RATES | {"digest": "sha256:" + "b" * 64})
    first, same, other = (PromotionStatus.model_validate({"beside": [row]}).beside[0] for row in rows)
    assert first is same
    assert other.dump() == rows[2]


@pytest.mark.parametrize("digest", ["short", ["a list"]])
def test_an_invalid_neighbor_is_refused_with_its_position(digest: object) -> None:
    with pytest.raises(ValidationError, match=r"beside\.1\.digest"):
        PromotionStatus.model_validate({"beside": [RATES, RATES | {"digest": digest}]})
