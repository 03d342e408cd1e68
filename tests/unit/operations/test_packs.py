"""Which records and objects are in an evidence pack, and how it is written."""

import gzip
import hashlib
import io
import json
import tarfile
from datetime import datetime

from lockflight.insight.audit.queries import Scope
from lockflight.operations.audit import packs
from lockflight.policy.common.digests import content_digest
from lockflight.policy.supply_chain.artifacts.facts import document_path
from tests.trails import files_of, tar_archive
from tests.unit.cli.fakes import DIGEST, STACK
from tests.unit.operations.desk import (
    ROOT,
    Desk,
    Refused,
    ago,
    cases,
    change,
    edited,
    environment,
    expect,
    in_root,
    promotion,
    release,
)
from tests.unit.operations.records import Past, damaged, in_stack

PERIOD = [datetime.fromisoformat(ago(hours)) for hours in (100, 50)]


def test_a_large_file_is_kept_in_pieces_with_its_size_and_digest():
    pack, parts = packs.Pack({}), [bytes([n]) * 128 * 1024 for n in range(5)]
    pack.add("large", parts)
    whole = b"".join(parts)
    assert (pack.read("large"), pack.sums["large"]) == (whole, (len(whole), hashlib.sha256(whole).hexdigest()))
    assert [len(each) // 1024 for each in pack.pieces("large")] == [256, 256, 128]


def test_the_same_files_give_the_same_archive_as_tar_would_write():
    files = {"b": b"x" * 8193, "a": b"first"}
    packed, expected = tar_archive(files), io.BytesIO()
    with tarfile.open(fileobj=expected, mode="w") as tar:
        for name, content in sorted(files.items()):
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            tar.addfile(entry, io.BytesIO(content))
    assert gzip.decompress(packed) == expected.getvalue()
    assert packed[4:8] == bytes(4), "it has no time"


def objects_in(files, stack=STACK):
    rows = map(json.loads, files[f"objects/{stack}.jsonl"].splitlines())
    return sorted(each["metadata"]["uid"].removeprefix("uid-").removeprefix("payments-") for each in rows)


def two_stacks():
    past = Past().start(promotion("1.0.0"), 70).start(in_stack("cards", promotion("7.0.0")), 70)
    return past.seal("RulesChanged", in_root(environment("baseline")), 60)


@cases(
    "chosen only stacks",
    {
        "the session's": (STACK, (), {STACK}),
        "the named one": (STACK, ("cards",), {"cards"}),
        "all": (None, (), {STACK, "cards"}),
    },
)
def test_a_pack_has_the_chosen_stacks_and_the_chain_of_the_operator(chosen, only, stacks):
    desk = Desk(*two_stacks().records)
    desk.chosen_namespace = chosen
    for pack in (
        packs.pack_whole_chains(desk, ROOT, only=only),
        packs.pack_period(desk, ROOT, Scope(*PERIOD, stacks=only)),
    ):
        files, chains = files_of(pack), pack.chains
        assert set(chains) == {*stacks, ROOT}
        assert {name for name in files if name.startswith("objects/")} == {f"objects/{each}.jsonl" for each in stacks}
        assert {each["name"] for each in json.loads(files["manifest.json"])["files"]} == files.keys() - {
            "manifest.json"
        }
        assert all(len(files[f"records/{each}.jsonl"].splitlines()) == 1 for each in chains)


def test_nothing_is_exported_without_records_or_with_a_damaged_one():
    expect(Refused("no audit records"), lambda: packs.pack_whole_chains(Desk(), ROOT))
    expect(
        Refused("nothing was exported"), lambda: packs.pack_whole_chains(Desk(*two_stacks().records, damaged()), ROOT)
    )


def test_the_report_says_whether_the_pack_is_signed_and_lists_the_changes():
    desk = Desk(*two_stacks().records)
    unsigned, signed = (
        packs.pack_whole_chains(desk, ROOT, **given).read("report.md").decode() for given in ({}, {"is_signed": True})
    )
    assert ("no signature" in unsigned, "--key" in unsigned, "--key" in signed) == (True, False, True)
    assert signed.count("| at | kind |") == signed.count("Changed rules:") == 1
    assert "signatures/" not in signed


def again(manifest, uid):
    return edited(manifest, metadata={"uid": uid})


ONE, DEPLOYMENT = release("1.0.0"), promotion("1.0.0", 70)
RESTORED = edited(
    again(DEPLOYMENT, "new"), restored={"backup": "b", "uid": DEPLOYMENT["metadata"]["uid"], "createdAt": ago(70)}
)


@cases(
    "in_cluster archived expected",
    {
        "archived objects": ([], [[ONE, DEPLOYMENT]], ["1.0.0", "1.0.0-production"]),
        "from two files": ([], [[DEPLOYMENT], [ONE]], ["1.0.0", "1.0.0-production"]),
        "one that is still in the cluster, once": ([DEPLOYMENT], [[DEPLOYMENT]], ["1.0.0-production"]),
        "also after a restore": ([RESTORED], [[DEPLOYMENT]], ["new"]),
        "one that was archived twice, once": ([], [[DEPLOYMENT], [ONE, DEPLOYMENT]], ["1.0.0", "1.0.0-production"]),
        "two promotions of one name": ([again(DEPLOYMENT, "new")], [[DEPLOYMENT]], ["1.0.0-production", "new"]),
        "a release that was brought back": ([again(ONE, "new")], [[ONE]], ["new"]),
        "and archived again": ([], [[ONE], [again(ONE, "new")]], ["new"]),
    },
)
def test_each_object_is_in_the_pack_once(in_cluster, archived, expected):
    past = Past()
    for objects in archived:
        past.prune("payments-1.0.0", *objects)
    files = files_of(packs.pack_whole_chains(Desk(*past.records, *in_cluster), ROOT, past.archive))
    assert objects_in(files) == expected
    assert b"Objects are missing" not in files["report.md"]


def test_without_the_archive_the_report_counts_what_is_missing():
    past = Past().prune("payments-1.0.0", ONE, DEPLOYMENT)
    for in_cluster, phrase in (([ONE], b"Objects are missing: 1 of"), ([ONE, DEPLOYMENT], b"")):
        report = packs.pack_whole_chains(Desk(*past.records, *in_cluster), ROOT).read("report.md")
        assert (phrase in report, b"are missing" in report) == (True, bool(phrase))


def test_the_pack_of_a_period_has_only_the_objects_of_its_changes():
    earlier, approved = promotion("0.9.0", 200), change(version="1.0.0")
    past = Past().start(earlier, 200).seal("Submitted", approved, 150).seal("Submitted", change("other"), 140)
    past.start(DEPLOYMENT, 70, changeName="chg", change={"uid": "uid-chg"}).start(
        in_stack("cards", promotion("0.9.0")), 70
    )
    past.prune("payments-0.9.0", earlier).prune("payments-1.0.0", DEPLOYMENT, approved)
    desk = Desk(*past.records, ONE, release("0.9.0"), environment(), environment("uat"), change("other"))
    scope = Scope(*PERIOD, stacks=(STACK, "cards"))
    pack = packs.pack_period(desk, ROOT, scope, past.archive)
    files, chains = files_of(pack), pack.chains
    assert objects_in(files) == ["1.0.0", "1.0.0-production", "chg", "production"]
    assert [each.spec.sequence for each in chains[STACK]] == [2, 3, 4, 5]
    assert ("custody.csv" in files, "scope" in json.loads(files["manifest.json"])) == (False, True)
    assert b"Objects are missing: 2 of" in packs.pack_period(desk, ROOT, scope).read("report.md")


def test_a_pack_has_the_chain_of_custody_and_the_signed_documents_if_any_were_checked():
    signatures = [{"document": content_digest(each), "predicateType": "signature"} for each in (b"kept", b"lost")]
    image = {"kind": "Image", "name": "registry.example/payments", "digest": DIGEST, "signatures": signatures}
    past, path = Past().start(DEPLOYMENT, 70, artifacts=[image]), document_path(STACK, content_digest(b"kept"))
    past.archive.contents[path] = b"kept"
    files = files_of(packs.pack_period(Desk(*past.records), ROOT, Scope(*PERIOD), past.archive))
    assert (files[path], "custody.csv" in files) == (b"kept", True)
    assert b"Signed documents are missing (1)" in files["report.md"]
