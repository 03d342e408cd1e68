"""A Config release may take back the values of a standard change, if it does nothing else."""

import pytest

from lockflight.api import reasons
from tests.workflow.test_standard import PATTERN, stack

STANDARD = {"type": "Standard", "standardChangeRef": {"name": "patch"}}


async def configure(fake, number, base, *, is_standard=True, **values):
    """Returns the promotion of a Config release."""
    name, version = f"cfg-{number}", f"1.0.0+cfg.{number}"
    own = {"app": {"greeting": "1.0.0", **values}}
    await fake.release(version, name=name, type="Config", basedOn={"name": base}, values=own)
    await fake.change(name, name, "HelmRollback", **(STANDARD if is_standard else {}))
    promotion = await fake.promote(name, "production")
    await fake.settle()
    if not is_standard:
        await fake.approve(name)
    await fake.advance(minutes=1)
    return promotion


@pytest.mark.parametrize(
    ("was_standard", "base", "more", "gate"),
    [
        pytest.param(True, "cfg-2", {}, reasons.PASSED, id="only that"),
        pytest.param(True, "cfg-2", {"greeting": "other"}, reasons.FIX_NOT_INCLUDED, id="beside another value"),
        pytest.param(True, "cfg-1", {}, reasons.FIX_NOT_INCLUDED, id="without knowing of it"),
        pytest.param(False, "cfg-2", {}, reasons.FIX_NOT_INCLUDED, id="what a person has approved"),
    ],
)
async def test_back_to_the_earlier_size(fake, was_standard, base, more, gate):
    await stack(fake, pattern=PATTERN | {"mayChange": ["/greeting", "/replicaCount"]})
    await configure(fake, 1, "payments-1.0.0", replicaCount=3)
    assert await fake.phase(await configure(fake, 2, "cfg-1", is_standard=was_standard, replicaCount=8)) == "Succeeded"
    assert await fake.gate(await configure(fake, 3, base, replicaCount=3, **more), "Version") == gate
