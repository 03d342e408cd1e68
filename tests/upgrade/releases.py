"""The commits that count as released."""

RELEASED = {"3ed3e84": 1, "77e34312": 2, "6e548e18": 3}
"""The oldest first, with the format in which each stores objects. Any other commit counts as the latest format."""

LATEST = "latest"


def commit_of(name: str) -> str:
    """The commit that ``FROM`` names."""
    return list(RELEASED)[-1] if name == LATEST else name
