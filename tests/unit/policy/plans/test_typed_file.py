"""The reader for files that people write names what it would drop."""

import pytest

from lockflight.policy.common.typed_file import describe_repeated_keys, read_json, read_yaml


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("a: 1\nb: 2\na: 3", [("a", 1, 3)]),
        ("a: 1\n---\na: 1\nb:\n- {c: 1, 'c': 2}", [("c", 5, 5)]),
        ("yes: 1\ntrue: 2", [("true", 1, 2)]),
        ("a: {b: 1}\nc: {b: 1}", []),
        ("a: &a {b: 1}\nc:\n  <<: *a\n  b: 2", []),
        ("a: &a {b: 1}\nc:\n  b: 2\n  <<: *a", [("b", 3, 4)]),
    ],
)
def test_a_key_is_repeated_if_its_value_is_dropped(text, expected):
    assert [each for document in read_yaml(text) for each in document.keys.repeated] == expected


@pytest.mark.parametrize(("value", "lines"), [("1", "lines 3 and 4"), ('"\\ud83d\\ude00"', "lines 2 and 5")])
def test_json_has_repeated_keys_too(value, lines):
    documents = read_json(f'{{}}\n{{\n"a": {value},\n"a": 2\n}}')
    assert [each.value for each in documents] == [{}, {"a": 2}]
    assert describe_repeated_keys(documents)[0].startswith(f"the key a is repeated in {lines},")
