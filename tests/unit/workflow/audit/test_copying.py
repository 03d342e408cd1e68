"""What the copy of a change in the archive is made of."""

import pytest

from lockflight.workflow.audit.retention.copying import ChangeCopier
from tests.unit.policy.retained import change_for, ran, with_meta
from tests.unit.workflow.archived_hub import ArchivedHub


@pytest.mark.parametrize("kept", [change_for(1), ran(1)], ids=["change", "promotion"])
@pytest.mark.parametrize("is_namesake", [False, True])
async def test_an_object_is_read_again_for_its_copy_but_a_later_namesake_is_not_taken_for_it(kept, is_namesake):
    hub = ArchivedHub(with_meta(kept, uid="uid-later" if is_namesake else kept.metadata.uid, labels={"read": "again"}))
    copied = (await ChangeCopier(hub.deps, hub.deps.documents)._whole(kept)).metadata
    assert (copied.uid, "read" in copied.labels) == (kept.metadata.uid, not is_namesake)
