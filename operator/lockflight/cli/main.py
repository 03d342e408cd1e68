"""The entry point of ``lockflight`` and ``kubectl lockflight``."""

import gc
import sys
from pathlib import Path

import click

from lockflight.cli.app import global_options
from lockflight.cli.commands import EXIT_CODES, Entry, LazyGroup
from lockflight.cli.loading import load_on_demand
lazy from lockflight.cli.guide import write_commands


def _own(module: str, attribute: str, text: str) -> Entry:
    return Entry(f"lockflight.cli.{module}", attribute, text)


ENTRIES = {
    "board": _own("promotions.board", "board", "Show what runs where, and what each open promotion is waiting for."),
    "status": _own("promotions.status", "status", "Show the state of the stack, or of one release or promotion."),
    "ui": _own("ui", "ui", "Open the web pages in a browser: board, approvals, and sign-offs."),
    "why": _own("steps.why", "why", "Say who has to do what next for a release, a promotion, or a change."),
    "release": _own("releases.create", "release", "Create a release, or bring one back from the archive."),
    "ci": _own("supply_chain.ci", "ci", "Log in from a pipeline, without a stored secret."),
    "plan": _own(
        "steps.plan", "plan", "Show when a release could start in an environment, and what has to happen first."
    ),
    "train": _own(
        "calendar.show",
        "train",
        "Show what goes live with a release train, what is at risk and why, who has to act next, and by when.",
    ),
    "promote": _own("promotions.promote", "promote", "Promote a release to an environment."),
    "emergency": _own(
        "changes.emergency",
        "emergency",
        "Roll back, promote, or remove a release because of an incident, with a single command.",
    ),
    "rollback": _own(
        "promotions.rollback",
        "rollback",
        "Roll an application back to a verified release that ran in the environment before.",
    ),
    "remove": _own(
        "promotions.rollback",
        "remove",
        "Remove an application from an environment: uninstall its Helm releases and delete their history.",
    ),
    "bring-back": _own(
        "releases.bring_back", "bring_back", "Bring back to all test environments what fixes have displaced."
    ),
    "abort": _own("promotions.promote", "abort", "Abort a promotion. A deployment that is under way is backed out."),
    "canary": _own(
        "promotions.canary",
        "canary",
        "Decide about a canary of Argo Rollouts or Flagger. To abort one, abort its promotion.",
    ),
    "change": _own("changes.change", "change", "Raise, edit, and review changes."),
    "wait": _own("changes.life_cycle", "wait", "Wait until a change may be carried out. Meant for pipelines."),
    "diff": _own(
        "changes.diff",
        "diff",
        "Show exactly what a change would modify, which is what gets approved, or preview files with -f.",
    ),
    "approve": _own("approvals.decide", "approve", "Approve changes, or ratify emergencies."),
    "confirm": _own(
        "approvals.decide", "confirm_conditions", "Confirm that the conditions of a change's approvals are met."
    ),
    "reject": _own("approvals.decide", "reject", "Reject changes, with a reason; a rejection is final."),
    "withdraw": _own("approvals.decide", "withdraw", "Withdraw your approval or your deferral of changes."),
    "rule": _own(
        "approvals.decide",
        "rule",
        "Approve the rules themselves: environments, calendars, edited freezes, standard changes, and ticket systems.",
    ),
    "cab": _own(
        "approvals.cab", "cab", "Hold a meeting of the change advisory board (CAB): agenda, decisions, minutes."
    ),
    "delegate": _own("approvals.decide", "delegate", "Let a deputy decide for you in a role, for a limited time."),
    "attest": _own(
        "releases.attest",
        "attest",
        "Attest evidence for a release or, with --step, report the result of an external step or verification.",
    ),
    "sign-off": _own("approvals.decide", "sign_off", "Sign off on what a promotion deployed, or reject it."),
    "values": _own("plans.values", "values", "Show where each Helm value of a release in an environment comes from."),
    "compare": _own("plans.values", "compare", "Compare two environments: what runs there, and with which values."),
    "drift": _own(
        "targets.drift", "drift", "Show drift, which is any difference from what was last promoted, and resolve it."
    ),
    "freeze": _own("calendar.freeze", "freeze", "Declare, correct, and lift freezes."),
    "guard": _own(
        "targets.guard", "guard", "Show who is denied access to a guarded namespace, and grant break-glass access."
    ),
    "calendar": _own(
        "calendar.show",
        "calendar",
        "Show a month of release trains, CAB meetings, change windows, freezes, critical dates, and planned changes.",
    ),
    "report": _own(
        "audit.report",
        "report",
        "Generate the release strategy, change records, release notes, histories, and metrics.",
    ),
    "verify": _own("promotions.promote", "verify", "Manage the verification of a promotion."),
    "env": _own("rules.env", "env", "Show what an environment requires, and who has access to it."),
    "hold": _own(
        "calendar.freeze",
        "hold",
        "Put a release, or the promotions in an environment, on hold.",
    ),
    "unhold": _own("calendar.freeze", "unhold", "End the hold on a release or an environment."),
    "whoami": _own("approvals.whoami", "whoami", "Show how your name is understood, and what you may decide."),
    "rights": _own("approvals.rights", "show_rights", "Show who may do what in a stack."),
    "clusters": _own(
        "targets.clusters", "clusters", "Show the clusters to which releases are deployed, and connect others."
    ),
    "audit": _own("audit.queries", "audit", "Verify and query the audit trail."),
    "backup": _own("audit.backup", "backup", "Save all objects of the hub in the archive, signed by the operator."),
    "retention": _own(
        "audit.retention", "retention", "Show which releases would move to the archive, and why the others stay."
    ),
    "restore": _own("audit.backup", "restore", "Restore a lost hub from a backup in the archive."),
    "adopt": _own(
        "targets.adoption.adopt", "adopt", "Bring in what Helm, Argo CD, or Flux has deployed, without a restart."
    ),
    "process": _own(
        "rules.process", "process", "Set up the whole release process of a company, and check it for conflicts."
    ),
    "stack": _own("rules.stack", "stack", "Set up a stack: a namespace with its chain of environments."),
    "doctor": _own(
        "doctor.command", "doctor", "Show what will go wrong on this cluster, and the chart values that fix it."
    ),
    "source": _own("supply_chain.source", "source", "Check the connection to GitHub, GitLab, or Gitea."),
    "tickets": _own("changes.tickets", "tickets", "Check the connection to ServiceNow or Jira Service Management."),
    "upgrade": _own("upgrade", "upgrade", "Prepare an upgrade of Lockflight."),
    "chart": _own("dev", "chart", "Print the path of a Helm chart that comes with this version of Lockflight."),
    "dev": _own("dev", "dev", "Run a Kubernetes control plane on this machine, without containers or root."),
    "demo": _own("dev", "demo", "Watch a release on its way to production in a demo, on a real API server."),
    "completion": _own("commands", "completion", "Print the completion script for your shell."),
}

_EPILOG = "Exit codes: " + "; ".join(f"{code} {text}" for code, text in EXIT_CODES) + "."


class _Root(LazyGroup):
    """The group of all commands."""

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the commands by who uses them."""
        write_commands(formatter)


@click.group(cls=_Root, entries=ENTRIES, epilog=_EPILOG, context_settings={"help_option_names": ["-h", "--help"]})
@click.version_option(package_name="lockflight", prog_name="lockflight")
@global_options
def cli() -> None:
    """Promote releases through gated environments to production.

    Commands use your kubeconfig and your permissions. Each one has --help.
    """


def main() -> None:
    """Run the command line, as ``lockflight`` or ``kubectl lockflight``."""
    load_on_demand()
    called = Path(sys.argv[0]).stem
    name = "kubectl lockflight" if called.replace("_", "-") == "kubectl-lockflight" else "lockflight"
    try:
        cli.main(prog_name=name, complete_var="_LOCKFLIGHT_COMPLETE")
    finally:
        # Python would look for garbage several times more while it shuts down.
        gc.freeze()


if __name__ == "__main__":
    main()
