"""The commands ``audit export`` and ``audit verify-pack``: write evidence packs, and verify them without a cluster.

A pack holds each stack's hash chain of audit records. A "head" is the last position of a chain, and a "checkpoint" is a
file with heads that the operator has signed.
"""

import os
import tarfile
import zlib
from collections.abc import Callable, Collection, Iterable, Mapping
from functools import partial
from pathlib import Path
from zoneinfo import ZoneInfo

import click
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from cryptography.hazmat.primitives.serialization import load_pem_private_key, load_pem_public_key

from lockflight.adapters.clock import SystemClock
from lockflight.adapters.logins import Logins
from lockflight.adapters.registry_client import RegistryClient
from lockflight.adapters.registry_signatures import RegistrySignatures
from lockflight.api.common import Tier
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.audit.clone import LocalClone
from lockflight.cli.audit.options import TIERS, archive_options, chosen_tier, parse_period
from lockflight.cli.audit.recheck import recheck_pack, trusting
from lockflight.cli.commands import Command
from lockflight.cli.options import root_option
from lockflight.insight.audit import packs
from lockflight.insight.audit.packs import MANIFEST, SIGNATURE, Chain, InvalidPack
from lockflight.insight.audit.queries import Scope, left
from lockflight.memory import MIB
from lockflight.memory import files as bounded
from lockflight.operations.audit.pack_tables import Comparison
from lockflight.operations.audit.packs import (
    Pack,
    compare_tables,
    pack_period,
    pack_whole_chains,
)
from lockflight.operations.audit.record_spool import RecordSpool
from lockflight.operations.audit.reports import quarter_period
from lockflight.operations.common.errors import CliError
from lockflight.policy.audit.chain import Head
from lockflight.policy.audit.checkpoints import InvalidCheckpoint, parse_checkpoint
from lockflight.ports.audit import Archive
from lockflight.ports.signatures import ArtifactSignatures
from lockflight.writers.notes import note

_MAX_PACK_BYTES = 512 * 1024 * 1024
"""Maximum size of an unpacked evidence pack, which is untrusted."""
_MAX_CHECKPOINT_BYTES = 16 * MIB


key_option = click.option(
    "--key",
    type=click.Path(path_type=Path, exists=True, dir_okay=False),
    help="Ed25519 public key in PEM format, with which checkpoints must be signed.",
)


def heads_of(files: Iterable[Path], key: Path | None) -> dict[str, tuple[Head, ...]]:
    """The heads of each chain in all checkpoints, oldest first. Raises CliError, also for a wrong signature.

    All of them are needed, because the operator also signs a chain that was truncated and has grown again.
    """
    by_stack: dict[str, set[Head]] = {}
    for file in files:
        try:
            checkpoint = parse_checkpoint(_content(file, lambda each: bounded.read(each, _MAX_CHECKPOINT_BYTES)))
        except InvalidCheckpoint as error:
            msg = f"{file}: {error}"
            raise CliError(msg) from error
        if key is None:
            note(f"{file}: the signature was not verified: give the public key with --key")
        elif not signed(checkpoint.signed, checkpoint.signature, key):
            msg = f"{file}: the signature does not match {key}"
            raise CliError(msg)
        for stack, head in checkpoint.heads.items():
            by_stack.setdefault(stack, set()).add(head)
    return {stack: tuple(sorted(heads, key=lambda head: head.sequence)) for stack, heads in by_stack.items()}


def _write(target: Path, pack: Pack) -> None:
    if target.exists():
        msg = f"{target} already exists: choose another name"
        raise CliError(msg)
    if target.name.endswith((".tar.gz", ".tgz")):
        with target.open("wb") as file:
            pack.write_tar(file)
        return
    for name in pack.sums:
        path = target / name
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("wb") as file:
            file.writelines(pack.pieces(name))


def read(source: Path) -> dict[str, bytes]:
    """Read the files of a pack, by name. Raises CliError."""
    try:
        if source.is_dir():
            paths = sorted(path for path in source.rglob("*") if path.is_file())
            if sum(path.stat().st_size for path in paths) > _MAX_PACK_BYTES:
                raise bounded.TooLargeError(_MAX_PACK_BYTES)
            return {path.relative_to(source).as_posix(): bounded.read(path, _MAX_PACK_BYTES) for path in paths}
        bounded.check(source, _MAX_PACK_BYTES)
        return _untar(source)
    except (OSError, tarfile.TarError, EOFError, zlib.error) as error:
        msg = f"{source} cannot be read: {error}"
        raise CliError(msg) from error


def sign(files: Mapping[str, bytes], key: Path) -> bytes:
    """Sign the manifest with an Ed25519 private key (PEM, PKCS #8). Raises CliError."""
    try:
        loaded = load_pem_private_key(_content(key, bounded.read_pem), password=None)
    except (ValueError, TypeError) as error:
        msg = (
            f"{key} is not an unencrypted private key in PEM format: create one with openssl genpkey -algorithm ed25519"
        )
        raise CliError(msg) from error
    if not isinstance(loaded, Ed25519PrivateKey):
        msg = f"{key} is not an Ed25519 key: create one with openssl genpkey -algorithm ed25519"
        raise CliError(msg)
    return loaded.sign(files[MANIFEST])


