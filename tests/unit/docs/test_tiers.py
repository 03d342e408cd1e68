"""The documented tier defaults are those that the gates use."""

import re
from typing import Any

import pytest

from lockflight.api.common import Schema, Tier
from lockflight.api.environment import ChangeControl, Entry, EnvironmentSpec, Exit
from lockflight.api.environment_rules import DriftRules
from lockflight.policy.rules.effective import TIER_DEFAULTS
from tests.documents import ROOT

FIELDS = (
    "autoPromote",
    "entry.evidence",
    "entry.waivable",
    "entry.taggedOnly",
    "entry.images.require",
    "exit.signOffs",
    "data.allowed",
    "require",
    "soak",
    "drift.mode",
    "onFailure",
    "timeout",
)


def _cell(tier: Tier, field: str) -> str:
    found: Any = TIER_DEFAULTS[tier].dump()
    for step in field.split("."):
        found = (found or {}).get(step)
    match found:
        case None | []:
            return "none"
        case bool():
            return str(found).lower()
        case [{"role": _}, *_]:
            return ", ".join(f"{need['count']} {need['role']}" for need in found)
        case list():
            return ", ".join(found)
        case _:
            return str(found)


def _table() -> str:
    head = ["| field |" + "".join(f" {tier} |" for tier in Tier), "|---" * (len(Tier) + 1) + "|"]
    rows = [f"| `{field}` |" + "".join(f" {_cell(tier, field)} |" for tier in Tier) for field in FIELDS]
    return "\n".join([*head, *rows])


def test_the_table_matches_the_code() -> None:
    assert _table() in (ROOT / "docs/tiers.md").read_text(encoding="utf-8")


@pytest.mark.parametrize(
    ("model", "prefix"),
    [
        (EnvironmentSpec, ""),
        (Entry, "entry."),
        (ChangeControl, "changeControl."),
        (Exit, "exit."),
        (DriftRules, "drift."),
    ],
)
def test_the_page_says_how_every_field_is_merged_with_the_baseline(model: type[Schema], prefix: str) -> None:
    text = (ROOT / "docs/tiers.md").read_text(encoding="utf-8").partition('## What "stricter" means')[2]
    named = {name for span in re.findall(r"`(.+?)`", text) for name in (span, f"changeControl{span}")}
    fields = {f"{prefix}{info.alias}" for info in model.model_fields.values()} - {"tier"}
    assert {field for field in fields if not any(f"{name}.".startswith(f"{field}.") for name in named)} == set()


def test_every_default_is_in_the_table() -> None:
    def leaves(found: dict[str, Any], prefix: str = "") -> set[str]:
        names: set[str] = set()
        for name, value in found.items():
            names |= leaves(value, f"{prefix}{name}.") if isinstance(value, dict) else {prefix + name}
        return names

    given = {name for tier in Tier for name in leaves(TIER_DEFAULTS[tier].dump()) if _cell(tier, name) != "none"}
    assert given - {"tier"} == set(FIELDS)
