"""``attest``: adds evidence to a release, or reports the result of an external step or verification."""

import re
import shlex
import shutil
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import timedelta
from pathlib import Path
from typing import Any

import click
from click.core import ParameterSource

from lockflight.api.evidence import PULL_REQUEST, EvidenceWord
from lockflight.api.kinds import PROMOTION, RELEASE
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.release import Release
from lockflight.api.reviews import COMMIT_ID
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.intent import warn_of_unused
from lockflight.cli.options import DURATION, RoleType, attested_argument
from lockflight.cli.promotions.waits import deployments_so_far, is_step_open, wait_for_step, wait_until_running
from lockflight.cli.releases import attest_scans
from lockflight.cli.releases.evidence import DEFAULT_TYPES, ParsedEvidence, ReportsCommand, from_reports, ignore_option
from lockflight.cli.releases.withdrawals import note_standing_results
from lockflight.operations.common.errors import CliError
from lockflight.operations.common.objects import get, parse, signed_entry, validated, wait_for
from lockflight.operations.common.permissions import append_result
from lockflight.policy.common.placeholders import placeholder_error
from lockflight.readers.attestations import Attestation, read_attestation
from lockflight.readers.reports.files import Stamp, read_source, stamps_of
from lockflight.readers.reports.kinds import Format
from lockflight.readers.reports.sarif_levels import LEVELS
from lockflight.readers.reports.text import ReportError
from lockflight.writers.notes import note


@dataclass(frozen=True, slots=True)
class EvidenceOptions:
    """Options of ``attest`` for evidence."""

    kind: str | None
    junit: Sequence[Path]
    sarif: Sequence[Path]
    fail_on: str
    result: str | None
    role: str | None
    reason: str | None
    url: str | None
    reviewers: Sequence[str]
    authors: Sequence[str]
    attestation: Path | None
    ignored_reports: Sequence[str]
    since: str | None
    commits: str | None
    before_run: frozenset[Stamp] = frozenset()
    """With --run: the stamps of the files that were in the place of the reports before the test."""


def on_release(app: App, name: str, options: EvidenceOptions, timeout: timedelta) -> None:
    """Append the evidence to the release. Raises click.UsageError, or CliError for an invalid report."""
    entries = _entries(options)
    for _, remark in entries:
        if remark:
            note(remark)
    release = _resolved(app, name, timeout)
    results = []
    # A failure comes first, so that it is not lost if the other entry is refused.
    for fields, _ in sorted(entries, key=lambda each: each[0]["result"] != "Failed"):
        evidence = signed_entry(app, release.metadata.generation, **fields, releaseDigest=release.status.digest)
        written = append_result(app, RELEASE, name, "evidence", evidence)
        results.append(f"{evidence['type']}: {evidence['result']}")
        if evidence["result"] == "Withdrawn":
            note_standing_results(app, parse(app, Release, written), evidence["type"])
    output.show_object(app, written, RELEASE.plural, f"{', '.join(results)}, attested by {evidence['by']}")


def _entries(options: EvidenceOptions) -> list[tuple[dict[str, Any], str | None]]:
    signed = read_attestation(options.attestation, options.kind) if options.attestation else None
    if signed is not None and signed.also_passed is not None:
        failure, _ = entry(replace(options, reason=None, reviewers=()), signed)
        if options.reason:
            return [(failure, None), entry(options, signed.also_passed)]
        return [(failure, "one attestation failed and another passed: if the failure was wrong, add --reason WHY")]
    # Without --type, reports of tests and of scans are evidence of two types.
    if options.junit and options.sarif and options.kind is None:
        return [entry(replace(options, sarif=())), entry(replace(options, junit=()))]
    return [entry(options, signed)]


def entry(options: EvidenceOptions, signed: Attestation | None = None) -> tuple[dict[str, Any], str | None]:
    """The evidence without its author, and a remark about the report, if any. ``signed`` is its attestation."""
    if options.attestation and (options.junit or options.sarif or options.result):
        msg = "--attestation already contains the result: omit --junit, --sarif, and --result"
        raise click.UsageError(msg)
    read = _read_report(options)
    kind, result = (read.evidence.type, read.evidence.result) if read else _stated(options, signed)
    _check_options_fit(options, kind, result)
    fields = {
        "type": kind,
        "result": result,
        "role": options.role,
        "reason": options.reason,
        "url": options.url,
        "digest": read.evidence.digest if read else None,
        "reviewers": options.reviewers or None,
        "authors": options.authors or None,
        "since": options.since.strip().lower() if options.since else None,
        "commits": None if options.commits is None else _commits_given(options.commits),
        "attestation": (signed.text or None) if signed else None,
    }
    evidence = validated(EvidenceWord, {key: value for key, value in fields.items() if value is not None})
    dumped = evidence.dump()
    dumped.pop("groups")
    return dumped, read.remark if read else None


