"""Promotions and conditions with the settings of Argo CD."""

from typing import Any

import pytest

from lockflight.policy.targets.deployers.settings.judgment import IMPERSONATION
from lockflight.ports.errors import RefusedError, UnreachableError
from tests.comparing import compare_targets
from tests.fakes.tool_settings import FakeToolSettings, window
from tests.workflow.promotions.test_waves import waves
from tests.workflow.targets.test_central_argocd import CENTRAL, CentralWorld
from tests.workflow.targets.test_deployers import ARGO_CD, TARGET, ToolWorld
from tests.workflow.world import INTEGRATION, PRODUCTION


class SettingsWorld(ToolWorld):
    """It begins at 09:00."""

    def __init__(self) -> None:
        super().__init__()
        self.settings = self.process.deps.tool_settings = FakeToolSettings()
        self.tools.applications[TARGET]["spec"]["syncPolicy"] = {"automated": {"selfHeal": True}}

    async def binding(self, promotion: str) -> dict[str, Any]:
        return next(each for each in (await self.status("Promotion", promotion))["gates"] if each["name"] == "Binding")

    async def roll_back(self) -> str:
        await self.promote("payments-1.0.0", "integration", name="back", action="Rollback")
        await self.settle()
        return await self.phase("back")

    async def compared(self) -> dict[str, tuple[str, str]]:
        await compare_targets(self.process.deps)
        await self.settle()
        conditions = (await self.status("Environment", "integration"))["conditions"]
        own = ("DeployerReady", "SelfHealing")
        return {each["type"]: (each["status"], each["reason"]) for each in conditions if each["type"] in own}


@pytest.fixture
async def world() -> SettingsWorld:
    made = SettingsWorld()
    await made.environment("integration", {**INTEGRATION, "deployer": ARGO_CD, "timeout": "10m"})
    return made


@pytest.mark.parametrize(
    ("setting", "value", "reason", "rollback"),
    [
        ("config", {IMPERSONATION: "false"}, "ToolMisconfigured", "Waiting"),
        ("config", {"resource.exclusions": "- kinds: [Deployment]"}, "ToolMisconfigured", "Succeeded"),
        ("impersonating_server", "argocd-server", "ToolBypassesGates", "Succeeded"),
        ("error", RefusedError("forbidden"), "ToolUnreadable", "Succeeded"),
        ("windows", [window("deny", "0 8 * * *", "2h")], "SyncWindowClosed", "Waiting"),
        ("windows", [window("deny", "5 9 * * *", "2h")], "SyncWindowClosed", "Succeeded"),
    ],
)
async def test_a_setting_holds_up_a_rollback_only_if_that_would_fail(
    world: SettingsWorld, setting: str, value: object, reason: str, rollback: str
) -> None:
    await world.deploy("1.0.0")
    running = await world.artifact(await world.deploy("1.1.0"))
    setattr(world.settings, setting, value)
    assert (await world.binding(await world.deploy("1.2.0")))["reason"] == reason
    assert world.tools.pinned(TARGET) == running
    assert await world.roll_back() == rollback


async def test_only_missing_rights_ask_for_the_chart(world: SettingsWorld) -> None:
    world.settings.error = RefusedError("forbidden")
    promotion = await world.deploy("1.0.0")
    assert "helm upgrade payments charts/lockflight-stack" in (await world.binding(promotion))["steps"][0]["command"]
    world.settings.error = UnreachableError("no answer")
    await world.advance(seconds=30)
    assert "helm upgrade" not in (await world.binding(promotion))["message"]
    world.settings.error = None
    await world.advance(seconds=30)
    assert await world.phase(promotion) == "Succeeded"


async def test_a_promotion_says_when_the_window_opens_and_starts_then(world: SettingsWorld) -> None:
    world.settings.windows = [window("deny", "0 8 * * *", "2h")]
    promotion = await world.deploy("1.0.0")
    assert "starts at 2026-12-01 10:00Z" in (await world.binding(promotion))["message"]
    assert (await world.status("Promotion", promotion))["forecast"]["earliestStart"] == "2026-12-01T10:00:00Z"
    await world.advance(hours=1)
    assert await world.phase(promotion) == "Succeeded"
    assert "hold up deployments and rollbacks" in (await world.binding(promotion))["message"]


