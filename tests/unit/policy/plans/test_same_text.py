"""Texts that charts write anew each time they are rendered."""

from datetime import UTC, datetime

import pytest

from lockflight.policy.plans.same_text import is_same_text, without_times

PLANNED = datetime(2026, 12, 22, 9, 8, 7, tzinfo=UTC)
APPLIED = datetime(2027, 1, 13, 21, 40, 59, tzinfo=UTC)
_HASH = "$2a$10$" + "a.b/" * 13
_CERTIFICATE = "-----BEGIN CERTIFICATE-----\n{}\n" + "c2Ft" * 16 + "\nZQ==\n-----END CERTIFICATE-----\n"


@pytest.mark.parametrize(
    "form",
    [
        "%Y-%m-%dT%H:%M:%SZ",
        "%Y-%m-%d_%H-%M-%S",
        "%Y%m%d-%H%M%S",
        "%Y%m%dT%H%M%SZ",
        "%Y.%m.%d",
        "%Y/%m/%d %H:%M:%S",
        "%Y_%m_%d_%H_%M_%S",
        "%d.%m.%Y %H:%M:%S",
        "%m/%d/%Y %I:%M:%S %p",
        "%a %b %d %H:%M:%S UTC %Y",
        "%a, %d %b %Y %H:%M:%S GMT",
        "%d %b %y %H:%M UTC",
        "%A, %d-%b-%y %H:%M:%S UTC",
        "%B %d, %Y at %I:%M:%S %p",
    ],
)
def test_charts_write_the_time_in_many_forms(form: str) -> None:
    first, now = f"{PLANNED:{form}}", f"{APPLIED:{form}}"
    assert is_same_text(first, first, now, 7)
    assert without_times({"at": [first]}) == without_times({"at": [now]})
    assert not is_same_text(f"{first} up", f"{first} up", f"{now} down", 7)


@pytest.mark.parametrize(
    ("planned", "applied"),
    [
        ("curl https://files.example/2026.12.22/run", "curl https://files.example/2027.01.13/run"),
        ("tool-2026.12.22.tgz", "tool-2027.01.13.tgz"),
        ("v2026.12.22", "v2027.01.13"),
        ("10.12.20.26", "10.12.20.27"),
        ("db:09:08", "db:21:40"),
        ("May 1", "May 2"),
        ("22 Dec 2026 09:08 SHOW users", "13 Jan 2027 21:40 DROP users"),
    ],
)
def test_versions_addresses_and_ports_are_no_times(planned: str, applied: str) -> None:
    assert not is_same_text(planned, planned, applied, 7)


@pytest.mark.parametrize(
    ("text", "values"),
    [
        (
            "ca: {}port: 80",
            [_CERTIFICATE.format(each) for each in ("YWJj" * 16, "ZGVm" * 16, "Z2hp" * 16 + "\n" + "amts" * 16)],
        ),
        ("admin: {}\nport: 80", [_HASH + "x", _HASH + "y", _HASH.replace(".", "Z") + "z"]),
    ],
)
def test_generated_certificates_and_password_hashes_may_differ_everywhere(text: str, values: list[str]) -> None:
    first, second, now = map(text.format, values)
    assert is_same_text(first, second, now, 7)
    assert not is_same_text(first, first, now, 7), "one that was approved is replaced"
    assert not is_same_text(first, second, now.replace("port: 80", "port: 22"), 7)
    assert not is_same_text(first, second, f"{now}\nexec: sh", 7)
    assert not is_same_text(first, second, text.format("sh -c id"), 7)


def test_a_certificate_contains_no_commands() -> None:
    first, second, now = map("-----BEGIN A-----\n{}\n-----END A-----\n".format, ("x7Kd", "p2Qm", "rm /data\nsh /x"))
    assert not is_same_text(first, second, now, 7)
