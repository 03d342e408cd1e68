"""The commands that people type most, compared with ``kubectl get`` of the same objects, alternately."""

import sys
from collections.abc import Iterator, Sequence
from statistics import median

from bench.audit import wait_until_quiet
from bench.processes import Cost, timed_programs
from bench.table import Row
from bench.world import World, name, propose, stack_of

ROUNDS = 5
_VERSION = "4.0.0"
LOCKFLIGHT = (sys.executable, "-P", "-c", "from lockflight.cli.main import main; main()")
"""What the installed command runs. Other commits are not installed."""


def measure(world: World, applications: Sequence[str]) -> Iterator[Row]:
    """The rows of the table. Each round has a change and a waiting promotion of its own."""
    propose(world, applications[:ROUNDS], _VERSION)
    names = [name(application, _VERSION) for application in applications[:ROUNDS]]
    # The first run of kubectl reads the list of all kinds, and that of Python compiles.
    cost_of(world, names[0], "kubectl", "get", "promotions")
    cost_of(world, names[0], *LOCKFLIGHT, "why", names[0])
    pairs = {
        "why": lambda each: (("why", each), ("promotion", each)),
        "board": lambda _: (("board",), ("environments.lockflight.dev",)),
        "approve": lambda each: (("approve", each, "--yes"), ("changerequest", each)),
    }
    for command, arguments_for in pairs.items():
        ours, plain = [], []
        for each in names:
            own_arguments, objects = arguments_for(each)
            wait_until_quiet(world.cluster.audit_log, 1)
            plain.append(cost_of(world, each, "kubectl", "get", *objects))
            ours.append(cost_of(world, each, *LOCKFLIGHT, *own_arguments))
        for what, field in ((f"lockflight {command}, and kubectl get", "seconds"), ("  CPU time", "cpu")):
            own, other = (median(getattr(cost, field) for cost in costs) for costs in (ours, plain))
            yield what, f"{own:.2f} s", f"{other:.3f} s", f"{own / other:.1f}", "10"


def cost_of(world: World, object_name: str, *command: str) -> Cost:
    """The time of a command that alice runs in the stack of an object."""
    with timed_programs() as cost:
        world.call(*command, "-n", stack_of(object_name), person="alice")
    return cost
