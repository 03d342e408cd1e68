"""The commits that count as released."""

RELEASED = {"3ed3e84": 1, "77e34312": 2, "6e548e18": 3, "998f29ad": 4, "bedd9bf7": 5, "48178674": 6, "b569aa34": 7}
"""The oldest first, with the format in which each stores objects. Any other commit counts as the latest format."""

VERSIONS = {
    "3ed3e84": "0.1.0",
    "77e34312": "0.1.0",
    "6e548e18": "0.2.0",
    "998f29ad": "0.2.0",
    "bedd9bf7": "0.3.0",
    "48178674": "0.4.0",
    "b569aa34": "0.5.0",
}
"""What each calls itself, which is the default tag of its image."""

LATEST = "latest"


def commit_of(name: str) -> str:
    """The commit that ``FROM`` names."""
    return list(RELEASED)[-1] if name == LATEST else name
