"""Build the documentation site in dist/docs, and fail if it contains a broken link.

The generator, Zensical, is in a virtual environment of its own, so that nobody else has to install it. The site keeps
the folders of the repository, so that links between pages work in both.
"""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import sys
import venv
from collections.abc import Iterator
from pathlib import Path

from provision.files import digest, write_text
from provision.steps import ProvisionError, Step

ROOT = Path(__file__).resolve().parent.parent
LOCK = ROOT / "tools" / "docs.lock"
WORK = ROOT / ".tools" / "docs"
SITE = ROOT / "dist" / "docs"

NAVIGATION: dict[str, tuple[str, ...]] = {
    "Start": (
        "README.md",
        "docs/README.md",
        "docs/sample-bank.md",
        "docs/concepts.md",
        "docs/tutorial.md",
        "docs/process.md",
        "docs/glossary.md",
    ),
    "Deliver": (
        "docs/releases.md",
        "docs/ci.md",
        "docs/charts.md",
        "docs/manifests.md",
        "docs/gitops.md",
        "docs/test-reports.md",
        "docs/verification.md",
        "docs/health.md",
        "docs/metrics.md",
        "docs/try-metrics.md",
        "docs/canaries.md",
        "docs/changes.md",
        "docs/calendar.md",
        "docs/trains.md",
        "docs/way-back.md",
        "docs/release-record.md",
        "docs/routes.md",
        "docs/emergencies.md",
        "docs/drift.md",
        "docs/applying.md",
        "docs/immutable-fields.md",
        "docs/deleting-data.md",
        "docs/web.md",
    ),
    "Operate": (
        "docs/install.md",
        "docs/platforms/README.md",
        "docs/versions.md",
        "docs/network.md",
        "docs/web-in-cluster.md",
        "docs/persons.md",
        "docs/rights.md",
        "docs/tiers.md",
        "docs/guard.md",
        "docs/profiles.md",
        "docs/clusters.md",
        "docs/registries.md",
        "docs/images.md",
        "docs/cluster-add-ons.md",
        "docs/adopt.md",
        "docs/starting-point.md",
        "docs/deployers.md",
        "docs/try-deployers.md",
        "docs/change-systems.md",
        "docs/connector.md",
        "docs/notifications.md",
        "docs/backup.md",
        "docs/retention.md",
        "docs/upgrade.md",
        "docs/monitoring.md",
        "docs/troubleshooting.md",
        "docs/performance.md",
        "docs/runbooks/*.md",
    ),
    "Audit, security, and gates": (
        "docs/audit.md",
        "docs/reports.md",
        "docs/compliance.md",
        "docs/security.md",
        "docs/invariants.md",
        "docs/left-out.md",
        "SECURITY.md",
        "docs/gates/README.md",
        "docs/gates/*.md",
    ),
    "Develop": (
        "CONTRIBUTING.md",
        "docs/architecture.md",
        "docs/devcluster.md",
        "docs/contributing/*.md",
        "docs/adr/README.md",
        "docs/adr/*.md",
    ),
    "Reference": (
        "docs/cli.md",
        "docs/kubeconfig.md",
        "docs/process-files.md",
        "docs/former-names.md",
        "docs/threat-model.md",
        "docs/bad-input.md",
        "CHANGELOG.md",
        "docs/kinds/*.md",
        "charts/*/README.md",
        "manifests/**/README.md",
    ),
    "Moved": ("docs/**/*.md",),
}
"""The sections of the site, as in docs/README.md. Each page appears once, in the first place that names it."""

_LINK = re.compile(r"(\]\()([^)\s#]+)(#[^)\s]*)?(\))")


