"""Values that the CRDs accept, from their patterns and limits. Of the CEL rules, only those on durations apply."""

import re
from collections.abc import Iterator
from datetime import date, datetime, timedelta
from functools import cache
from typing import Any

from hypothesis import strategies as st

from lockflight.api.common import parse_duration
from lockflight.api.kinds import BY_NAME
from tests.documents import ROOT, parsed

Schema = dict[str, Any]

_EDGES = (
    ("0s", "9999w9999w9999w9999w999w"),
    ("1d", "99w", "99bd", "999h"),
    ("1s", "24h"),
    ("-99bd 00:00", "+99bd 23:59", "00:00", "23:59"),
    ("2.0.0-0439268", "0.0.0--.00+00", f"{'9' * 59}.0.0", "v01", f"<{'9' * 127}", ">=0.0.0--"),
    ("0001-01-01", "2000-01-01", "2999-12-31", "9999-12-31", "02-29", "2027-02-31"),
    ("2000-01-01T00:00:00", "2999-12-31T23:59:59", "2999-99-99T99:99:99"),
    ("1000-01-01T00:00:00+14:59", "2999-12-31T23:59:59.999999999-14:59"),
)
"""Chance rarely finds these. A field gets those that it accepts from the first row that has any."""


@cache
def fields_of(kind: str) -> dict[str, Schema]:
    """The schemas of the scalars in a kind's spec, by paths such as ``components.chart.version``."""
    (crd,) = parsed((ROOT / "crds" / f"{BY_NAME[kind].plural}.lockflight.dev.yaml").read_bytes())
    return dict(_scalars(crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"], ()))


def _scalars(schema: Schema, path: tuple[str, ...]) -> Iterator[tuple[str, Schema]]:
    if "properties" in schema:
        for name, member in schema["properties"].items():
            yield from _scalars(member, (*path, name))
    elif "items" in schema:
        yield from _scalars(schema["items"], path)
    elif isinstance(schema.get("additionalProperties"), dict):
        yield from _scalars(schema["additionalProperties"], (*path, "*"))
    else:
        yield ".".join(path), schema


def accepts(schema: Schema, text: str) -> bool:
    """Whether the text has the pattern, the length, and the format."""
    try:
        {"date": date.fromisoformat, "date-time": datetime.fromisoformat}.get(schema.get("format", ""), str)(text)
    except ValueError:
        return False
    fits = schema.get("minLength", 0) <= len(text) <= schema.get("maxLength", len(text))
    return fits and re.search(schema.get("pattern", ""), text) is not None and _holds_rules(schema, text)


def _holds_rules(schema: Schema, text: str) -> bool:
    rules = " ".join(each["rule"] for each in schema.get("x-kubernetes-validations", ()))
    if limit := re.search(r"duration\(self\) <= duration\('(\w+)'\)", rules):
        return timedelta() < parse_duration(text) <= parse_duration(limit[1])
    return "self.matches('[1-9]')" not in rules or bool(parse_duration(text))


def edges(schema: Schema) -> list[str]:
    """The extreme values of a field; of a name, the longest."""
    rows = (("a" * schema.get("maxLength", 1),), *_EDGES)
    return next(found for row in rows if (found := [text for text in row if accepts(schema, text)]))


def values(schema: Schema) -> st.SearchStrategy[str]:
    """Any value of a field."""
    match schema.get("format"):
        case "date":
            texts = st.dates().map(date.isoformat)
        case "date-time":
            # The pattern alone nearly never gives a day that exists.
            day = st.dates(date(1000, 1, 1), date(2999, 12, 31))
            texts = st.builds("{}T{}{}".format, day, st.times(), st.sampled_from(("Z", "+14:59", "-09:30")))
        case _:
            texts = st.from_regex(schema["pattern"], fullmatch=True).map(lambda text: text[: schema.get("maxLength")])
    return texts.filter(lambda text: accepts(schema, text))
