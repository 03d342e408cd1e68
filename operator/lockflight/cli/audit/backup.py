"""The commands ``backup`` and ``restore``. They ask the operator through an annotation, and wait for its answer."""

import re
import secrets
from dataclasses import replace
from datetime import timedelta

import click

from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.commands import Command
from lockflight.cli.options import root_option, timeout_option
from lockflight.operations.common.errors import CliError
from lockflight.operations.common.objects import wait_for
from lockflight.policy.audit.backup.format import backup_path
from lockflight.policy.audit.backup.orders import (
    BACKUP_ANSWER,
    BACKUP_ORDER,
    CODE_PATTERN,
    LATEST,
    LOSS,
    MAX_REASON,
    NAME_PATTERN,
    RESTORE_ANSWER,
    RESTORE_ORDER,
    SNAPSHOT,
    Answer,
    BackupOrder,
    OrderState,
    parse_answer,
)
from lockflight.writers import notes

_reason_option = click.option("--reason", help="Why the loss is accepted. Reports show it with your name.")


@click.command(cls=Command)
@timeout_option
@root_option
@command_options
@pass_app
def backup(app: App, *, root: str, timeout: timedelta) -> None:
    """Save all objects of the hub in the archive, signed by the operator.

    With an archive, the operator also does this by itself, every hour. The backup has the history of all stacks, and
    no Secrets. You need the verb backup on auditrecords/all.stacks in the operator's namespace.
    """
    answer = _ask(app, root, BACKUP_ORDER, BACKUP_ANSWER, _order(app), timeout)
    if app.as_data:
        output.show_data(app, {"backup": answer.backup, "path": backup_path(answer.backup)})
    else:
        output.line(f"backup {answer.backup} is in the archive as {backup_path(answer.backup)}: {answer.message}", 0)


@click.command(cls=Command)
@click.argument("name", required=False)
@click.option("--snapshot", is_flag=True, help="Instead of a backup, take the objects of a restored snapshot of etcd.")
@click.option("--dry-run", is_flag=True, help="Only show what this hub lacks, and what would not be restored.")
@click.option("--accept-loss", "code", metavar="CODE", help="Accept the gaps that a refused restore has listed.")
@_reason_option
@timeout_option
@root_option
@command_options
@pass_app
def restore(
    app: App,
    *,
    name: str | None,
    snapshot: bool,
    dry_run: bool,
    root: str,
    timeout: timedelta,
    code: str | None = None,
    reason: str | None = None,
) -> None:
    """Restore a lost hub from a backup in the archive.

    NAME is the backup, by default the latest. First install the operator with the value restoring=true, and all stacks.
    The operator verifies the signature of the backup, and proves each decision in it against the audit trail. What it
    cannot prove, or what changed after the backup, is not restored as valid, and is listed. If the restore is
    interrupted, run it again. You need the verb restore on auditrecords/all.stacks in the operator's namespace.
    """
    if name is not None and snapshot:
        msg = "give either NAME or --snapshot"
        raise click.UsageError(msg)
    if name is not None and (name == LOSS or not re.fullmatch(NAME_PATTERN, name)):
        msg = f"{name!r} is not the name of a backup: give it as it is in the archive, such as 20261201-090000"
        raise click.UsageError(msg)
    order = _accepting(_order(app, SNAPSHOT if snapshot else name or LATEST, dry_run=dry_run), code, reason)
    answer = _ask(app, root, RESTORE_ORDER, RESTORE_ANSWER, order, timeout)
    if app.as_data:
        output.show_data(app, {"backup": answer.backup, "restored": not dry_run, "notes": list(answer.notes)})
        return
    for note in answer.notes:
        output.line(note, 0)
    output.line(f"{'would restore' if dry_run else 'restored'} {answer.message} from {answer.backup}", 0)
    if not dry_run:
        notes.note("the operator is still paused: upgrade its chart with --set restoring=false")


@click.command("accept-loss", cls=Command)
@click.argument("code", required=False)
@_reason_option
@timeout_option
@root_option
@command_options
@pass_app
def accept_loss(app: App, *, code: str | None, reason: str | None, root: str, timeout: timedelta) -> None:
    """Accept that a part of the archive is lost, so that backups and retention go on.

    Without CODE, this only lists the gaps with their code, and exits with 1 if there are any. With it, the operator
    puts exactly those gaps on record, and every report about their time names you and the reason. You need the verb
    restore on auditrecords/all.stacks in the operator's namespace.
    """
    answer = _ask(app, root, RESTORE_ORDER, RESTORE_ANSWER, _accepting(_order(app, LOSS), code, reason), timeout)
    if app.as_data:
        output.show_data(app, {"accepted": list(answer.notes)})
        return
    for text in (*answer.notes, answer.message):
        output.line(text, 0)


def _accepting(order: BackupOrder, code: str | None, reason: str | None) -> BackupOrder:
    if code is None and reason is None:
        return order
    if not re.fullmatch(CODE_PATTERN, code or ""):
        msg = "give the code of the gaps: to see it, run the command without a code and without --reason"
        raise click.UsageError(msg)
    reason = " ".join((reason or "").split())
    if not 0 < len(reason) <= MAX_REASON:
        msg = f"say why you accept the loss: give --reason, with at most {MAX_REASON} characters"
        raise click.UsageError(msg)
    return replace(order, loss=code or "", reason=reason)


def _order(app: App, name: str = LATEST, *, dry_run: bool = False) -> BackupOrder:
    return BackupOrder(app.api.whoami().user, secrets.token_hex(8), name, dry_run)


def _ask(app: App, root: str, order_key: str, answer_key: str, order: BackupOrder, timeout: timedelta) -> Answer:
    """Give the order, and wait until it is carried out. Raises CliError with the operator's reason if it is not."""
    app.api.annotate_namespace(root, {order_key: str(order)})

    def look() -> Answer | None:
        annotations = app.api.read_namespace(root)["metadata"].get("annotations") or {}
        answer = parse_answer(annotations.get(answer_key, ""))
        if answer is not None and answer.order == str(order) and answer.state is not OrderState.STARTED:
            return answer
        if annotations.get(order_key) != str(order):
            msg = f"somebody else has given an order meanwhile ({annotations.get(order_key)}): wait for that one"
            raise CliError(msg)
        return None

    answer = wait_for(app, timeout, look, lambda: f"the operator has not answered: kubectl -n {root} get pods")
    if answer.state is OrderState.FAILED:
        partly = f"\nbackup {answer.unfinished} is partly restored: run the command again" if answer.unfinished else ""
        raise CliError(answer.message + partly)
    return answer
