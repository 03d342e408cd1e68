"""What the API server refuses becomes one line and an exit code."""

import json

import pytest

from lockflight.cli.client import refusal


def _status(message: str, reason: str = "", name: str = "") -> bytes:
    return json.dumps({"kind": "Status", "message": message, "reason": reason, "details": {"name": name}}).encode()


@pytest.mark.parametrize(
    ("code", "text", "exit_code", "says"),
    [
        (401, _status("Unauthorized"), 1, "log in again"),
        (
            403,
            _status("jo cannot create releases", "Forbidden"),
            1,
            "jo cannot create releases; ask for this permission",
        ),
        (
            403,
            _status('jo cannot list releases in the namespace "default"', "Forbidden"),
            1,
            "name the stack with -n STACK",
        ),
        (
            403,
            _status('jo cannot list releases in the namespace "shp"', "Forbidden"),
            1,
            "or check --namespace and kubectl auth whoami",
        ),
        (404, _status("the server could not find the requested resource"), 3, "is not installed in this cluster"),
        (404, _status('releases "x" not found', "NotFound", "x"), 3, "check the name and --namespace"),
        (409, _status('releases "x" already exists', "AlreadyExists"), 1, "choose another name"),
        (409, _status("the object has been modified", "Conflict"), 1, "check it, then repeat"),
        (422, _status("spec.version: Invalid value", "Invalid"), 1, "spec.version: Invalid value"),
        (503, b"no endpoints", 5, "no endpoints"),
        (429, b"", 5, "HTTP 429"),
        (400, b"[]", 1, "[]"),
    ],
)
def test_each_refusal_has_an_exit_code_and_a_solution(code: int, text: bytes, exit_code: int, says: str) -> None:
    problem = refusal(code, text)
    assert problem.exit_code == exit_code
    assert says in problem.message
    assert "\n" not in problem.message


def test_the_message_of_a_policy_is_shown_unchanged() -> None:
    message = "ValidatingAdmissionPolicy 'x' with binding 'x' denied request: four eyes: jo created this"
    assert refusal(403, _status(message, "Forbidden")).message == message


def test_a_refusal_to_write_names_who_can() -> None:
    text = _status('ines cannot create resource "promotions" in the namespace "shop"', "Forbidden")
    assert "people on call (people.onCall) can do this" in refusal(403, text, "promotions").message
    assert "people on call" not in refusal(403, text).message