def signed_by(files: Mapping[str, bytes], key: Path) -> bool:
    """Verify the manifest's signature with an Ed25519 public key (PEM). Raises CliError."""
    return signed(files[MANIFEST], files.get(SIGNATURE, b""), key)


def signed(content: bytes, signature: bytes, key: Path) -> bool:
    """Verify a signature with an Ed25519 public key (PEM). Raises CliError."""
    try:
        loaded = load_pem_public_key(_content(key, bounded.read_pem))
    except ValueError as error:
        msg = f"{key} is not a public key in PEM format: write it with openssl pkey -in PRIVATE_KEY -pubout"
        raise CliError(msg) from error
    if not isinstance(loaded, Ed25519PublicKey):
        msg = f"{key} is not an Ed25519 key"
        raise CliError(msg)
    try:
        loaded.verify(signature, content)
    except InvalidSignature:
        return False
    return True


def _content(file: Path, read: Callable[[Path], bytes]) -> bytes:
    try:
        return read(file)
    except OSError as error:
        msg = f"{file}: {error.strerror}"
        raise CliError(msg) from error


def _untar(source: Path) -> dict[str, bytes]:
    files: dict[str, bytes] = {}
    total = 0
    with tarfile.open(source, mode="r:gz") as tar:
        for entry in tar:
            total += entry.size
            if total > _MAX_PACK_BYTES:
                msg = f"{source} is larger than {_MAX_PACK_BYTES // 1024 // 1024} MiB when unpacked"
                raise CliError(msg)
            if entry.isdir():
                continue
            name = entry.name.removeprefix("./")
            content = tar.extractfile(entry) if entry.isfile() else None
            if content is None or name in files:
                # When unpacked, such an entry could replace a verified file.
                problem = "twice" if name in files else "as a link or a device"
                msg = f"{source} is not a valid evidence pack: it contains {name} {problem}"
                raise CliError(msg)
            files[name] = content.read()
    return files


@click.command(cls=Command)
@click.option("--quarter", metavar="QUARTER", help="Only the changes of a quarter, such as 2027-Q1.")
@click.option("--from", "start", metavar="DATE", help="First day, instead of --quarter.")
@click.option("--until", "end", metavar="DATE", help="Last day, instead of --quarter.")
@click.option("--tier", type=TIERS, help="With a period: environments of that tier. [default: Production]")
@click.option(
    "--to",
    "target",
    required=True,
    type=click.Path(path_type=Path),
    help="A new folder, or a file that ends in .tar.gz or .tgz.",
)
@click.option(
    "--sign",
    "key",
    type=click.Path(path_type=Path, exists=True, dir_okay=False),
    help="Ed25519 private key in PEM format, to sign the pack.",
)
@click.option("--plain-http", is_flag=True, help="The registries with the signatures have no TLS.")
@archive_options
@root_option
@command_options
@pass_app
def export(
    app: App,
    *,
    target: Path,
    key: Path | None,
    root: str,
    archive: Archive | None,
    quarter: str | None = None,
    start: str | None = None,
    end: str | None = None,
    tier: str | None = None,
    plain_http: bool = False,
) -> None:
    """Write a self-contained evidence pack: the chains, the objects as they are, and a report.

    Contains all stacks with records, or only the one given with -n. The operator's own chain, with calendars and
    baselines, is always included. So are archived records, if you can read the archive. To verify the pack without a
    cluster, use `lockflight audit verify-pack`.

    With a period, in UTC, it has the overview and the list of its changes, and only that part of each chain.

    Signatures on which deployments have relied come from the archive, or else from their registries, with your Docker
    login.
    """
    scope, registries = _scope(app, quarter, start, end, tier), partial(_registries, plain_http=plain_http)
    if scope is None:
        pack = pack_whole_chains(app, root, archive, is_signed=key is not None, registries=registries)
    else:
        pack = pack_period(app, root, scope, archive, is_signed=key is not None, registries=registries)
    if key is not None:
        pack.add(SIGNATURE, [sign({MANIFEST: pack.read(MANIFEST)}, key)])
    _write(target, pack)
    for warning in pack.warnings:
        note(warning)
    if app.as_data:
        output.show_data(app, {"pack": str(target), "files": sorted(pack.sums), "signed": key is not None})
    else:
        count = sum(len(chain) for chain in pack.chains.values())
        output.line(f"{target}: {count} records of {', '.join(pack.chains)}{', signed' if key else ''}")
        for finding in left(pack.chains, *((scope.begin, scope.end) if scope else ())):
            note(": ".join(filter(None, (finding.record, finding.message))))


