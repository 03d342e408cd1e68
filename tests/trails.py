"""Checks and packs audit trails that fit into memory. The product takes them one record at a time."""

import io
from types import SimpleNamespace

from lockflight.cli.audit.pack import _write
from lockflight.insight.audit import packs
from lockflight.insight.audit.chain_survey import ChainSurvey
from lockflight.insight.audit.queries import check_survey
from lockflight.operations.audit.packs import Pack, _completed
from lockflight.policy.audit.backup.proof import TrailDivider
from lockflight.policy.audit.chain import ChainVerifier, genesis


def verify_records(stack, records, *, after=None, holds=(), partial=False):
    """Every flaw in a stack's records. ``after`` is the head where they begin if earlier ones were archived."""
    verifier = ChainVerifier(stack, holds, partial=partial)
    for record in records:
        verifier.add(record)
    return verifier.findings(after or genesis(stack))


def check_chain(stack, chain, observed, *, ended=None, due=None):
    """Verify a chain and, if something was ``observed``, compare it with that."""
    survey = ChainSurvey.of(stack, chain, compares=observed is not None)
    return check_survey(survey, chain, observed, ended=ended, due=due)


def divide(backup, archived):
    divider = TrailDivider(backup)
    for stack, records in sorted(archived.items()):
        for record in records:
            divider.add(stack, record)
    return divider.trail()


def pack_of(files):
    made = Pack({})
    for name, content in files.items():
        made.add(name, [content])
    return made


def pack(chains, objects, report, made_at, scope=None, other_files=None):
    """The files of a pack with any records, also forged ones, which the product would not export."""
    files = {**(other_files or {}), packs.REPORT: report.encode()}
    files |= {packs.objects_file(stack): b"".join(packs.json_lines(each)) for stack, each in objects.items()}
    return files_of(_completed(Pack(chains), files, made_at, scope and SimpleNamespace(data=lambda: scope)))


def files_of(made):
    return {name: made.read(name) for name in made.sums}


def write_pack(target, files):
    _write(target, pack_of(files))


def tar_archive(files):
    packed = io.BytesIO()
    pack_of(files).write_tar(packed)
    return packed.getvalue()