def _commits_given(text: str) -> tuple[str, ...]:
    return () if text == "none" else tuple(each.strip().lower() for each in text.split(","))


def _stated(options: EvidenceOptions, signed: Attestation | None) -> tuple[str, str]:
    """Type and result without a report: from the options, or else from the attestation."""
    kind = options.kind or (signed.kind if signed else None)
    result = options.result or (signed.result if signed else None)
    if kind is None or result is None:
        msg = "no evidence given: use --junit, --sarif, or --attestation FILE, or --type with --result"
        raise click.UsageError(msg)
    return kind, result


def _check_options_fit(options: EvidenceOptions, kind: str, result: str) -> None:
    is_waiver = result == "NotApplicable"
    if is_waiver != bool(options.role and result != "Withdrawn"):
        msg = "--result NotApplicable is a waiver: it needs --role ROLE and --reason TEXT; no other result takes --role"
        raise click.UsageError(msg)
    if is_waiver and not options.reason:
        msg = "a waiver needs --reason TEXT"
        raise click.UsageError(msg)
    needs_reviewers = kind == PULL_REQUEST and result == "Passed"
    if needs_reviewers != bool(options.reviewers):
        msg = f"--type {PULL_REQUEST} needs --reviewer NAME, and no other type takes it"
        raise click.UsageError(msg)
    if options.authors and kind != PULL_REQUEST:
        msg = "--author is only for --type pull-request: omit it"
        raise click.UsageError(msg)
    if options.since is not None and not (is_waiver and kind == PULL_REQUEST):
        msg = f"--since is only for a waiver of --type {PULL_REQUEST}: omit it"
        raise click.UsageError(msg)
    if options.commits is not None and options.since is None:
        msg = "--commits needs --since: copy both from the message of gate Evidence"
        raise click.UsageError(msg)
    if options.since is not None and not re.fullmatch(COMMIT_ID, options.since.strip().lower()):
        msg = "--since needs the full ID of a commit: copy it from the message of gate Evidence"
        raise click.UsageError(msg)


def _report_paths(options: EvidenceOptions) -> list[tuple[Path, Format]]:
    given = {Format.TESTS: options.junit, Format.SARIF: options.sarif}
    return [(path, each) for each, paths in given.items() for path in paths]


def _read_report(options: EvidenceOptions) -> ParsedEvidence | None:
    """The evidence from all reports; None without a report."""
    paths = _report_paths(options)
    if not paths:
        return None
    if options.result:
        msg = "a report already contains the result: give only one of --result and --junit or --sarif"
        raise click.UsageError(msg)
    try:
        sources = [read_source(path, [each], options.ignored_reports, options.before_run) for path, each in paths]
        return from_reports(options.kind or DEFAULT_TYPES[paths[0][1]], sources, options.fail_on)
    except ReportError as error:
        raise CliError(str(error)) from error


def _resolved(app: App, name: str, timeout: timedelta) -> Release:
    """Wait until the release has a digest, to which the evidence is bound."""

    def look() -> Release | None:
        release = get(app, Release, name)
        return release if release.status.digest else None

    return wait_for(
        app, timeout, look, lambda: f"the charts of release {name} are not resolved; see {app.command('board')}"
    )


_FILE = click.Path(dir_okay=False, path_type=Path)
_STDERR = 2
_TIMEOUT_OF_RUN = timedelta(hours=3)
"""Longer than an earlier build's tests are protected in the generated rules."""
_COARSEST_FILE_TIME = timedelta(seconds=2)
_PATH = click.Path(path_type=Path)
RESULTS = ("Passed", "Failed", "NotApplicable", "Withdrawn")
_OPTIONS_OF_ENTRIES = ("--result", "--role", "--reason", "--url", "--timeout")
_OPTIONS_OF_EVIDENCE = (
    *_OPTIONS_OF_ENTRIES, "--type", "--junit", "--sarif", "--attestation", "--run", "--env", "--reviewer", "--author",
    "--since", "--commits",
)  # fmt: skip


