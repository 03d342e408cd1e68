"""The options that say what a release contains. Every command that creates one has all of them."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, fields
from functools import wraps
from typing import Any

import click

from lockflight.builders.release_settings import FORM
from lockflight.cli.options import combined
from lockflight.cli.releases.evidence import ParsedEvidence, ignore_option, parse_evidence


@dataclass(frozen=True, slots=True, kw_only=True)
class Content:
    """The values of the options."""

    hotfix_of: str | None
    chart: str | None
    chart_version: str | None
    chart_repository: str | None
    digest: str | None
    push: str | None
    repository: str | None
    revision: str | None
    branch: str | None
    tag: str | None
    includes: Sequence[str]
    replaceable: Sequence[str]
    deletable: Sequence[str]
    release_names: Sequence[str]
    requires: Sequence[str]
    named: Sequence[str]
    manifests: Sequence[str]
    values: Sequence[str]
    env_values: Sequence[str]
    settings: Sequence[str]
    ignored_reports: Sequence[str]
    authors: Sequence[str]
    told_scope: Sequence[str]
    evidence: Sequence[ParsedEvidence]
    take_over: bool
    current_images: bool
    irreversible: bool
    drop_values: bool
    scope_since: str | None
    from_git: bool
    plain_http: bool
    helm: str
    json_settings: Sequence[str]
    paths: Sequence[str]

    @property
    def has_settings(self) -> bool:
        """Whether they set single values."""
        return bool(self.settings or self.json_settings)

    @property
    def has_charts(self) -> bool:
        """Whether they name the components. Otherwise, a fix keeps those of its base."""
        return bool(self.chart or self.named or self.manifests)

    @property
    def is_empty(self) -> bool:
        """Whether none was given."""
        return not any(getattr(self, each.name) for each in fields(self) if each.name != "helm")


def content_options(command: Callable[..., None]) -> Callable[..., None]:
    """Add the options, which the command gets as its argument ``content``."""

    @wraps(command)
    def with_content(**given: Any) -> None:
        content = Content(**{each.name: given.pop(each.name) for each in fields(Content)})
        command(content=content, **given)

    return _options(with_content)


_options = combined(
    click.option(
        "--hotfix-of",
        metavar="RELEASE",
        help="Create a Hotfix of this release, which runs in production or is its failed migration, with its charts "
        "and values unless you give others. Its change must say so.",
    ),
    click.option(
        "--current-images",
        is_flag=True,
        help="Give a Hotfix the images that its tags name today. [default: the digests that they have in its base]",
    ),
    click.option(
        "--irreversible",
        is_flag=True,
        help="It cannot be rolled back, such as with a schema migration. A fix of one that has failed inherits this.",
    ),
    click.option(
        "--drop-values",
        is_flag=True,
        help="Create it although it drops adopted values, or is a fix that drops any. An approver has to accept that.",
    ),
    click.option("--includes", metavar="HOTFIX", multiple=True, help="A hotfix that this release contains; repeat."),
    click.option(
        "--replace",
        "replaceable",
        multiple=True,
        metavar="KIND/NAME",
        help="An object that may be deleted and created again if an immutable field changes, such as StatefulSet/db.",
    ),
    click.option(
        "--delete-data",
        "deletable",
        multiple=True,
        metavar="KIND/NAME",
        help="An object whose data the deployment may delete, such as PersistentVolumeClaim/uploads; repeat.",
    ),
    click.option(
        "--take-over",
        is_flag=True,
        help="Let the first deployment take over objects that kubectl, Argo CD, or Flux has applied.",
    ),
    click.option(
        "--release-name",
        "release_names",
        metavar="[[ENV/]COMPONENT=]NAME",
        multiple=True,
        help="Name of a component's Helm release; repeat. [default: the one that runs, or APPLICATION-COMPONENT]",
    ),
    click.option(
        "--requires",
        metavar="APPLICATION=RANGE",
        multiple=True,
        help="Application that must run in the same environment, such as ledger='>=1.2 <2'; repeat.",
    ),
    click.option(
        "--chart",
        metavar="REF",
        help="Chart: oci://HOST/PATH/NAME[:VERSION][@DIGEST], the same with https:// for a classic repository, "
        "its name with --repo, or its ./FOLDER with --push.",
    ),
    click.option("--chart-version", help="Version of the chart. [default: that of the release]"),
    click.option(
        "--repo", "chart_repository", metavar="URL", help="Classic repository of the charts that are given by name."
    ),
    click.option("--digest", metavar="sha256:…", help="Digest of the chart."),
    click.option(
        "--component",
        "named",
        metavar="NAME=REF",
        multiple=True,
        help="Component and its chart, as for --chart, or NAME=manifests; repeat, in the order of deployment.",
    ),
    click.option(
        "--manifests",
        metavar="[ENV][/COMPONENT]=PATH | PATH",
        multiple=True,
        help="Kustomize overlay, or folder or file with manifests, for one environment or for all; repeat.",
    ),
    click.option("--push", metavar="oci://HOST/PATH", help="Registry to which manifests and folders go, as charts."),
    click.option("--plain-http", is_flag=True, help="Use HTTP instead of HTTPS for --push."),
    click.option(
        "--helm",
        envvar="LOCKFLIGHT_HELM_BINARY",
        default="helm",
        show_default=True,
        help="Path of the helm program, for --push.",
    ),
    click.option(
        "--values", metavar="[COMPONENT=]FILE", multiple=True, help="Values file; repeat; later files take precedence."
    ),
    click.option(
        "--env-values",
        metavar="ENV[/COMPONENT]=FILE",
        multiple=True,
        help="Values file for one environment; part of the release's digest.",
    ),
    click.option(
        "--set",
        "settings",
        metavar=FORM,
        multiple=True,
        help="One value on top of the release's others, such as image.tag=1.4.1; repeat.",
    ),
    click.option(
        "--set-json",
        "json_settings",
        metavar=FORM,
        multiple=True,
        help="Like --set, with a text, number, or list in JSON; repeat.",
    ),
    click.option(
        "--evidence",
        metavar="TYPE=Passed[:URL] | [TYPE=]PATH",
        multiple=True,
        callback=lambda context, _option, values: parse_evidence(values, context.params.get("ignored_reports", ())),
        help="A result, or reports of tests, load tests, or scans, as for attest: a file, a folder, or a quoted glob; "
        "repeat. The reports of one type are added up. Without TYPE, that is unit-tests or, for SARIF, "
        "static-analysis.",
    ),
    ignore_option,
    click.option(
        "--from-git", is_flag=True, help="Read repository, revision, branch, tag, authors, and scope from Git."
    ),
    click.option(
        "--path",
        "paths",
        metavar="DIR",
        multiple=True,
        help="With --from-git: take the scope only from commits that change this folder; repeat. All authors count.",
    ),
    click.option(
        "--scope-since",
        metavar="COMMIT",
        help="With --from-git: take the scope only from the commits after this commit or tag. All authors count.",
    ),
    click.option("--repository", help="URL of the source repository."),
    click.option("--revision", help="The commit."),
    click.option("--branch", help="Branch that contains the revision."),
    click.option("--tag", help="Its tag."),
    click.option(
        "--author", "authors", multiple=True, help="An author; repeat. With --from-git, in addition to those in Git."
    ),
    click.option(
        "--scope",
        "told_scope",
        metavar="ID=TITLE",
        multiple=True,
        help="Work item that the release contains; repeat. With --from-git also each commit trailer 'Scope: ID TITLE'.",
    ),
)