def _registries(hosts: Collection[str], *, plain_http: bool) -> ArtifactSignatures:
    clock, config = SystemClock(), Path(os.environ.get("DOCKER_CONFIG") or Path.home() / ".docker") / "config.json"
    return RegistrySignatures(RegistryClient(clock, Logins(clock, config), hosts if plain_http else ()))


def _scope(app: App, quarter: str | None, start: str | None, end: str | None, tier: str | None) -> Scope | None:
    """Return the period, tier, and stacks that the options ask for; None for whole chains."""
    if not (quarter or start or end or tier):
        return None
    if quarter and not (start or end):
        begin, finish = quarter_period(quarter, app.now(), ZoneInfo("UTC"))
    elif start and end and not quarter:
        begin, finish = parse_period(start, end, "--until")
    else:
        msg = "give either --quarter, or --from and --until"
        raise click.UsageError(msg)
    stacks = (app.chosen_namespace,) if app.chosen_namespace else ()
    return Scope(begin, finish, chosen_tier(tier or Tier.PRODUCTION.value), stacks)


@click.command("verify-pack", cls=Command)
@click.argument("pack", type=click.Path(path_type=Path, exists=True))
@click.option(
    "--key",
    type=click.Path(path_type=Path, exists=True, dir_okay=False),
    help="Ed25519 public key in PEM format, with which the pack must be signed.",
)
@click.option(
    "--git",
    "clones",
    multiple=True,
    metavar="CLONE",
    type=click.Path(path_type=Path, exists=True, file_okay=False),
    help="Your own clone of a repository, to check commits, tags, and authors again; repeat.",
)
@click.option(
    "--trust",
    "trusted",
    multiple=True,
    type=click.Path(path_type=Path, exists=True, dir_okay=False),
    help="A public key in PEM format, or a trusted_root.json, to verify the signatures of builds again; repeat.",
)
@click.option(
    "--application", "applications", multiple=True, help="Follow only the commits of this application; repeat."
)
@command_options
@pass_app
def verify_pack(
    app: App,
    *,
    pack: Path,
    key: Path | None,
    clones: tuple[Path, ...] = (),
    trusted: tuple[Path, ...] = (),
    applications: tuple[str, ...] = (),
) -> None:
    """Verify an evidence pack, without a cluster: its files, its chains, its tables and, with --key, its signature.

    With --git and --trust, it also checks the chain of custody again, and says on whose word the other links rest. The
    exit code is 1 if there is a problem.
    """
    opened, verifier = [LocalClone(folder) for folder in clones], trusting(trusted) if trusted else None
    files = read(pack)
    try:
        findings = packs.check(files)
        chains = packs.chains_of(files, RecordSpool().put)
    except InvalidPack as error:
        raise CliError(str(error)) from error
    signed = signed_by(files, key) if key is not None else None
    rows, scope = [_chain_data(chain) for chain in chains], packs.scope_of(files)
    open_ends = list(packs.open_ends(chains, scope))
    # Facts of records that were edited may be anything.
    open_ends += () if findings else packs.accepted_losses(chains)
    custody = None if findings else recheck_pack(files, chains, opened, verifier, applications)
    tables = Comparison() if findings else compare_tables(files, chains)
    findings += tuple(tables.findings)
    if app.as_data:
        flaws = [{"flaw": f.flaw.value, "where": f.record, "message": f.message} for f in findings]
        result = {"chains": rows, "signed": signed, "findings": flaws, "scope": scope, "openEnds": open_ends}
        output.show_data(app, result | {"notCompared": [*tables.not_compared], "custody": custody and custody.data()})
    else:
        if scope is not None:
            output.line(f"Changes from {scope.get('from')} to {scope.get('to')}, tier {scope.get('tier') or 'all'}")
        output.show_table(
            output.table(("Stack", "Records", "From", "To", "Head"), [[str(v) for v in row.values()] for row in rows])
        )
        for finding in findings:
            output.line(f"{finding.flaw.value}: {finding.record}: {finding.message}")
        remarks = (("Not shown to be complete", open_ends), ("Not compared", tables.not_compared))
        for line in (f"{heading}: {text}" for heading, texts in remarks for text in texts):
            output.line(line)
        if custody is not None:
            custody.show()
    if signed is False:
        msg = f"the signature of the pack does not match {key}"
        raise CliError(msg)
    if count := len(findings) + len(list(custody.problems()) if custody else ()):
        msg = f"the evidence pack has {count} problem(s)"
        raise CliError(msg)
    if signed is None and not app.as_data:
        advice = "give the public key with --key" if SIGNATURE in files else "it has no signature"
        note(f"the pack is consistent, but who created it was not verified: {advice}")


def _chain_data(chain: Chain) -> dict[str, object]:
    return {
        "stack": chain.stack,
        "records": len(chain.records),
        "from": chain.after.sequence + 1,
        "to": chain.head.sequence,
        "head": chain.head.hash,
    }