@click.command(cls=ReportsCommand, options_metavar="[--step STEP] [OPTIONS]")
@attested_argument
@click.option("--step", metavar="STEP", help="Report the result of this step or verification of the promotion.")
@click.option(
    "--type", "kind", metavar="TYPE", type=RoleType(), help="Evidence type; for a report: unit-tests, static-analysis."
)
@click.option(
    "--junit",
    type=_PATH,
    multiple=True,
    help="Report of tests or load tests (JUnit, TRX, NUnit, xUnit.net, Cucumber JSON, Robot Framework, JMeter, k6, "
    "Gatling), a folder, or a quoted glob; repeat.",
)
@click.option("--sarif", type=_PATH, multiple=True, help="SARIF report, a folder, or a quoted glob; repeat.")
@ignore_option
@click.option("--attestation", type=_FILE, help="Signed results: DSSE envelopes or Sigstore bundles.")
@click.option("--scan", "scans", type=_FILE, multiple=True, help="JSON of Trivy or Grype about an image; repeat.")
@click.option("--allow-empty-scan", is_flag=True, help="Accept a scan that shows no packages.")
@click.option("--waive", "waived", multiple=True, metavar="ID", help="Waive this finding of a scan; repeat.")
@click.option(
    "--all-releases", is_flag=True, help="With --waive: for every release of the application, while there is no fix."
)
@click.option("--until", metavar="DATE", help="Last day of the waiver in UTC, or its duration, such as 30d.")
@click.option(
    "--fail-on",
    type=click.Choice(LEVELS),
    default="error",
    show_default=True,
    help="SARIF: lowest level that counts as a failure.",
)
@click.option("--result", type=click.Choice(RESULTS), help="Result of the check or of the step.")
@click.option(
    "--run",
    "test",
    metavar="COMMAND",
    help="Wait until --step is open, or the release runs in --env; then run this test, without a shell, and report it.",
)
@click.option("--env", "environment", metavar="ENVIRONMENT", help="With --run, for evidence: where the test runs.")
@click.option("--role", type=RoleType(), help="Your role, for a waiver or a step. [default for a step: its role]")
@click.option("--reason", metavar="TEXT", help="Reason; required for a waiver, and to replace your Failed.")
@click.option("--url", metavar="URL", help="URL of the report.")
@click.option("--reviewer", "reviewers", multiple=True, metavar="NAME", help="pull-request: a reviewer; repeat.")
@click.option("--author", "authors", multiple=True, metavar="NAME", help="pull-request: an author; repeat.")
@click.option("--since", metavar="COMMIT", help="Waiver of pull-request: it covers the commits after this one.")
@click.option(
    "--commits", metavar="COMMIT,...", help="With --since: only these commits and their pull requests, or none."
)
@click.option(
    "--timeout",
    type=DURATION,
    default="1m",
    show_default=True,
    help="How long to wait for the release's charts; with --run, for the deployment, by default 3h.",
)
@click.option("--comment", metavar="TEXT", help="With --step: a comment, kept permanently.")
@command_options
@pass_app
def attest(
    app: App,
    /,
    *,
    name: str,
    step: str | None,
    timeout: timedelta,
    comment: str | None,
    scans: Sequence[Path],
    allow_empty_scan: bool,
    waived: Sequence[str],
    until: str | None,
    all_releases: bool,
    test: str | None,
    environment: str | None,
    **given: Any,
) -> None:
    """Attest evidence for a release or, with --step, report the result of an external step or verification.

    All reports of one type are added up to one result, so name all files of a run in one command.

    Evidence is bound to the digest of the release. It counts if you have the verb attest on evidencetypes/TYPE. A
    waiver (NotApplicable) counts if you have the verb waive on approvalroles/ROLE. STEP is the name of a step or
    verification that runs outside Lockflight, in a pipeline for example. With Passed, the promotion continues; with
    Failed, it ends.

    With --run, one command waits, tests, and reports. The result is that of the reports that the test wrote, or else,
    if you name none, of the exit code. Nothing is reported if another release was deployed there meanwhile. The command
    fails if the test does.

    A scan is bound to the digest of its image, and has the type image-scan.
    """
    # The command has four forms: a scan, a waiver of findings, the result of a step, and other evidence. Each of the
    # first three refuses the options of the others, which it would otherwise drop without a word.
    options = EvidenceOptions(**given)
    result, role, reason, url = options.result, options.role, options.reason, options.url
    has_report = options.junit or options.sarif
    states_result = options.attestation or options.since or options.commits
    is_evidence = options.kind or has_report or states_result
    other = step or is_evidence or options.reviewers or options.authors or comment or options.ignored_reports
    is_waiver = waived or until or all_releases
    is_stated = bool(result or scans or allow_empty_scan or is_waiver or states_result)
    to_run = _test_to_run(test, step, environment, timeout, is_stated=is_stated)
    # A scan has no result of its own, because each environment decides which findings fail.
    if scans or allow_empty_scan:
        if not scans or other or is_waiver or result or role or reason or options.fail_on != "error":
            msg = "--scan FILE only takes --url and --allow-empty-scan: entry.scan of an environment decides what fails"
            raise click.UsageError(msg)
        read = attest_scans.read_scans(scans, app.now(), may_be_empty=allow_empty_scan)
        attest_scans.report_scans(app, _resolved(app, name, timeout), read, url, timeout)
        return
    if is_waiver:
        if not waived or other:
            msg = "--waive ID only takes --until, --all-releases, --role, --reason, --url, and --result Withdrawn"
            raise click.UsageError(msg)
        warn_of_unused((*_OPTIONS_OF_ENTRIES, "--waive", "--until", "--all-releases"), "on a waiver of findings")
        waiver = attest_scans.waiver(waived, until, result, role, reason, url, app.now(), all_releases=all_releases)
        attest_scans.send_waiver(app, _resolved(app, name, timeout), waiver, for_all_releases=all_releases)
        return
    # With --run, the test gives the result. Otherwise, the caller has to state it.
    if step is not None:
        if (result not in ("Passed", "Failed") and test is None) or is_evidence:
            msg = "--step needs --result Passed or Failed, or --run COMMAND, and takes no report"
            raise click.UsageError(msg)
        comment = _comment_of_step(result, reason, comment)
        if to_run is None:
            _step(app, get(app, Promotion, name), step, role, str(result), comment)
        else:
            _test_step(app, name, step, to_run, role, comment)
        return
    if comment:
        msg = "--comment is only for --step: for evidence, use --reason"
        raise click.UsageError(msg)
    # Options for reports have no effect without a report, and --fail-on has none without SARIF.
    of_reports = ("--ignore-report", *(["--fail-on"] if options.sarif else ())) if has_report else ()
    warn_of_unused((*_OPTIONS_OF_EVIDENCE, *of_reports), "without a report that it applies to")
    if to_run is not None and environment is not None:
        _test_release(app, name, environment, to_run, options)
    else:
        on_release(app, name, options, timeout)


