"""Builds the steps that all forms of ``lockflight adopt`` share, and prints steps as a shell script with comments.

A "context" is the kubeconfig context of a cluster; the empty one is the current context.
"""

import shlex
import textwrap
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from lockflight.api.common import GUARD_LABEL, STACK_LABEL
from lockflight.insight.common.wording import one_line
from lockflight.policy.promotions.status_text import join_names

PIPE: Final = "|"
OWN_MANAGER: Final = "--field-manager=lockflight-adopt"
"""Flux removes what kubectl has set under its own name, also from a Namespace in Git."""

_CHART: Final = '"$(lockflight chart lockflight-stack)"'
_WIDTH: Final = 120


@dataclass(frozen=True, slots=True)
class Step:
    """What to do. Without commands, a person does it."""

    text: str
    commands: Sequence[Sequence[str]] = ()
    after_failure: Sequence[Sequence[str]] = ()
    """Commands that are printed as comments."""


def kubectl_in(context: str) -> tuple[str, ...]:
    """Return the start of a kubectl command for that context."""
    return ("kubectl", f"--context={context}") if context else ("kubectl",)


def keep_open(namespaces: Mapping[str, Sequence[str]]) -> Iterator[Step]:
    """Yield the step that makes the guard only warn in these namespaces (by context), unless it is on already."""
    selectors = {
        context: f"!{STACK_LABEL},kubernetes.io/metadata.name in ({','.join(names)})"
        for context, names in namespaces.items()
    }
    if selectors:
        yield Step(
            "Let the old deployer go on working once the namespaces belong to the stack: the guard then only warns.",
            [
                (*kubectl_in(c), "label", "namespace", OWN_MANAGER, "-l", each, f"{GUARD_LABEL}=Audit")
                for c, each in selectors.items()
            ],
        )


def close_guard(namespaces: Mapping[str, Sequence[str]]) -> Iterator[Step]:
    """Yield the step that turns the guard on in these namespaces, which are given by context."""
    if namespaces:
        yield Step(
            "Only once everything there is adopted, turn the guard on. It locks out the old deployers.",
            [(*kubectl_in(c), "label", "namespace", *names, f"{GUARD_LABEL}-") for c, names in namespaces.items()],
        )


def stays_open(namespace: str, services: Sequence[str]) -> str:
    """Return the note for a namespace whose guard no step turns on."""
    return f"no step turns on the guard of {namespace}, because {join_names(services, 5)} is not adopted yet"


def apply_stack(stack: str, files: Sequence[str], root: str, contexts: Mapping[str, str]) -> Step:
    """Return the step that applies the stack's chart in each cluster, taking over existing namespaces and objects."""
    command = ["helm", "upgrade", "--install", stack, _CHART, "-n", root, "--take-ownership", "--force-conflicts"]
    command += (word for file in files for word in ("-f", file))
    commands = [
        [*command, *([f"--kube-context={context}"] if context else ()), *([f"--set=cluster={name}"] if name else ())]
        for name, context in contexts.items()
    ]
    return Step("Apply the stack, as an administrator.", commands)


def script_of(notes: Sequence[str], steps: Sequence[Step], closing: str) -> str:
    """Return the script: the notes, the numbered steps, and the closing remark."""
    lines = ["# Read this first:", *(_comment("- ", note) for note in notes), ""] if notes else []
    for number, step in enumerate(steps, 1):
        lines.append(_comment(f"{number}. ", step.text if step.commands else f"BY HAND: {step.text}"))
        lines += (" ".join(map(_quoted, command)) for command in step.commands)
        lines += (f"#    {shlex.join(command)}" for command in step.after_failure)
        lines.append("")
    return "\n".join((*lines, _comment("", closing)))


def _quoted(word: str) -> str:
    return word if word in (PIPE, _CHART) else shlex.quote(word)


def _comment(first: str, text: str) -> str:
    indent = f"# {' ' * len(first)}"
    wrapper = textwrap.TextWrapper(_WIDTH, f"# {first}", indent, break_long_words=False, break_on_hyphens=False)
    return wrapper.fill(one_line(text))
