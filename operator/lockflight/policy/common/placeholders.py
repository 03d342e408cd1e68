"""The words that stand for a person's own statement in the commands that messages print."""

from typing import Final

PLACEHOLDERS: Final = (
    "ANSWER", "COMMENT", "DEFECT", "HOW", "IMPACT", "INCIDENT", "REASON", "RISK", "SUMMARY", "TEXT", "TITLE", "WHY",
)  # fmt: skip
"""They are refused in what people send. What is stored stays valid, so no gate reads this list."""
UNREPLACED: Final = "is only a placeholder: replace it with your own words"


def placeholder_error(text: str | None) -> str | None:
    """The error for a statement that is a placeholder; None for any other."""
    word = (text or "").strip()
    return f"{word} {UNREPLACED}" if word in PLACEHOLDERS else None
