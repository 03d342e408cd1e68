"""A message from Helm names the object and the cause first."""

import json
from datetime import timedelta

import pytest

from lockflight.adapters.helm_messages import failure_message
from lockflight.adapters.process import Finished

DOCUMENT = json.dumps({"env": [{"name": f"KEY{n}", "value": 'a: "}b'} for n in range(200)]})
GO_VALUE = "core.PodTemplateSpec{" + 'Name:"a: b", Labels:map[string]string(nil), ' * 100 + "}"


def message(stderr: str) -> str:
    return failure_message(Finished(1, b"", stderr), timedelta(minutes=1))


@pytest.mark.parametrize("value", [DOCUMENT, GO_VALUE, json.dumps("x: " * 900)], ids=["JSON", "Go", "text"])
def test_a_quoted_object_is_left_out(value: str) -> None:
    stderr = (
        'level=WARN msg="upgrade failed"\nError: UPGRADE FAILED: server-side apply failed for object shop/work '
        f'batch/v1, Kind=Job: Job.batch "work" is invalid: spec.template: Invalid value: {value}: field is immutable\n'
    )
    assert message(stderr) == "Job work: spec.template: Invalid value: …: field is immutable"


def test_a_short_value_stays() -> None:
    error = 'Deployment web: spec.selector: Invalid value: {"matchLabels":{"app":"a"}}: field is immutable'
    assert message(f"Error: {error}") == error


def test_the_word_error_in_a_cause_cuts_nothing() -> None:
    error = "resource Pod/shop/web not ready. status: Failed, message: CreateContainerConfigError: no Secret"
    assert message(f"Error: {error}") == error


def test_a_long_message_keeps_its_beginning_and_its_end() -> None:
    text = message(f"Error: template: app/web.yaml:3: {'error calling include: ' * 500}nil pointer")
    assert text.startswith("template: app/web.yaml:3: ")
    assert text.endswith("nil pointer")
    assert len(text.encode()) <= 2048


def test_of_output_without_its_beginning_only_the_cause_is_shown() -> None:
    assert message(f"{DOCUMENT[50:]}: field is immutable").endswith("and ends with: field is immutable")
