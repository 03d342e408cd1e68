"""Checks for ``lockflight doctor`` that the hub has a recent backup and an intact archive."""

from collections.abc import Iterator
from datetime import timedelta

from lockflight.insight.doctor.survey import ChartValues, Finding, Level, Survey
from lockflight.insight.promotions.board import archive_problems
from lockflight.policy.audit.backup.orders import OrderState
from lockflight.policy.audit.backup.schedule import BackupSchedule, backup_age


def last_backup(survey: Survey) -> Iterator[Finding]:
    """Whether there is an archive, a key, and a recent backup. Releases work without them, so these only warn."""
    chart, answer = survey.chart, survey.last_backup
    how = "set archive.kind, and archive.directory.size or archive.s3 (docs/backup.md)"
    if chart.get("archive.kind", "None") == "None":
        if survey.is_installed:
            yield _warning("nothing is backed up: releases, approvals, and the audit trail end with this cluster", how)
        else:
            yield Finding("backups", Level.OK, "none is needed yet, but these values will make none", how)
    elif not survey.is_installed:
        yield Finding("backups", Level.OK, "will go to the archive")
    elif not _secret_with_key(chart):
        fix = "create a Secret with 32 random bytes in the key `key`, and set secretsDigest.secretName (docs/backup.md)"
        yield _warning("nothing is backed up, because the operator has no key to sign with", fix)
    elif answer is not None and answer.state is OrderState.FAILED:
        last = f"the last backup is {answer.backup}" if answer.backup else "nothing is backed up"
        yield _warning(f"{last}, because the last attempt failed", answer.message)
    else:
        yield _age(survey)


def whole_archive(survey: Survey) -> Iterator[Finding]:
    """What the operator has found wrong with the archive, such as a gap."""
    for problem in archive_problems(survey.environments):
        yield Finding("archive", Level.WARNING, problem, "see docs/runbooks/LockflightAuditNotArchived.md")


def _age(survey: Survey) -> Finding:
    chart, name = survey.chart, survey.last_backup.backup if survey.last_backup else ""
    schedule = BackupSchedule(timedelta(seconds=chart.get("backups.seconds", 0)))
    age = backup_age(name, survey.now)
    fix = f"the operator makes one a minute after it starts: kubectl -n {survey.root} logs deployment/lockflight"
    if chart.get("restoring"):
        fix = "finish the restore, and upgrade the chart without restoring=true"
    elif not schedule.interval:
        fix = "set backups.seconds, or run lockflight backup"
    if age is None and not survey.environments and not chart.get("restoring"):
        return Finding("backups", Level.OK, "there is nothing to back up yet")
    if age is None:
        return _warning("nothing is backed up yet", fix)
    if age > schedule.max_age:
        return _warning(f"the last backup, {name}, is overdue", fix)
    secret = _secret_with_key(chart)
    return Finding("backups", Level.OK, f"the last one is {name}; a restore needs your copy of Secret {secret}")


def _secret_with_key(chart: ChartValues) -> str:
    names = map(chart.get, ("checkpoints.secretName", "secretsDigest.secretName", "secretsDigest.mounted"))
    return str(next(filter(None, names), ""))


def _warning(message: str, fix: str) -> Finding:
    return Finding("backups", Level.WARNING, message, fix)
