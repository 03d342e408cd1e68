"""Schemas that Helm checks without a download are accepted, and no others."""

import json
from typing import Any

import pytest

from lockflight.adapters.chart_schemas import external_references
from lockflight.ports.helm import RenderError
from tests.unit.adapters.test_hostile_charts import NOTHING, Renderer
from tests.unit.adapters.test_hostile_charts import renderer as renderer

DRAFT_7 = "http://json-schema.org/draft-07/schema#"
URL = "https://schemas.example/port.json"
NUMBER = {"type": "integer"}
A_NUMBER = {"properties": {"a": NUMBER}}


def referring(reference: str) -> dict[str, Any]:
    return {"properties": {"a": {"$ref": reference}}}


OFFLINE = [
    {"$schema": "http://json-schema.org/schema#", **A_NUMBER},
    {"$schema": "https://json-schema.org/schema", **A_NUMBER},
    {"$schema": "http://json-schema.org/draft/2020-12/schema", **A_NUMBER},
    {"$schema": "https://json-schema.org/draft-04/schema#", **A_NUMBER},
    referring("http://json-schema.org/draft-07/schema#/definitions/nonNegativeInteger"),
    {"$defs": {"port": {"$id": URL, **NUMBER}}, **referring(URL)},
    {"$defs": {"port": {"$id": "schemas/port.json", **NUMBER}}, **referring("./schemas/port.json")},
    {"$schema": DRAFT_7, "$id": URL, "definitions": {"n": NUMBER}, **referring("port.json#/definitions/n")},
    {"$schema": DRAFT_7, "$defs": {"n": NUMBER}, **referring("#/$defs/n")},
    {"$defs": {"n": NUMBER}, **referring("values.schema.json#/$defs/n")},
    {"properties": {"a": NUMBER, "b": {"$ref": "urn:example:anything"}}},
    {"properties": {"a": NUMBER, "b": {"default": {"$schema": URL}, "examples": [{"$ref": URL}]}}},
]


@pytest.mark.parametrize("renderer", ["engine"], indirect=True)
async def test_helm_checks_values_against_these_schemas_without_a_download(renderer: Renderer) -> None:
    for schema in OFFLINE:
        files = {"templates__x_yaml": NOTHING, "values_schema_json": "\ufeff" + json.dumps(schema)}
        assert await renderer.render({"a": 1}, 1, **files), schema
        with pytest.raises(RenderError, match="want integer"):
            await renderer.render({"a": "x"}, 1, **files)


@pytest.mark.parametrize(
    "schema",
    [
        {"$schema": "http://json-schema.org/draft-03/schema#"},
        {"$schema": "https://json-schema.org/draft.schemas.example/"},
        {"$schema": URL, "$id": URL},
        referring("other.json"),
        {"properties": {"default": {"$ref": URL}}},
        {"default": {"$ref": URL}, **referring("#/%64efault")},
        {"properties": {"properties": {"default": {"$ref": URL}}}, "$ref": "#/properties"},
        {"examples": [{"$id": URL}], **referring(URL)},
        {"$schema": DRAFT_7, "$defs": {"port": {"$id": URL}}, **referring(URL)},
        {"$schema": DRAFT_7, "definitions": {"port": {"$id": URL, "$ref": "#"}}, **referring(URL)},
        {"$schema": "http://json-schema.org/draft-04/schema", "$id": URL, **referring(URL)},
        {"$id": URL, **referring("values.schema.json")},
        {"$defs": {"$id": URL, "a": {"$ref": "values.schema.json"}}, "$ref": "#/$defs"},
    ],
)
def test_what_helm_would_download_is_found(schema: dict[str, Any]) -> None:
    assert len(external_references(schema)) == 1
