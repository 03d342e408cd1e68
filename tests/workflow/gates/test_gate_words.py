"""Those who read a status get the words of a gate's own reason without importing the gates."""

from datetime import UTC

import yaml

from lockflight.api.promotion import Promotion
from lockflight.insight.promotions.headline import Headline, Tone, headline
from tests.workflow.terminal import type_in
from tests.workflow.world import INTEGRATION, FakeWorld


async def test_the_words_of_a_reason_reach_the_board_and_its_name_reaches_scripts(fake: FakeWorld) -> None:
    await fake.environment("elsewhere", {**INTEGRATION, "target": {"namespace": "missing"}})
    release = await fake.release("1.0.0")
    await fake.promote(release, "elsewhere")
    await fake.settle()
    (stored,) = (Promotion.model_validate(raw) for raw in fake.cluster.all_raw() if raw["kind"] == "Promotion")
    assert headline(stored, fake.clock.now(), UTC) == Headline("Namespace not found", Tone.BAD)
    plan = await type_in(
        fake, ["lockflight", "-n", fake.stack, "plan", release, "--env", "elsewhere", "-o", "yaml"], "jo"
    )
    assert "NamespaceMissing" in str(yaml.safe_load(plan))