def main() -> int:
    """Build the site; exit code 1 if a link leads nowhere."""
    try:
        python = install()
        sections = navigation()
        copy([page for pages in sections.values() for page in pages])
        write_text(WORK / "mkdocs.yml", json.dumps(configuration(sections), indent=2))
        done = subprocess.run([python.parent / "zensical", "build", "--clean", "--strict"], cwd=WORK, check=False)
    except ProvisionError as error:
        print(f"\n{error}", file=sys.stderr)
        return 1
    if done.returncode:
        return 1
    shutil.rmtree(SITE, ignore_errors=True)
    shutil.copytree(WORK / "site", SITE)
    print(f"Open {SITE.relative_to(ROOT)}/index.html, or serve the folder with any web server.")
    return 0


def install() -> Path:
    """Python of the environment with the generator, installed if the lock file has changed."""
    folder, python = WORK / "venv", WORK / "venv" / "bin" / "python"
    made_for = folder / ".made-for"
    if not made_for.is_file() or made_for.read_text() != digest(LOCK):
        step = Step(f"Python packages of {LOCK.name}")
        venv.create(folder, clear=True, with_pip=True)
        options = ["--quiet", "--disable-pip-version-check", "--no-input", "--no-compile"]
        step.run([python, "-m", "pip", "install", *options, "--require-hashes", "--no-deps", "-r", LOCK])
        write_text(made_for, digest(LOCK))
        step.done()
    return python


def navigation() -> dict[str, list[Path]]:
    """The pages of each section."""
    seen: set[Path] = set()
    sections = {}
    for title, patterns in NAVIGATION.items():
        pages = []
        for pattern in patterns:
            pages += [page for page in sorted(ROOT.glob(pattern)) if page not in seen]
            seen.update(pages)
        sections[title] = pages
    return {title: pages for title, pages in sections.items() if pages}


def copy(pages: list[Path]) -> None:
    """Copy the pages, and the files that they link to, into the folder that the generator reads."""
    source = WORK / "pages"
    shutil.rmtree(source, ignore_errors=True)
    for page in pages:
        text = page.read_text(encoding="utf-8")
        for file in linked_files(page, text):
            target = source / file.relative_to(ROOT)
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(file, target)
        target = source / page.relative_to(ROOT)
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_text(_LINK.sub(lambda link, page=page: with_index(page, link), text), encoding="utf-8")


def linked_files(page: Path, text: str) -> Iterator[Path]:
    """The files of the repository that a page links to, besides other pages."""
    for match in _LINK.finditer(text):
        file = (page.parent / match[2]).resolve()
        if file.is_file() and file.suffix != ".md" and file.is_relative_to(ROOT):
            yield file


def with_index(page: Path, link: re.Match[str]) -> str:
    """A link to a folder leads to its README on the site, as it does in a code browser."""
    folder = (page.parent / link[2]).resolve()
    if folder.is_dir() and (folder / "README.md").is_file():
        return f"{link[1]}{link[2].rstrip('/')}/README.md{link[3] or ''}{link[4]}"
    return link[0]


def configuration(sections: dict[str, list[Path]]) -> dict[str, object]:
    """The settings of the generator. JSON is YAML, too."""
    return {
        "site_name": "Lockflight",
        "docs_dir": "pages",
        "site_dir": "site",
        "use_directory_urls": False,
        "nav": [{title: [str(page.relative_to(ROOT)) for page in pages]} for title, pages in sections.items()],
        "theme": {
            "name": "material",
            "font": False,
            "features": [
                "content.code.copy",
                "navigation.indexes",
                "navigation.tabs",
                "navigation.top",
                "search.highlight",
            ],
            "palette": [
                {"media": "(prefers-color-scheme: light)", "scheme": "default"},
                {"media": "(prefers-color-scheme: dark)", "scheme": "slate"},
            ],
        },
        "markdown_extensions": [
            "tables",
            "md_in_html",
            {"toc": {"permalink": True}},
            {"pymdownx.highlight": {"pygments_lang_class": True}},
            "pymdownx.superfences",
        ],
        "validation": {"invalid_links": True, "invalid_link_anchors": True},
    }


if __name__ == "__main__":
    sys.exit(main())
