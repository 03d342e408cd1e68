"""Values files as people save them."""

import codecs
from typing import Any

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from lockflight.policy.common.yaml import YamlError, read_document
from lockflight.policy.plans.values.file import read_values_file, write_values_file
from lockflight.policy.plans.values.merging import ValuesSourceError, parse_values
from lockflight.writers.yaml_output import dump_documents
from tests.exploring import examples

TEXT = "image:\n  tag: v1\ntitle: 🔥 Füße\n"
VALUES = {"image": {"tag": "v1"}, "title": "🔥 Füße"}


@pytest.mark.parametrize(
    "content",
    [
        f"---\n{TEXT}---\n".encode(),
        f"{TEXT}---".encode(),
        f"{TEXT}...\n".encode(),
        "image: {tag: v0}\n--- # newer\n---\ntitle: 🔥 Füße\nimage: {tag: v1}".encode(),
        f"title: first\n{TEXT}".encode(),
        f"---\n{TEXT}---\n".replace("\n", "\r\n").encode("utf-8-sig"),
        codecs.BOM_UTF16_LE + f"{TEXT}---\n".replace("\n", "\r\n").encode("utf-16-le"),
        codecs.BOM_UTF16_BE + TEXT.encode("utf-16-be"),
        "<<: &all {image: {tag: v1}}\ntitle: 🔥 Füße\n".encode(),
        "image: !override\n  tag: !!binary djE=\ntitle: !unsafe 🔥 Füße\n".encode(),
        '{\n\t"image": {"tag": "v1"},\n\t"title": "🔥 F\\u00fcße"\n}'.encode(),
    ],
)
def test_every_form_of_a_file_gives_the_same_values(content: bytes) -> None:
    assert parse_values(content, "the file", 1024, secret=True) == VALUES


@pytest.mark.parametrize("content", [b"", b"\n", b"# nothing yet\n", b"---\n---\n", b"null", codecs.BOM_UTF8])
def test_an_empty_file_has_no_values(content: bytes) -> None:
    assert parse_values(content, "the file", 1024, secret=True) == {}


def test_a_later_document_can_remove_a_default() -> None:
    assert read_values_file("probe: {path: /, port: 80}\n---\nprobe: {path: null}") == {
        "probe": {"path": None, "port": 80}
    }


def test_a_block_at_the_end_gets_the_line_break_that_helm_adds() -> None:
    assert read_values_file("key: |\n  text") == {"key": "text\n"}


@pytest.mark.parametrize(
    ("content", "words", "line"),
    [
        ("a: 1\ntitle: Füße\n".encode("cp1252"), "save it as UTF-8", 2),
        (b"image:\n\ttag: v1\n", "indented with a tab", 2),
        ("a: 1\nb:\xa0text\nc: 3\n".encode(), "no-break space", 2),
        (b"a: 1\n---\nb: [\n", "did not find expected node content", 4),
        (b"a: 1\n---\nb: !!binary /w==\n", "not text in Base64", 3),
    ],
)
def test_an_unreadable_file_is_refused_with_its_line(content: bytes, words: str, line: int) -> None:
    with pytest.raises(YamlError, match=words) as refused:
        read_values_file(content)
    assert refused.value.line == line


def test_a_number_that_helm_rounds_is_refused_only_where_no_plan_shows_it() -> None:
    text = "limit: 9223372036854775807"
    assert parse_values(text, "the ConfigMap", 1024, secret=False) == {"limit": 2**63 - 1}
    with pytest.raises(ValuesSourceError, match="put it in quotes"):
        parse_values(text, "the Secret", 1024, secret=True)


def test_a_long_text_cannot_be_repeated_beyond_the_limit() -> None:
    with pytest.raises(ValuesSourceError, match="more than 1024 characters once its aliases are written out"):
        parse_values(f"a: &a {'x' * 500}\nb: [*a, *a]", "the file", 1024, secret=True)


ANY_TEXT = st.text(st.characters(codec="utf-8")) | st.text("0123456789exoy._+-\x85\u2028\n ", max_size=5)


@given(st.dictionaries(ANY_TEXT, st.none() | st.booleans() | st.integers(-(2**63), 2**63 - 1) | ANY_TEXT))
@example({"1e3": "0o17", "y": "n", "a": ".0_0", "b": "a\x85b \u2028 c", "<<": "🔥\x7f\ufffe", "k" * 2000: "08"})
def test_written_values_are_read_unchanged(values: dict[str, Any]) -> None:
    assert read_values_file(write_values_file(values)) == values
    assert read_document(dump_documents([values])) == values


_PIECES = [
    "a", "1e999", "0x", "9" * 5000, ": ", ":", "- ", "? ", "\n", "\r", "  ", "\t", "---", "...", "%YAML 1.1",
    "&x ", "*x", "<<: ", "!!int ", "!!float ", "!!binary ", "!!set ", "!x ", "|", ">9", "[", "]", "{", "}", ",", "'",
    '"', "\\U00110000", "\\ud800", "\\x00", "\x00", "\x85", "\ufeff", "~", ".nan", "2026-02-30", "#", "%TAG ! !",
]  # fmt: skip


@examples(400)
@given(
    st.builds(
        str.encode,
        st.lists(st.sampled_from(_PIECES), max_size=12).map("".join),
        st.sampled_from(["utf-8", "utf-16", "utf-16-le", "utf-32"]),
    )
    | st.binary(max_size=30)
)
def test_any_file_is_read_or_refused_with_a_cause(content: bytes) -> None:
    try:
        values = read_values_file(content)
    except YamlError:
        return
    assert read_values_file(write_values_file(values)) == values
