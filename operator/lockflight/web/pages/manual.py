"""The manual of this version. It ships with the package, so the pages can link it where there is no internet."""

import posixpath
import re
from collections.abc import Mapping
from functools import cache
from itertools import pairwise
from pathlib import Path

from aiohttp import web
from markdown_it import MarkdownIt
from markupsafe import Markup

from lockflight.assets import asset
from lockflight.web.visit import Visit

_PICTURES = {".png": "image/png", ".svg": "image/svg+xml"}


async def show(visit: Visit) -> web.Response:
    """``/manual/{name}``: a page, picture, example, or folder. It has its path in the manual, so links work."""
    name = visit.request.match_info["name"]
    folder = name.rstrip("/")
    if f"{folder}/README.md" in _files():
        raise web.HTTPSeeOther(visit.link("manual", *folder.split("/"), "README.md"))
    if pages := sorted(each for each in _files() if posixpath.dirname(each) == folder and each.endswith(".md")):
        item = Markup('<li><a href="{}">{}</a></li>')
        items = Markup().join(item.format(visit.link("manual", *each.split("/")), Path(each).stem) for each in pages)
        return visit.page("manual.html", title="Manual", content=Markup("<h1>{}</h1><ul>{}</ul>").format(folder, items))
    if name not in _files():
        raise web.HTTPNotFound(text=f"The manual has no page {name}: its contents are linked at the foot of this page.")
    if (path := _files()[name]).suffix != ".md":
        return web.Response(body=path.read_bytes(), content_type=_PICTURES.get(path.suffix, "text/plain"))
    return visit.page("manual.html", title="Manual", content=_rendered(name))


@cache
def _files() -> Mapping[str, Path]:
    """All that is served, by its path in the manual. No address is ever turned into the path of a file."""
    folder = asset("docs")
    return {each.relative_to(folder).as_posix(): each for each in folder.rglob("*") if each.is_file()}


@cache
def _rendered(name: str) -> Markup:
    """A page as HTML. Headings get the anchors that links use, and links to the source code become plain text."""
    markdown = MarkdownIt().enable("table")
    tokens = markdown.parse(_files()[name].read_text(encoding="utf-8"))
    for before, token in pairwise(tokens):
        if before.type == "heading_open":
            before.attrSet("id", re.sub(r"[^\w -]", "", token.content.lower()).replace(" ", "-"))
        for link in (each for each in token.children or () if each.type == "link_open"):
            if posixpath.normpath(posixpath.join(posixpath.dirname(name), str(link.attrs["href"]))).startswith(".."):
                del link.attrs["href"]
    return Markup(markdown.renderer.render(tokens, markdown.options, {}))  # noqa: S704  our own files
