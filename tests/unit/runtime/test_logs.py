"""Log format: JSON, or key=value on a terminal."""

import io
import json
import logging
from collections.abc import Iterator

import pytest
import structlog

from lockflight.logs import configure_logging


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


@pytest.fixture(autouse=True)
def restored() -> Iterator[None]:
    root = logging.getLogger()
    handlers, level = list(root.handlers), root.level
    yield
    root.handlers[:] = handlers
    root.setLevel(level)
    structlog.reset_defaults()


def lines(stream: io.StringIO) -> list[dict[str, object]]:
    return [json.loads(line) for line in stream.getvalue().splitlines()]


def test_every_line_is_a_json_object() -> None:
    stream = io.StringIO()
    configure_logging("info", stream)
    structlog.get_logger().info("listed", objects=3)
    (line,) = lines(stream)
    assert (line["message"], line["level"], line["objects"]) == ("listed", "info", 3)
    assert str(line["time"]).endswith("Z")


def test_terminals_get_key_value_lines() -> None:
    stream = Terminal()
    configure_logging("info", stream)
    structlog.get_logger().info("listed", objects=3)
    assert "level='info' event='listed'" in stream.getvalue()
    assert "objects=3" in stream.getvalue()


def test_lower_levels_are_not_logged() -> None:
    stream = io.StringIO()
    configure_logging("warning", stream)
    structlog.get_logger().info("listed")
    assert stream.getvalue() == ""


def test_tracebacks_are_part_of_their_line() -> None:
    stream = io.StringIO()
    configure_logging("info", stream)
    try:
        raise ValueError("defect")
    except ValueError as error:
        structlog.get_logger().error("a reconcile failed", exc_info=error)
    (line,) = lines(stream)
    assert "ValueError: defect" in str(line["exception"])


def test_messages_of_kopf_have_the_same_format() -> None:
    stream = io.StringIO()
    configure_logging("info", stream)
    reference = {"kind": "Promotion", "namespace": "payments", "name": "p1"}
    logging.getLogger("kopf.objects").warning("odd", extra={"k8s_ref": reference})
    (line,) = lines(stream)
    assert (line["message"], line["key"], line["logger"]) == ("odd", "Promotion payments/p1", "kopf.objects")


def test_kopf_logs_events_only_at_level_debug() -> None:
    for level, said in (("info", 0), ("debug", 1)):
        stream = io.StringIO()
        configure_logging(level, stream)
        logging.getLogger("kopf.objects").info("Handler 'promotions' succeeded.")
        assert len(stream.getvalue().splitlines()) == said


def test_every_line_of_a_reconciliation_has_its_key() -> None:
    stream = io.StringIO()
    configure_logging("info", stream)
    with structlog.contextvars.bound_contextvars(key="Promotion payments/p1"):
        structlog.get_logger().info("waiting")
    assert lines(stream)[0]["key"] == "Promotion payments/p1"