async def test_an_emergency_takes_any_opening_but_skips_no_window(world: SettingsWorld) -> None:
    control = {**PRODUCTION["changeControl"], "emergency": {"approvals": [{"role": "cab", "count": 1}]}}
    await world.environment("production", {**PRODUCTION, "changeControl": control, "deployer": ARGO_CD})
    await world.deploy("1.0.0")
    await world.emergency("fix", "payments-1.0.0")
    world.settings.windows = [window("deny", "0 8 * * *", "2h")]
    promotion = await world.promote("payments-1.0.0", "production")
    await world.settle()
    assert "/spec/syncWindows/0/manualSync" in (await world.binding(promotion))["steps"][0]["command"]
    world.settings.windows = [window("deny", "5 9 * * *", "2h")]
    await world.advance(seconds=30)
    assert await world.gate(promotion, "Binding") == "Passed"


@pytest.mark.parametrize(
    ("setting", "value", "reason", "words"),
    [
        ("error", RefusedError("forbidden"), "Passed", "cannot be read"),
        ("impersonating_server", "argocd-server", "ToolBypassesGates", "past all gates"),
        ("config", {"resource.exclusions": "- kinds: [Deployment]"}, "ToolMisconfigured", "leave out"),
    ],
)
async def test_an_emergency_waits_only_for_settings_that_are_known_to_be_wrong(
    world: SettingsWorld, setting: str, value: object, reason: str, words: str
) -> None:
    control = {**PRODUCTION["changeControl"], "emergency": {"approvals": [{"role": "cab", "count": 1}]}}
    await world.environment("production", {**PRODUCTION, "changeControl": control, "deployer": ARGO_CD})
    setattr(world.settings, setting, value)
    await world.emergency("fix", await world.release("1.0.0"), environments=["integration", "production"])
    promotions = [await world.promote("payments-1.0.0", name) for name in ("integration", "production")]
    await world.settle()
    without_approval, binding = [await world.binding(each) for each in promotions]
    assert without_approval["outcome"] == "Waiting"
    assert (binding["reason"], words in binding["message"]) == (reason, True)


async def test_conditions_show_what_has_changed_since_the_promotion(world: SettingsWorld) -> None:
    await world.deploy("1.0.0")
    assert await world.compared() == {"DeployerReady": ("True", "Passed"), "SelfHealing": ("True", "Passed")}

    world.tools.applications[TARGET]["spec"]["syncPolicy"]["automated"]["enabled"] = False
    assert (await world.compared())["SelfHealing"] == ("False", "SelfHealingOff")
    promotion = await world.deploy("1.1.0")
    assert await world.phase(promotion) == "Succeeded"
    assert "does not heal itself" in (await world.binding(promotion))["message"]

    world.settings.impersonating_server = "argocd-server"
    assert (await world.compared())["DeployerReady"] == ("False", "ToolBypassesGates")

    await world.edit("Environment", "integration", deployer={"type": "Helm"})
    await world.settle()
    assert await world.compared() == {}


async def test_each_cluster_waits_for_its_own_window() -> None:
    world, settings = CentralWorld(), FakeToolSettings()
    world.process.deps.tool_settings = settings
    await world.set_up(CENTRAL)
    settings.windows = [
        window("allow", schedule, "2h", applications=[], clusters=[cluster])
        for cluster, schedule in (("eu", "0 8 * * *"), ("us", "0 14 * * *"))
    ]
    promotion = await world.deploy("1.0.0")
    assert await waves(world, promotion) == {"eu": "Deployed", "us": "Pending"}
    assert await world.gate(promotion, "Binding") == "SyncWindowClosed"
    await world.advance(hours=5)
    assert await world.phase(promotion) == "Succeeded"