def _comment_of_step(result: str | None, reason: str | None, comment: str | None) -> str | None:
    """Return a step's comment, which is also the reason to replace a failure. Raises click.UsageError.

    So it does not take in --url, which a pipeline sends with every result.
    """
    waiting = () if result else ("--run", "--timeout")
    warn_of_unused(("--step", "--result", "--role", "--reason", "--comment", *waiting), "on the result of a step")
    if result != "Failed" and (error := placeholder_error(comment)):
        msg = f"--comment {error}"
        raise click.UsageError(msg)
    return "; ".join(filter(None, (reason, comment))) or None


class _Test:
    """A test that ``attest`` runs, and how long it may wait for its deployment. Raises click.UsageError."""

    def __init__(self, command: str, timeout: timedelta) -> None:
        try:
            self.arguments, self.timeout = shlex.split(command), timeout
        except ValueError as error:
            msg = f"--run is no command: {error}"
            raise click.UsageError(msg) from error
        if not self.arguments or shutil.which(self.arguments[0]) is None:
            msg = f"--run {command!r} does not start with a program; for a shell's syntax, use --run \"sh -c '…'\""
            raise click.UsageError(msg)

    def run(self, app: App) -> str:
        """Run the test, and return Passed or Failed. Raises CliError if it was killed, which proves nothing."""
        try:
            code = subprocess.run(self.arguments, stdout=_STDERR if app.as_data else None, check=False).returncode
        except OSError as error:
            msg = f"{self.arguments[0]} cannot be started, so nothing was reported: {error}"
            raise CliError(msg) from error
        if code < 0:
            msg = f"{self.arguments[0]} was ended by signal {-code}, so nothing was reported: run the command again"
            raise CliError(msg)
        return "Failed" if code else "Passed"

    def check(self, result: str) -> None:
        """Raise CliError if it has failed, so that the pipeline stops."""
        if result != "Passed":
            msg = f"{self.arguments[0]} has failed, and that is reported"
            raise CliError(msg)


