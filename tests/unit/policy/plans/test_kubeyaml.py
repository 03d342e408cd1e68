"""YAML is read as Kubernetes programs read it. Every expected value is what ``kubectl label --local -o json`` says."""

import json
from typing import Any

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from lockflight.api.schema import MOST_LEVELS
from lockflight.policy.common.yaml import Budget, YamlError, read_document, read_documents


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("2026-12-01", "2026-12-01"),
        ("2026-12-01T09:00:00Z", "2026-12-01T09:00:00Z"),
        ("12:30:45", "12:30:45"),
        ('"a \u2028 b"', "a\u2028b"),
        ("1e3", 1000),
        ("1.50", 1.5),
        ("1.0", 1),
        ("0777", 511),
        ("0o17", 15),
        ("0x1F", 31),
        ("-0b11", -3),
        ("1_000", 1000),
        (".0_0", 0),
        (".2_5e0_1", 2.5),
        ("._5", "._5"),
        ("-._5", -0.5),
        (".5e999", ".5e999"),
        ("0b-11", -3),
        ("{.0_0: a, 1e0_1: b}", {"0": "a", "10": "b"}),
        ("08", 8),
        ("42", 42),
        ("-7", -7),
        ("1.2.3", "1.2.3"),
        ("1e999", "1e999"),
        ("18446744073709551616", 1.8446744073709552e19),
        ("123456789012345678901234", 1.2345678901234568e23),
        ("yes", True),
        ("y", True),
        ("n", False),
        ('"yes"', "yes"),
        ("~", None),
        ("nUll", "nUll"),
        ("=", "="),
        ("<<", "<<"),
        ("!!str 5", "5"),
        ("!!int '5'", 5),
        ("!!float 5", 5),
        ("!!map {a: 1}", {"a": 1}),
        ("{a: 1, a: 2}", {"a": 2}),
        ("{1: a, yes: b}", {"1": "a", "true": "b"}),
        ("{1.50: a, 1e3: b, -0.25: c, 1.0: d}", {"1.5": "a", "1000": "b", "-0.25": "c", "1": "d"}),
        ('{"<<": {a: 1}}', {"<<": {"a": 1}}),
        ("{a: 2, <<: {a: 1}}", {"a": 1}),
        ("{<<: {a: 1}, a: 2}", {"a": 2}),
        ("{<<: [{a: 1}, {a: 2}]}", {"a": 1}),
        ("[&x {a: 1}, *x]", [{"a": 1}, {"a": 1}]),
        ("[&x 1, &x 2, *x]", [1, 2, 2]),
    ],
)
def test_values_are_parsed_like_in_kubernetes(text: str, value: Any) -> None:
    found = read_document(f"found: {text}\n")["found"]
    assert found == value
    assert type(found) is type(value)


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        (".inf", "a number that JSON cannot represent"),
        ("!!binary aW1hZ2U=", "tag !!binary is not supported"),
        ("{!!binary aW1hZ2U=: evil}", "tag !!binary is not supported"),
        ("!local x", "tag !local is not supported"),
        ("!!set {a}", "tag !!set is not supported"),
        ("!!int x", "not what its tag !!int says"),
        ("{null: a}", "not text: put it in quotes"),
        ("{1e7: a}", "the key 1e7 is a number: put it in quotes"),
        ("{1.5: a, '1.5': b}", "remove one of them"),
        ("{8: a, 0_8: b}", "remove one of them"),
        ("{5: a, 5.: b}", "remove one of them"),
        ("{5: a, !!float 5: b}", "remove one of them"),
        ("{[a]: b}", "only text can be a key"),
        ("{1: a, '1': b}", "remove one of them"),
        ("{<<: text}", "merges something that is not an object"),
        ("&x [*x]", "contains itself"),
        ("*unknown", "does not exist"),
        ("[", "did not find expected node content"),
    ],
)
def test_ambiguous_yaml_is_refused_with_its_line(text: str, problem: str) -> None:
    with pytest.raises(YamlError, match=problem) as refused:
        read_document(f"kind: ConfigMap\nfound: {text}\n")
    assert refused.value.line in (2, 3)


PRINTABLE = st.text(
    st.characters(codec="utf-8", exclude_categories=["Cc", "Cs", "Zl", "Zp"], exclude_characters="\ufffe\uffff")
)
"""Without the separators of lines and paragraphs, around which YAML drops spaces."""


@given(
    st.recursive(
        st.none() | st.booleans() | st.integers(-(2**63), 2**63 - 1) | PRINTABLE,
        lambda inner: st.lists(inner) | st.dictionaries(PRINTABLE, inner),
    )
)
def test_json_survives_a_round_trip(value: Any) -> None:
    assert read_document(json.dumps(value, ensure_ascii=False)) == value
    assert read_document(yaml.safe_dump(value, default_style='"', allow_unicode=True)) == value


def test_documents_are_separated_by_lines_that_begin_with_three_dashes() -> None:
    text = "a: 1\n--- # comment\n# nothing\n---\n---   \nb: 2\n"
    assert [found for found in read_documents(text) if found is not None] == [{"a": 1}, {"b": 2}]


@pytest.mark.parametrize(
    "text",
    ["a: 1\n--- {b: 2}\n", "a: 1\n---b: 2\n", "a: 1\n...\nb: 2\n", "a: 1\r---\rb: 2\n", "{a: 1}\n{b: 2}\n"],
)
def test_documents_that_helm_would_skip_are_refused(text: str) -> None:
    with pytest.raises(YamlError):
        list(read_documents(text))


def test_lines_are_counted_over_all_documents() -> None:
    with pytest.raises(YamlError) as refused:
        list(read_documents("---\na: 1\n---\n# comment\nb: !odd 2\n"))
    assert refused.value.line == 5


def test_aliases_count_with_their_expanded_size() -> None:
    lines = ["a0: &a0 [x, x, x, x, x, x, x, x, x, x]"]
    lines += [f"a{n}: &a{n} [{', '.join([f'*a{n - 1}'] * 10)}]" for n in range(1, 7)]
    with pytest.raises(YamlError, match="more than 500,000 values once its aliases are written out"):
        read_document("\n".join(lines))


def test_several_documents_share_a_budget() -> None:
    budget = Budget(10)
    read_document("[1, 2, 3, 4, 5]", budget)
    with pytest.raises(YamlError, match="more than 10 values"):
        read_document("[1, 2, 3, 4, 5]", budget)


@pytest.mark.parametrize(
    "text",
    [
        "[" * (MOST_LEVELS + 1) + "]" * (MOST_LEVELS + 1),
        "[" * 100_000,
        "a0: &a0 [x]\n" + "\n".join(f"a{n}: &a{n} [*a{n - 1}]" for n in range(1, MOST_LEVELS + 1)),
    ],
)
def test_depth_is_limited_with_aliases_written_out(text: str) -> None:
    with pytest.raises(YamlError, match=f"nested deeper than {MOST_LEVELS} levels"):
        read_document(text)
