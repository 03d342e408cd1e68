"""Renders two documents of ``lockflight report`` as pages: a release note, and the history of an environment."""

from collections.abc import Sequence
from dataclasses import replace
from datetime import timedelta
from itertools import compress
from typing import Final

from aiohttp import web

from lockflight.api.common import Tier
from lockflight.api.environment import Environment
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.insight.common.document import NOTHING, Block, Document, Material, Purpose, Section, Table
from lockflight.insight.common.document_sources import Source, about_environment, about_release, read_material
from lockflight.insight.promotions.progress import Step
from lockflight.insight.releases.note import release_note
from lockflight.insight.releases.timeline import progress
from lockflight.insight.rules.environment_history import environment_history
from lockflight.web.absence import not_in_cluster
from lockflight.web.pipelines import pipeline_of
from lockflight.web.readable import ReadableObjects
from lockflight.web.visit import Visit

_DAYS: Final = (30, 90, 365)
_FIRST_OF_ENVIRONMENT: Final = ("Not included", "Changed by hand", "Running releases", "Figures", "Deployments")


async def release(visit: Visit) -> web.Response:
    """``/releases/{stack}/{name}``: the release note."""
    stack, name = visit.request.match_info["stack"], visit.request.match_info["name"]
    release_object = await visit.person.get(Release, stack, name)
    if release_object is None:
        raise await not_in_cluster(visit, "release", stack, name)
    material = await _with_details(visit, about_release(await _overview(visit, stack), name))
    material, application = replace(material, releases=[release_object]), release_object.spec.application
    return visit.page(
        "document.html",
        live=(stack,),
        title=name,
        stack=stack,
        document=_for_page(release_note(release_object, material), "Release"),
        links=_links(visit, material),
        steps=_way(visit, await visit.objects((stack,)), release_object),
        pipeline=(f"Pipeline of {application}", visit.link("pipelines", stack, application, release=name)),
        command=f"lockflight -n {stack} report release {name}",
    )


async def environment(visit: Visit) -> web.Response:
    """``/environments/{stack}/{name}``: the history of the last 30 days, or of ``days``."""
    stack, name = visit.request.match_info["stack"], visit.request.match_info["name"]
    environment_object = await visit.person.get(Environment, stack, name)
    if environment_object is None:
        raise web.HTTPNotFound(text=f"There is no environment {name} in {stack}.")
    days = next((n for n in _DAYS if str(n) == visit.request.query.get("days")), _DAYS[0])
    start, end = visit.now - timedelta(days=days), visit.now + timedelta(seconds=1)
    material = await _with_details(visit, about_environment(await _overview(visit, stack), name, start))
    return visit.page(
        "document.html",
        live=(stack,),
        title=name,
        stack=stack,
        document=_for_page(
            environment_history(environment_object, material, start, end), "Environment", _FIRST_OF_ENVIRONMENT
        ),
        links=_links(visit, material),
        pipeline=("Pipeline", visit.link("pipelines", stack)),
        periods=[(f"{n} days", visit.link("environments", stack, name, days=str(n)), n == days) for n in _DAYS],
        command=f"lockflight -n {stack} report environment {name} --from {start:%Y-%m-%d}",
    )


async def _overview(visit: Visit, stack: str) -> Material:
    """The objects for the documents of a stack, without the details that lists leave out. Raises PortError."""
    objects = await visit.objects((stack,))

    def listed[T: Source](model: type[T], namespace: str) -> Sequence[T] | None:
        return objects.all(model, (namespace,)) if objects.may_list(model, namespace) else None

    return read_material(listed, stack, visit.site.root, visit.now, visit.zone)


async def _with_details(visit: Visit, material: Material) -> Material:
    """The material with its environments, promotions, and changes read anew. Raises PortError."""
    return replace(
        material,
        environments=await visit.person.list_all(Environment, material.stack),
        promotions=await visit.person.in_full(material.promotions),
        changes=await visit.person.in_full(material.changes),
    )


def _for_page(document: Document, subject: str, first: Sequence[str] = ()) -> Document:
    """The document with the sections ``first`` at the top, and without the audit trail, which has a page of its own.

    Tables lose their empty columns, and the column ``subject`` if it only repeats what the page is about.
    """
    sections = [
        Section(section.title, tuple(_narrowed(block, subject) for block in section.blocks))
        for section in document.sections
        if section.purpose is not Purpose.TRAIL
    ]
    sections.sort(key=lambda section: first.index(section.title) if section.title in first else len(first))
    return Document(document.title, document.subtitle, tuple(sections))


def _narrowed(block: Block, subject: str) -> Block:
    if not isinstance(block, Table):
        return block
    texts = [set(column) for column in zip(*block.rows, strict=True)]
    # In the table of promotions, all are of this release, or to this environment.
    repeated = subject if "Promotion" in block.headers else None
    is_used = [
        each != {NOTHING} and not (header == repeated and len(each) == 1)
        for header, each in zip(block.headers, texts, strict=True)
    ]
    return Table(tuple(compress(block.headers, is_used)), tuple(tuple(compress(row, is_used)) for row in block.rows))


def _links(visit: Visit, material: Material) -> dict[tuple[str, str], str]:
    """The pages of the objects that tables name, by the header of the column and the text of the cell."""
    stack, links = material.stack, dict[tuple[str, str], str]()
    for promotion in material.promotions:
        links["Promotion", promotion.metadata.name] = visit.link("promotions", stack, promotion.metadata.name)
    # If a bulk change has the name of one of the stack, that name is the stack's.
    for change in sorted(material.changes, key=lambda each: each.metadata.namespace == stack):
        namespace, name = change.metadata.namespace, change.metadata.name
        links["Change", name] = links["Change", f"{namespace}/{name}"] = visit.link("changes", namespace, name)
    for each in material.releases:
        name, title = each.metadata.name, f"{each.spec.application} {each.spec.version}"
        links["Release", name] = links["Release", title] = visit.link("releases", stack, name)
    for name in material.tiers:
        address = visit.link("environments", stack, name)
        links["Environment", name] = links["Environment", material.where(name)] = address
    return links


def _way(visit: Visit, objects: ReadableObjects, release: Release) -> list[Step]:
    """How far a release has come in each environment, as its pipeline says it."""
    stack = release.metadata.namespace
    pipeline = pipeline_of(visit, objects, stack)
    if pipeline is None:
        return []
    states = progress(pipeline, release, objects.all(Promotion, (stack,)))
    return [
        Step(each.metadata.name, state)
        for each, state in zip(pipeline.stack.environments, states, strict=True)
        if state is not None or not (each.spec.retired or each.spec.tier is Tier.LOCAL)
    ]