def _test_to_run(
    command: str | None, step: str | None, environment: str | None, timeout: timedelta, *, is_stated: bool
) -> _Test | None:
    """Return the test of --run, if any. Raises click.UsageError if the options do not fit together.

    ``is_stated`` says whether they give a result themselves.
    """
    if command is None and environment is None:
        return None
    if command is None or (step is None) == (environment is None):
        msg = "--run COMMAND needs either --step STEP of a promotion, or --env ENVIRONMENT for a release's evidence"
        raise click.UsageError(msg)
    if is_stated:
        msg = "with --run, the test decides: omit --result, --attestation, and the options of scans and waivers"
        raise click.UsageError(msg)
    is_default = click.get_current_context().get_parameter_source("timeout") is ParameterSource.DEFAULT
    return _Test(command, _TIMEOUT_OF_RUN if is_default else timeout)


def _test_step(app: App, name: str, step: str, test: _Test, role: str | None, comment: str | None) -> None:
    before = wait_for_step(app, name, step, test.timeout)
    result, after = test.run(app), get(app, Promotion, name)
    try:
        is_same = is_step_open(after, step) and after.metadata.uid == before.metadata.uid
    except CliError as error:
        msg = f"nothing was reported, because {error.message}; see {app.command(f'why {name}')}"
        raise CliError(msg) from error
    if not is_same or after.status.plan != before.status.plan:
        msg = f"nothing was reported, because {name} was deployed anew during the test: run the command again"
        raise CliError(msg)
    _step(app, after, step, role, result, comment)
    test.check(result)


def _test_release(app: App, name: str, environment: str, test: _Test, options: EvidenceOptions) -> None:
    has_report = bool(options.junit or options.sarif)
    if not has_report:
        entry(replace(options, result="Failed"))  # Wrong options should not cost a test run.
    before = wait_until_running(app, name, environment, test.timeout)
    options = replace(options, before_run=_stamps_before_run(app, options))
    result = test.run(app)
    after = deployments_so_far(app, get(app, Release, name), environment)
    if after is None or not after <= before:
        again = app.command(f"promote {name} --env {environment}")
        msg = f"nothing was reported, because {environment} has changed during the test: to test {name}, run {again}"
        raise CliError(msg)
    options = options if has_report else replace(options, result=result)
    results = {fields["result"] for fields, _ in _entries(options)}
    if result == "Failed" and "Failed" not in results:
        msg = f"nothing was reported, because {test.arguments[0]} has failed, but its report shows no failure"
        raise CliError(msg)
    on_release(app, name, options, test.timeout)
    test.check("Failed" if "Failed" in results else "Passed")


def _stamps_before_run(app: App, options: EvidenceOptions) -> frozenset[Stamp]:
    """Return the times and sizes of the old reports, after waiting so that a rewritten file gets a newer time."""
    try:
        stamps = frozenset(stamp for path, _ in _report_paths(options) for stamp in stamps_of(path))
    except ReportError as error:
        raise CliError(str(error)) from error
    if stamps:
        app.sleep(_COARSEST_FILE_TIME.total_seconds())
    return stamps


def _step(app: App, current: Promotion, step: str, role: str | None, result: str, comment: str | None) -> None:
    promotion = current.metadata.name
    plan, subject = current.status.plan, _about(current, step)
    if subject is None or plan is None:
        names = ", ".join(s.name for s in current.status.steps) or "none"
        external = ", ".join(v.name for v in current.status.verification if v.role) or "none"
        msg = f"promotion {promotion} has no step {step}; its steps are: {names}; external verifications: {external}"
        raise CliError(msg)
    rows = current.status.verification if subject == "verification" else current.status.steps
    role = role or next(row.role for row in rows if row.name == step)
    attestation = {subject: step, "role": role, "result": result, "comment": comment, "planDigest": plan.digest}
    signed = signed_entry(app, current.metadata.generation, **attestation)
    written = append_result(app, PROMOTION, promotion, "attestations", signed)
    output.show_object(app, written, PROMOTION.plural, f"{subject} {step}: {result}, reported by {signed['by']}")


def _about(promotion: Promotion, name: str) -> str | None:
    """Whether ``step`` is a step or a verification. Verifications come first while the promotion waits for them."""
    status = promotion.status
    is_external = any(row.name == name and row.role for row in status.verification)
    if is_external and status.phase is Phase.AWAITING_VERIFICATION:
        return "verification"
    if any(row.name == name for row in status.steps):
        return "step"
    return "verification" if is_external else None
