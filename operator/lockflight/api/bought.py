"""Bought software: what a baseline says about it, and what is recorded of it."""

from typing import Annotated

from pydantic import Field

from lockflight.api.common import SET, Label, Schema
from lockflight.api.scans import ScanRule

_ChartSource = Annotated[str, Field(pattern=r"^(oci://[^/@\s*]+(/[^/:@\s*]+)+|https?://[^@\s*]+)$", max_length=512)]
_ImageRepository = Annotated[
    str, Field(pattern=r"^([A-Za-z0-9.-]+(:[0-9]+)?/)?[a-z0-9._-]+(/[a-z0-9._-]+)*$", max_length=256)
]
_Names = Annotated[tuple[Label, ...], Field(max_length=16, json_schema_extra=SET)]

BoughtCharts = Annotated[
    tuple[Annotated[str, Field(max_length=641)], ...],
    Field(max_length=16, description="If it is bought software, and so needs no branch, tag, or tests: its charts."),
]


class Bought(Schema):
    """An application that a vendor builds. It needs no branch, tag, reviews, evidence, or external verification."""

    application: Label = Field(description="Name of the application, in any stack.")
    charts: Annotated[tuple[_ChartSource, ...], Field(min_length=1, max_length=16, json_schema_extra=SET)] = Field(
        description="Where its charts come from, without a version: oci://HOST/PATH/CHART, or the URL of a chart "
        "repository, with or without /CHART. A release with any other chart follows the ordinary rules."
    )
    images: Annotated[tuple[_ImageRepository, ...], Field(min_length=1, max_length=64, json_schema_extra=SET)] = Field(
        description="The repositories of its images, each in full and without a tag, such as "
        "docker.io/library/postgres. A release with any other image follows the ordinary rules."
    )
    scan: ScanRule | None = None
    evidence: _Names | None = Field(None, description="Evidence types that it needs in place of entry.evidence.")
    verification: _Names | None = Field(None, description="The external checks in exit.verification that still apply.")
