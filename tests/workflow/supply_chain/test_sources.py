"""Reading values from ConfigMaps and Secrets, and keeping secret ones out of messages."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from lockflight.policy.plans.values.merging import ValuesSourceError, parse_values
from lockflight.workflow.plans.rendering import Source, redact

LIMIT = 1_000
SECRET = "correct-horse-battery-staple"


def test_dates_are_text_as_they_are_for_helm() -> None:
    assert parse_values("day: 2026-01-01", "here", LIMIT, secret=True) == {"day": "2026-01-01"}


def test_keys_become_text_as_they_do_for_helm() -> None:
    assert parse_values("{1: a, on: b}", "here", LIMIT, secret=True) == {"1": "a", "true": "b"}


@pytest.mark.parametrize(
    ("text", "reason", "words"),
    [
        (f"a: [{SECRET}", "ValuesUnreadable", "is not YAML"),
        (f"- {SECRET}", "ValuesUnreadable", "is not a YAML mapping"),
        (f"a: 1\n---\n{SECRET}", "ValuesUnreadable", "is not a YAML mapping"),
        ("pin: 98765432109876543210", "ValuesNotCanonical", "put it in quotes"),
        ("a: .nan", "ValuesUnreadable", "is not YAML, line 1"),
        (f"a: {'x' * LIMIT}", "ValuesTooLarge", f"at most {LIMIT} are allowed"),
        ("a: &a [*a]", "ValuesUnreadable", "is not YAML, line 1"),
        ("a: " + "[" * 70 + "]" * 70, "ValuesTooLarge", "nested deeper than 64"),
        (f"a: !!int {SECRET}", "ValuesUnreadable", "is not YAML"),
        (b"a: \xff\xfe", "ValuesUnreadable", "is not YAML"),
    ],
)
def test_invalid_values_are_refused_without_quoting_them(text: str | bytes, reason: str, words: str) -> None:
    with pytest.raises(ValuesSourceError) as refused:
        parse_values(text, "Secret settings key values.yaml", LIMIT, secret=True)

    problem = refused.value.problem
    assert problem.reason == reason
    assert words in problem.message
    assert problem.message.startswith("Secret settings key values.yaml")
    assert SECRET not in problem.message
    assert "9876543210" not in problem.message


def test_yaml_anchors_cannot_expand_to_gigabytes() -> None:
    lines = ["a0: &a0 [x, x, x, x, x, x, x, x, x, x]"]
    lines += [f"a{n}: &a{n} [{', '.join([f'*a{n - 1}'] * 10)}]" for n in range(1, 9)]

    with pytest.raises(ValuesSourceError, match="check its YAML anchors"):
        parse_values("\n".join(lines), "here", 10_000, secret=True)


def test_only_keys_of_a_secret_are_shown() -> None:
    source = Source("Secret settings", {"db": {"password": SECRET, "ports": [1, 2]}}, secret=True)

    shown = source.masked()

    assert shown == {"db": {"password": "<Secret settings>", "ports": ["<Secret settings>", "<Secret settings>"]}}
    assert Source("ConfigMap settings", {"a": 1}, secret=False).masked() == {"a": 1}


@pytest.mark.parametrize(
    ("message", "secret"),
    [
        (f'invalid value "{SECRET}"', SECRET),
        (
            "bad key: -----BEGIN KEY----- abcdefgh -----END KEY-----",
            "-----BEGIN KEY-----\nabcdefgh\n-----END KEY-----\n",
        ),
        ("got 424242, want a string", 424242),
        (f"{SECRET[6:]} is what is left of it", SECRET),
        (f"all that fits is {SECRET[:-3]}", SECRET),
        (r"bad: \"horse\"\tstaple", '"horse"\tstaple'),
    ],
)
def test_values_from_secrets_are_removed_from_messages(message: str, secret: object) -> None:
    shown = redact(message, [{"some": [{"where": secret}]}])

    assert not any(word in shown for word in ("horse", "staple", "abcdefgh", "424242"))


def test_other_text_stays_in_messages() -> None:
    message = "pod payments-0 in payments-production: got x, want integer"

    assert redact(message, [{"a": "x", "on": True, "url": f"db://me:{SECRET}@payments-production"}]) == message


@given(st.text(min_size=8, max_size=40), st.text(max_size=60), st.text(max_size=60))
def test_a_secret_is_removed_whatever_surrounds_it(secret: str, before: str, after: str) -> None:
    assert secret not in redact(f"{before}{secret}{after}", [{"key": secret}])
