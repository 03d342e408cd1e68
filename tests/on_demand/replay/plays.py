"""What is played: seeds of the simulation, and situations that released versions stored."""

from tests.compatibility.stored.fixtures import EVERYTHING
from tests.simulation.sorts import FIXED, seeds_in

USUAL_SEEDS = (
    "no:1,2,5-7,story:38,mixed:22,23,mistakes:39,stop:20,42,obedient:42,past:14,process:1511,adoption:261408732475"
)
FURTHER_SEEDS = "mixed:29,33,849637828473,stop:43,48,54,obedient:49,12189,past:51,group:13,advice:16,twins:1,long:30"
"""With the usual ones, they have every sort, and every action that a fixed seed has."""
USUAL_SITUATIONS = {
    "format-1": ("Promotion was taken back", "edited by hand", "partly archived", "standard change", "data classes"),
    "format-2": ("Cluster answers", "drift reverted on request", "ChangeRequest waits for its review"),
    "format-3": ("deployed by argo cd", "metrics being watched", "canary aborted"),
    "format-4": ("reviewed and signed", "backed out and proposed again", "finding waived", "condition unmet"),
    "format-5": ("emergency displaced a candidate", "guard opened and closed", "failure with its log"),
    "format-6": ("train held", "emergency owes signatures", "builds pruned"),
    "format-7": ("candidate approved under a condition", "ticket approved", "approved together"),
}
STORED = [f"{each.format}:{each.name}" for each in EVERYTHING]


def plays_in(text: str) -> list[str]:
    """Such as ``process:0-9,story:4``, ``format-7:train held``, ``format-7``, ``stored``, or a set.

    The sets are ``usual``, ``wide``, and ``all``. Raises ValueError if there is no such play.
    """
    if text == "usual":
        stored = (f"{format_}:{name}" for format_, names in USUAL_SITUATIONS.items() for name in names)
        return [*plays_in(USUAL_SEEDS), *stored]
    if text == "wide":
        return [*plays_in("usual"), *plays_in(FURTHER_SEEDS)]
    if text == "all":
        return [*map(str, FIXED), *STORED]
    stored = [each for each in STORED if text in ("stored", each, each.partition(":")[0])]
    return stored or [str(seed) for seed in seeds_in(text)]
