"""The table of contents, from which the site's navigation is read, has every page, and shows a structure."""

import sys
from collections.abc import Iterator
from pathlib import Path

from tests.documents import ROOT, pages

sys.path.insert(0, str(ROOT / "tools"))

import build_docs

MAX_WORDS_OF_MOVED_PAGE = 30
MAX_ENTRIES = 12
LOOKED_UP_BY_NAME = {"Gates", "Runbooks", "Decisions"}


def sizes(entries: list[build_docs.Entry]) -> Iterator[tuple[str, int]]:
    for entry in entries:
        if not isinstance(entry, Path):
            yield entry[0], len(entry[1])
            yield from sizes(entry[1])


def test_every_page_is_in_the_navigation_once() -> None:
    listed = list(build_docs.pages_in(build_docs.navigation()))
    assert len(listed) == len(set(listed))
    others = (*ROOT.glob("*.md"), *ROOT.glob("charts/*/README.md"), *ROOT.glob("manifests/**/README.md"))
    unlisted = {*pages(), *others} - set(listed)
    assert [page for page in unlisted if len(page.read_text(encoding="utf-8").split()) > MAX_WORDS_OF_MOVED_PAGE] == []


def test_the_navigation_has_five_sections_with_few_entries_on_a_level() -> None:
    sections = build_docs.navigation()
    assert [title for title, _ in sections] == ["Start", "Guides", "Operation", "Reference", "Contributing"]
    assert {title for title, size in sizes(sections) if not 1 < size <= MAX_ENTRIES} == LOOKED_UP_BY_NAME
