"""Release: an immutable, versioned set of Helm charts by digest, with configuration and evidence."""

from collections.abc import Iterable
from datetime import datetime
from enum import StrEnum
from typing import TYPE_CHECKING, Annotated, Final, Literal

from pydantic import ConfigDict, Field

from lockflight.api.artifacts import MAX_ARTIFACTS, ArtifactFacts
from lockflight.api.changerequest import Strategy
from lockflight.api.common import (
    API_VERSION,
    CHART_VERSION,
    GROUP,
    LABEL,
    MOST_IMAGES,
    SET,
    UNLISTED,
    Cel,
    Conditions,
    Digest,
    Duration,
    Image,
    Label,
    Meta,
    Name,
    NoTests,
    ObjectName,
    Ref,
    Schema,
    Semver,
    SkippedSignOffs,
    StatedReason,
    Text,
    Time,
    Timeout,
    Uid,
    Unchecked,
    Unlisted,
    Values,
    fixed,
    keyed,
    rules,
)
from lockflight.api.coverage import ContributedFixes, Contributions
from lockflight.api.environment_rules import DataSet
from lockflight.api.evidence import MOST_WORDS, Evidence, EvidenceWord
from lockflight.api.failures import MAX_EARLIER_FAILURES, EvidenceFailure
from lockflight.api.health import Interruptions
from lockflight.api.neighbors import Neighbors
from lockflight.api.next_steps import NEXT_STEPS, Meaning, NextSteps
from lockflight.api.rejections import SignOffRejections
from lockflight.api.removals import MAX_DELETE_DATA, DataObjectName
from lockflight.api.replacing import MAX_REPLACED, NEVER_REPLACED, KindAndName
from lockflight.api.restored import Restorable
from lockflight.api.reviews import SourceReading, SourceRequest
from lockflight.api.routes import MAX_LATE_FIXES, Replacement, RouteStatus, Warnings
from lockflight.api.scans import MAX_SCAN_REPORTS, MAX_SCANS, Scan, ScanReport
from lockflight.formats import spellings, statuses

if TYPE_CHECKING:
    from lockflight.api.promotion import Promotion

HELM_NAME = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
DEFAULT_COMPONENT = "app"
"""The component's name in a Release with the short form ``chart``."""
"""How many images of a release are resolved to digests."""
WITHHELD: Final = "lockflight-withheld-secret"
"""Stands for a secret among the values of an adopted release. Helm's record keeps the real one."""


RESTORED_FROM_ANNOTATION: Final = f"{GROUP}/restored-from"
"""The digest of the file in the archive from which the release was created again. It proves nothing."""


class ReleaseType(StrEnum):
    """Type of release."""

    SCHEDULED = "Scheduled"
    HOTFIX = "Hotfix"
    CONFIG = "Config"


MAX_WORK_ITEMS: Final = 1000
MAX_RELEASE_AUTHORS: Final = 1000
MAX_RUN_URL: Final = 1024
REVISION_EXTRA: Final = f"{GROUP}/revision"
STARTED_BY_EXTRA: Final = f"{GROUP}/started-by"
"""Keys in ``extra`` of a user, to which the API server can map the claims of a CI job's token."""


class Source(Schema):
    """Where the release was built from."""

    repository: Annotated[str, Field(max_length=512)] | None = Field(None, description="URL of the source repository.")
    revision: Annotated[str, Field(max_length=64)] | None = Field(None, description="Commit ID.")
    branch: Annotated[str, Field(max_length=256)] | None = Field(
        None, description="Branch that contains the commit. Environments can require certain branches."
    )
    tag: Annotated[str, Field(max_length=128)] | None = Field(
        None, description="Git tag. It must match the version where environments require tagged builds."
    )
    authors: Annotated[tuple[Annotated[str, Field(max_length=256)], ...], Field(max_length=MAX_RELEASE_AUTHORS)] = (
        Field((), description="Authors of the code.")
    )
    committed_at: Time | None = Field(
        None, description="Time of the commit. Lead times start then, or else when the Release was created."
    )
    run_url: Annotated[str, Field(max_length=MAX_RUN_URL)] | None = Field(
        None, description="URL of the CI run that created the release."
    )
    started_by: Annotated[str, Field(max_length=256)] | None = Field(
        None,
        description="Who started that run; barred like an author. The API server compares it with CI's token.",
    )


class Chart(Schema):
    """A Helm chart in an OCI registry or a chart repository."""

    model_config = rules(
        Cel(
            "has(self.oci) != has(self.repository)",
            "a chart needs exactly one source: set oci or repository",
        ),
        Cel(
            "has(self.repository) == has(self.name)",
            "repository and name must be set together, and name is not allowed with oci",
        ),
    )

    oci: Annotated[str, Field(pattern=r"^oci://[^/@\s]+(/[^/:@\s]+)+$", max_length=512)] | None = Field(
        None,
        description="OCI repository of the chart without the version, such as oci://registry.example/charts/payments.",
    )
    repository: Annotated[str, Field(pattern=r"^https?://[^@\s]+$", max_length=512)] | None = Field(
        None, description="URL of a chart repository, without user or password."
    )
    name: Annotated[str, Field(pattern=r"^[a-zA-Z0-9._-]+$", max_length=128)] | None = Field(
        None, description="Name of the chart in the repository."
    )
    version: Annotated[str, Field(pattern=CHART_VERSION, max_length=256)] = Field(
        description="Version of the chart, in any form that Helm accepts, such as 1.4.0, v1.4.0, 1.4, or 2026.03.05."
    )
    digest: Digest | None = Field(
        None,
        description="Digest of the OCI manifest, or of the archive in a chart repository. Without it, the digest is "
        "resolved once, and stored in status.",
    )


class External(Schema):
    """A step outside Lockflight, done by Argo CD, a pipeline or people once it is authorized."""

    role: Label = Field(
        description="Who reports the result, which needs the permission attest on evidencetypes/<role>."
    )
    description: Text = Field(description="What is done, for the approvers.")
    timeout: Timeout = Field(description="Maximum duration after authorization, such as 1h.")


class Manifests(Schema):
    """The chart was generated from Kustomize overlays or plain manifests. It gets no values."""

    environments: Annotated[tuple[Label, ...], Field(min_length=1, max_length=32, json_schema_extra=SET)] | None = (
        Field(
            None,
            description="Environments that have an overlay. The release cannot enter any other. Default: all "
            "environments get the same manifests.",
        )
    )


_HelmName = Annotated[str, Field(pattern=HELM_NAME, max_length=53)]


class Component(Schema):
    """One Helm chart of the release, or an external step at this position."""

    model_config = rules(
        Cel(
            "has(self.chart) != has(self.external)",
            "a component is a chart or an external step: set exactly one of chart and external",
        ),
        Cel(
            "!has(self.external) || !has(self.values)",
            "values are only allowed with chart: remove them from the external step",
            "values",
        ),
        Cel(
            "!has(self.external) || !(has(self.releaseName) || has(self.releaseNames))",
            "releaseName is only allowed with chart: remove it from the external step",
            "releaseName",
        ),
        Cel(
            "!has(self.manifests) || (has(self.chart) && !has(self.values))",
            "manifests describes a generated chart, which takes no values: set chart, and remove values",
            "manifests",
        ),
    )

    name: Label = Field(description="Name of the component. The Helm release is named <application>-<name>.")
    release_name: _HelmName | None = Field(
        None,
        description="Name of the Helm release, if different. An existing Helm release with this name is adopted.",
    )
    release_names: Annotated[dict[str, _HelmName], Field(max_length=32)] | None = Field(
        None, description="By environment, a name that counts there instead of releaseName, such as orders-uat."
    )
    chart: Chart | None = None
    manifests: Manifests | None = None
    external: External | None = None
    values: Values | None = Field(None, description="Helm values. They override the values of the chart.")
    reversible: bool = Field(
        True, description="false: the component cannot be rolled back, such as a schema migration."
    )
    data: Annotated[tuple[DataSet, ...], Field(max_length=16, json_schema_extra=keyed("name"))] = Field(
        (), description="Data that the component contains. Part of the release digest."
    )


class ChartComponent(Component):
    """A component that is deployed with Helm."""

    chart: Chart

    def helm_release(self, application: str) -> str:
        """The name of its Helm release."""
        return self.release_name or f"{application}-{self.name}"


class ComponentValues(Schema):
    """Values for one component in one environment."""

    values: Values = Field(description="Helm values. They override the values of the component.")


class EnvironmentValues(Schema):
    """Configuration for one environment. Part of the release digest."""

    values: Values | None = Field(None, description="Helm values for all components.")
    components: Annotated[dict[str, ComponentValues], Field(max_length=16)] | None = None


_NUMBER = "(0|[1-9][0-9]*)"
_PART = "([0-9]*[A-Za-z-][0-9A-Za-z-]*|0|[1-9][0-9]*)"
_BOUND = rf"(>=|<=|>|<|=)?{_NUMBER}(\.{_NUMBER}(\.{_NUMBER}(-{_PART}(\.{_PART})*)?)?)?"


class Requirement(Schema):
    """Another application that must run in the same environment, in a compatible version."""

    application: Label = Field(description="Name of the other application.")
    version: Annotated[str, Field(pattern=f"^{_BOUND}( {_BOUND})*$", max_length=128)] = Field(
        description="Version range; all bounds must match, such as >=1.2 <2. =1.2 matches any 1.2.x. Pre-releases "
        "are lower than their version."
    )


class ScopeItem(Schema):
    """A work item in this release, for release notes and approvers."""

    id: Annotated[str, Field(pattern=r"^[A-Za-z0-9][A-Za-z0-9._/#-]*$", max_length=64)] = Field(
        description="ID in the issue tracker, such as PAY-381."
    )
    title: Annotated[str, Field(pattern=r"\S", max_length=256)] = Field(description="One-line summary.")


class ReleaseRollback(Schema):
    """The rollback plan for changes that the operator drafts for this release."""

    model_config = rules(
        Cel(
            "self.strategy in ['HelmRollback', 'Uninstall'] || size(self.steps) > 0",
            "RollForward, Restore and Manual are carried out by people: describe what to do in steps",
            "steps",
        )
    )

    strategy: Strategy
    steps: Annotated[
        tuple[Annotated[str, Field(min_length=1, max_length=1024)], ...],
        Field(max_length=32, json_schema_extra={"default": []}, description="Instructions for people, in order."),
    ] = ()


_IMMUTABLE = (
    "application",
    "version",
    "type",
    "basedOn",
    "currentImages",
    "includes",
    "source",
    "chart",
    "values",
    "components",
    "reversible",
    "environments",
    "evidence",
    "scope",
    "train",
    "rollbackPlan",
    "requires",
    "replace",
    "takeOver",
    "deleteData",
    "adopts",
)


class ReleaseSpec(Schema):
    """The content of the release. Immutable, except hold."""

    _former_spellings = spellings.reader("Release.spec")

    model_config = rules(
        Cel(
            "has(self.chart) != has(self.components)",
            "a release needs exactly one of chart (for a single component) and components",
        ),
        Cel(
            "!has(self.values) || !has(self.components)",
            "values is only allowed with chart: move them to the components that they are for",
            "values",
        ),
        *(fixed(f, f"{f} of a release cannot be changed: create another version") for f in _IMMUTABLE),
        Cel(
            "(has(self.type) && self.type in ['Config', 'Hotfix']) == has(self.basedOn)",
            "basedOn is required with type Config or Hotfix, and not allowed with other types",
            "basedOn",
        ),
        Cel(
            "!has(self.currentImages) || !self.currentImages || !has(self.type) || self.type != 'Config'",
            "a Config release has the images of basedOn: remove currentImages, or create a Hotfix",
            "currentImages",
        ),
        Cel(
            "!has(self.includes) || size(self.includes) == 0 || !has(self.type) || self.type != 'Config'",
            "a Config release contains the same hotfixes as basedOn: remove includes",
            "includes",
        ),
        Cel(
            "(has(self.type) && self.type == 'Config') == self.version.matches('[+]cfg[.][1-9][0-9]*$')",
            "the version of a Config release, and of no other, must end with +cfg.N, such as 2.4.0+cfg.1",
            "version",
        ),
        Cel(
            "self.version.matches('[0-9A-Za-z]$')",
            "version is also used as a label: it must end with a letter or a digit",
            "version",
        ),
        Cel(
            "!has(self.requires) || !self.requires.exists(r, r.application == self.application)",
            "requires is for other applications: add parts of this application to components",
            "requires",
        ),
        Cel(
            f"!has(self.replace) || self.replace.all(o, !o.matches('^({'|'.join(NEVER_REPLACED)})/'))",
            "volumes, snapshots, namespaces and CRDs are never replaced, because their data would be lost: remove "
            "them from replace",
            "replace",
        ),
        Cel(
            "!has(self.adopts) || (!has(self.basedOn) && !has(self.source) && "
            "(!has(self.evidence) || size(self.evidence) == 0) && "
            "(!has(self.components) || self.components.all(c, has(c.chart))))",
            "an adopted release only describes what runs: remove type, basedOn, source, evidence and external steps",
            "adopts",
        ),
        Cel(
            "!has(self.components) || self.components.exists(c, has(c.chart))",
            "a release needs at least one chart: for external steps only, create a change with an activity",
            "components",
        ),
        Cel(
            "!has(self.components) || self.components.all(c, size(self.application) + size(c.name) < 53)",
            "the Helm release name <application>-<component> is limited to 53 characters: shorten one of the names",
            "components",
        ),
        Cel(
            "!has(self.components) || self.components.all(c, !has(c.releaseName) || self.components.exists_one(x, "
            "(has(x.releaseName) ? x.releaseName : self.application + '-' + x.name) == c.releaseName))",
            "each releaseName can be used by only one component",
            "components",
        ),
        Cel(
            "!has(self.components) || self.components.all(c, !has(c.releaseNames) || c.releaseNames.all(e, "
            "self.components.exists_one(x, (has(x.releaseNames) && e in x.releaseNames ? x.releaseNames[e] : "
            "has(x.releaseName) ? x.releaseName : self.application + '-' + x.name) == c.releaseNames[e])))",
            "releaseNames gives two components the same Helm release in one environment",
            "components",
        ),
        Cel(
            f"!has(self.environments) || self.environments.all(e, size(e) <= 40 && e.matches('{LABEL}'))",
            "the keys of environments must be environment names: a-z, 0-9 and -, at most 40 characters",
            "environments",
        ),
        Cel(
            "!has(self.environments) || self.environments.all(e, !has(self.environments[e].components) || "
            "self.environments[e].components.all(c, has(self.components) ? self.components.exists(x, x.name == c) : "
            f"c == '{DEFAULT_COMPONENT}'))",
            "environments.<name>.components refers to a component that is not in this release: use a name from "
            f"components, or {DEFAULT_COMPONENT} with the short form chart",
            "environments",
        ),
    )

    application: Label = Field(description="Name of the application.")
    version: Semver = Field(description="Version of the application according to Semantic Versioning.")
    type: ReleaseType | None = Field(
        None,
        description="Scheduled: a regular release. Hotfix: fixes basedOn, which is running in production. Config: "
        "the charts and images of basedOn with new values. Default Scheduled.",
    )
    based_on: Ref | None = Field(
        None,
        description="For Config: the release with the same version, without +cfg.N. For Hotfix: the release to fix.",
    )
    current_images: bool | None = Field(
        None,
        description="true: a Hotfix gets the images that its tags name today, instead of the digests that they have in "
        "basedOn. Not part of the release digest.",
    )
    includes: Annotated[tuple[Name, ...], Field(max_length=32, json_schema_extra=SET)] = Field(
        (), description="Names of the hotfix Releases that this release includes."
    )
    source: Source | None = None
    chart: Chart | None = None
    values: Values | None = Field(None, description="Helm values for chart. They override the values of the chart.")
    components: (
        Annotated[
            tuple[Component, ...],
            Field(
                min_length=1,
                max_length=16,
                json_schema_extra=keyed("name"),
            ),
        ]
        | None
    ) = None
    reversible: bool | None = Field(
        None, description="false: chart, or every component, cannot be rolled back. Not part of the release digest."
    )
    environments: Annotated[dict[str, EnvironmentValues], Field(max_length=32)] | None = None
    evidence: Annotated[tuple[Evidence, ...], Field(max_length=64)] = ()
    scope: Annotated[tuple[ScopeItem, ...], Field(max_length=MAX_WORK_ITEMS, json_schema_extra=keyed("id"))] = Field(
        (), description="Work items in this release. For information; not verified, and not part of the digest."
    )
    train: Annotated[str, Field(pattern=r"^[A-Za-z0-9._-]+$", max_length=48)] | None = Field(
        None, description="Name of a later release train than the one whose cut-off the release met."
    )
    rollback_plan: ReleaseRollback | None = Field(
        None, description="Rollback plan for changes that the operator drafts."
    )
    requires: Annotated[tuple[Requirement, ...], Field(max_length=16, json_schema_extra=keyed("application"))] = Field(
        (),
        description="Other applications that must be running and verified in an environment before this release can "
        "enter.",
    )
    replace: Annotated[tuple[KindAndName, ...], Field(max_length=MAX_REPLACED, json_schema_extra=SET)] | None = Field(
        None,
        description="Objects, such as StatefulSet/payments-db, that may be deleted and created again where this "
        "release changes an immutable field of them, and to roll it back. Part of the release digest.",
    )
    take_over: bool | None = Field(
        None,
        description="true: the first deployment of each component takes over objects in the target namespace that "
        "kubectl, Argo CD, or Flux has applied, or that another application has let go. Part of the release digest.",
    )
    hold: StatedReason | None = Field(None, description="Prevents promotion to further environments.")
    delete_data: (
        Annotated[tuple[DataObjectName, ...], Field(max_length=MAX_DELETE_DATA, json_schema_extra=SET)] | None
    ) = Field(
        None,
        description="Objects, such as PersistentVolumeClaim/uploads, whose data a deployment of this release may "
        "delete. Rollbacks and removals keep it. Part of the release digest.",
    )
    adopts: Label | None = Field(
        None,
        description="Environment in which this release already runs. Promoting it there deploys nothing, and makes it "
        "the starting point. It enters no other environment. Part of the release digest.",
    )

    def parts(self, environment: str = "") -> tuple[ChartComponent, ...]:
        """The components deployed with Helm, in order, with their names in ``environment``. Expands the short form."""
        if self.components is not None:
            return tuple(
                ChartComponent(
                    name=c.name,
                    release_name=(c.release_names or {}).get(environment, c.release_name),
                    chart=c.chart,
                    manifests=c.manifests,
                    values=c.values,
                    reversible=c.reversible and self.reversible is not False,
                )
                for c in self.components
                if c.chart is not None
            )
        if self.chart is None:
            return ()
        reversible = self.reversible is not False
        return (ChartComponent(name=DEFAULT_COMPONENT, chart=self.chart, values=self.values, reversible=reversible),)

    def values_field(self, component: str) -> str:
        """The field that has a component's values for all environments."""
        return "spec.values" if self.chart else f"spec.components[{component}].values"

    def helm_releases(self, environment: str | None = None) -> frozenset[str]:
        """The names of its Helm releases in an environment; by default, in any."""
        return frozenset(part.helm_release(self.application) for part in self._parts_in(environment))

    def adopted_helm_releases(self, environment: str | None = None) -> frozenset[str]:
        """The names of its Helm releases that are set explicitly, as for adopted ones."""
        return frozenset(part.release_name for part in self._parts_in(environment) if part.release_name is not None)

    def _parts_in(self, environment: str | None) -> tuple[ChartComponent, ...]:
        if environment is not None:
            return self.parts(environment)
        named = {name for component in self.components or () for name in component.release_names or ()}
        return tuple(part for name in ("", *named) for part in self.parts(name))

    def steps(self) -> tuple[tuple[int, Component], ...]:
        """The external steps, each with the number of charts deployed before it."""
        steps: list[tuple[int, Component]] = []
        charts = 0
        for component in self.components or ():
            if component.external is None:
                charts += 1
            else:
                steps.append(
                    (charts, component.with_fields(reversible=False) if self.reversible is False else component)
                )
        return tuple(steps)

    def data(self) -> tuple[tuple[str, DataSet], ...]:
        """The data in the release, with the component of each data set."""
        return tuple((c.name, each) for c in self.components or () for each in c.data)

    def irreversible(self) -> tuple[str, ...]:
        """The names of the components that cannot be rolled back."""
        if self.reversible is False:
            return tuple(c.name for c in self.components or self.parts())
        return tuple(c.name for c in self.components or () if not c.reversible)


class ResolvedComponent(Schema):
    """The digest of a component's chart. It never changes once written."""

    name: ObjectName = Field(description="Name of the component.")
    chart_digest: Digest = Field(description="Digest of the chart as reported by the registry.")
    archive_digest: Digest | None = Field(
        None, description="Digest of the chart archive. Different content for the same chart is refused later."
    )


class ResolvedImage(Schema):
    """An image and what is deployed for it in every environment. It never changes once written."""

    name: Image = Field(description="The image as the chart names it.")
    reference: Image = Field(description="The image as it is deployed: by digest, and from the mirror if there is one.")


class DeploymentRecord(Schema):
    """Proof that this release passed an environment. Remains when Promotions are pruned."""

    name: ObjectName = Field(description="Name of the environment.")
    environment_uid: Uid = Field("", alias="environmentUID", description="UID of the Environment.")
    digest: Digest = Field(description="Digest of the release at that time.")
    deployed_at: Time = Field(description="When Helm had deployed it.")
    verified_at: Time | None = Field(None, description="When all verifications had passed, or when it was adopted.")
    no_tests: NoTests | None = None
    unchecked: Unchecked | None = None
    bought: bool | None = Field(None, description="true: it was deployed under the rules for bought software.")
    needs_check: bool | None = Field(
        None, description="true: it has not passed this environment of tier SystemTest, because no check ran."
    )
    signed_off_at: Time | None = Field(
        None, description="When the release had passed the environment: verified and signed off."
    )
    skipped_sign_offs: SkippedSignOffs | None = None
    rejected_in: Uid | None = Field(
        None, description="UID of the Promotion whose sign-off was rejected, until a later one is signed off."
    )
    withdrawn: Annotated[str, Field(max_length=1024)] | None = Field(
        None, description="Who withdrew the sign-off. While this is set, the release has not passed the environment."
    )
    unhealthy: Annotated[str, Field(max_length=1024)] | None = Field(
        None,
        description="Why it failed its watch period. Until a later one is healthy, it has not passed the environment.",
    )
    running_since: Time | None = Field(
        None, description="Since when the release has been running and verified without interruption."
    )
    longest_soak: Duration = Field(
        "0s", description="Longest time that it was running and verified without interruption."
    )
    interruptions: Interruptions | None = Field(
        None, description="Times since its deployment that do not count as soak, because of the health of its pods."
    )
    crashing_since: Time | None = Field(
        None, description="Since when it keeps crashing in a cluster, or kept crashing there until it was replaced."
    )
    replaced_at: Time | None = Field(
        None, description="While it does not run: when a promotion last began to replace or remove it."
    )
    rolled_back_at: Time | None = Field(
        None,
        description="When the operator saw that it was rolled back. It stops no lower version that is built later.",
    )
    promotion_uid: Uid = Field("", alias="promotionUID", description="UID of the Promotion that deployed it.")
    images: Annotated[tuple[Image, ...], Field(max_length=256)] = Field((), description="Images that were running.")
    other_images: Annotated[tuple[Image, ...], Field(max_length=256)] | None = Field(
        None, description="Images in further fields of its custom resources, as they were written."
    )
    commits: Annotated[tuple[Annotated[str, Field(max_length=64)], ...], Field(max_length=MOST_IMAGES)] | None = Field(
        None, description="The commits that gate Provenance has accepted for its charts and images there."
    )
    beside: Neighbors = Field(
        (), description="Other applications that were running and verified at the same time: the latest 64."
    )
    displaced: ObjectName | None = Field(None, description="The Release with a higher version that made way for it.")
    warnings: Warnings | None = Field(None, description="Why this test says less about production than usual.")

    @property
    def signed(self) -> bool:
        """Whether it is signed off, lacks no check, and no withdrawal or failed watch period has taken that back."""
        return (
            self.signed_off_at is not None
            and not self.needs_check
            and self.withdrawn is None
            and self.unhealthy is None
        )

    @property
    def promoted_at(self) -> datetime:
        """About when its promotion ran. A rollback to the release moves ``deployed_at``, but not the sign-off."""
        return min(self.deployed_at, self.signed_off_at or self.deployed_at)


class EarlierDeploymentRecord(Schema):
    """Proof from the audit trail that a deleted release was verified in an environment."""

    name: ObjectName = Field(description="Name of the environment.")
    environment_uid: Uid = Field(alias="environmentUID", description="UID of the Environment.")
    digest: Digest = Field(description="Digest of that release.")
    deployed_at: Time = Field(description="When its deployment began.")
    verified_at: Time | None = Field(None, description="When all verifications had passed.")
    promotion_uid: Uid = Field(alias="promotionUID", description="UID of the Promotion that deployed it.")
    images: Annotated[tuple[Image, ...], Field(max_length=256)] = Field((), description="Images that were running.")

    def as_deployment_record(self) -> DeploymentRecord:
        """Convert it to a deployment record that nobody has signed off."""
        return DeploymentRecord(**dict(self))


_CalendarKey = Annotated[str, Field(max_length=63 + 1 + 253)]
"""namespace/name."""
_Day = Annotated[str, Field(pattern=r"^[0-9]{4}-[0-9]{2}-[0-9]{2}$", max_length=10)]


class Boarded(Schema):
    """The release train assigned by a calendar. Its times follow the approved calendar until the release is live."""

    calendar: _CalendarKey = Field(description="The ReleaseCalendar, as namespace/name.")
    name: ObjectName = Field(description="Name of the train.")
    first_day: _Day | None = Field(None, description="First day of the train's first sprint.")
    last_day: _Day | None = Field(None, description="Last day of its last sprint, from which its times count.")
    cut_off: Time = Field(description="Cut-off of the train.")
    candidate: Time = Field(description="When the train enters tier UAT.")
    production: Time = Field(description="When the train enters tier Production.")
    production_until: Time = Field(
        description="When the train's time in production ends. After that, the release moves to the next train."
    )
    missed: Annotated[tuple[ObjectName, ...], Field(max_length=16)] = Field(
        (), description="Trains that the release missed."
    )
    moved: bool | None = Field(None, description="true: these are the times of movedTrains in the calendar.")
    missed_at: Time | None = Field(None, description="When the last train left without the release.")
    replaces: ObjectName | None = Field(None, description="The candidate whose place it took after the cut-off.")


class BackMerge(Schema):
    """A hotfix in production that must be merged into regular development. dueBy never changes once written."""

    since: Time = Field(description="When the hotfix was deployed to production.")
    due_by: Time | None = Field(
        None,
        description="Deadline according to backMergeWithin of the environment's calendar. Absent without a calendar.",
    )
    calendar: _CalendarKey | None = Field(None, description="The ReleaseCalendar, as namespace/name.")
    merged_by: ObjectName | None = Field(None, description="The first Scheduled release that includes the hotfix.")
    backed_out: bool | None = Field(None, description="true: it was rolled back, so it need not be merged.")


class Obstacle(Schema):
    """A property of the release that environments will refuse."""

    environments: Annotated[tuple[ObjectName, ...], Field(max_length=32)] = Field(
        description="Environments that will refuse the release."
    )
    gate: Annotated[str, Field(max_length=32)] = Field(description="Gate that will block the release.")
    message: Annotated[str, Field(max_length=1024)] = Field(description="The problem, as the gate will report it.")
    waits: bool | None = Field(None, description="True if a promotion will wait at the gate instead of being rejected.")


class Refusal(Schema):
    """An automatic promotion that was due and was not created, because it could only have been rejected."""

    environment: ObjectName = Field(description="Environment that refused the release.")
    gate: Annotated[str, Field(max_length=32)] = Field(description="Gate that refused it.")
    reason: Annotated[str, Field(max_length=64)] = Field(description="The gate's reason, such as NotTagged.")
    meaning: Meaning | None = None
    message: Annotated[str, Field(max_length=1024)] = Field(description="The problem, as the gate reported it.")
    at: Time = Field(description="When the promotion was due.")


MAX_REFUSALS = 32


class Followed(Schema):
    """An environment in which an open change of the release has had its promotion."""

    environment: ObjectName = Field(description="Name of the environment.")
    change_uid: Uid = Field(alias="changeUID", description="UID of the ChangeRequest.")


MAX_FOLLOWED = 64


class BulkChangeUse(Schema):
    """A bulk change that includes the release. The people of a stack usually may not read it."""

    name: ObjectName = Field(description="Name of the ChangeRequest in the operator's namespace.")
    environments: Annotated[tuple[ObjectName, ...], Field(max_length=8)] = Field(description="Its environments.")
    used_in: Annotated[tuple[ObjectName, ...], Field(max_length=8)] = Field(
        (), description="Those in which a promotion of the release has succeeded under it."
    )


MAX_BULK_CHANGES = 16
MAX_EARLIER_PASSAGES = 32


class ReleaseStatus(Schema):
    """Current state. People and pipelines write evidence, the connector source, and the operator everything else."""

    model_config = ConfigDict(json_schema_extra={"default": {"evidence": []}})

    observed_generation: int = Field(0, description="Generation of the spec that this status describes.")
    conditions: Conditions = ()
    next_steps: NextSteps | None = Field(None, description=NEXT_STEPS)
    digest: Digest | None = Field(
        None, description="Digest of the release's components (name, chart, values) and environments."
    )
    components: Annotated[tuple[ResolvedComponent, ...], Field(max_length=16)] = ()
    images: Annotated[tuple[ResolvedImage, ...], Field(max_length=MOST_IMAGES, json_schema_extra=keyed("name"))] = (
        Field((), description="Images that charts name by tag, resolved to digests once for all environments.")
    )
    artifacts: Annotated[tuple[ArtifactFacts, ...], Field(max_length=MAX_ARTIFACTS)] | None = Field(
        None, description="Where environments ask for it: what registries have for the charts and images of its plans."
    )
    evidence: Annotated[tuple[EvidenceWord, ...], Field(max_length=MOST_WORDS, json_schema_extra={"default": []})] = ()
    scan_reports: Annotated[tuple[ScanReport, ...], Field(max_length=MAX_SCAN_REPORTS)] | None = Field(
        None, description="lockflight attest --scan adds scans here, and the operator moves them to scans."
    )
    scans: Annotated[tuple[Scan, ...], Field(max_length=MAX_SCANS)] | None = Field(
        None, description="The latest vulnerability scans. They count for every release of the application."
    )
    earlier_failures: Annotated[tuple[EvidenceFailure, ...], Field(max_length=MAX_EARLIER_FAILURES)] | None = Field(
        None,
        description="Failed evidence that was on record for this digest when the release was created or restored. "
        "Of more than 96, the last that stands for each type and reporter comes first.",
    )
    earlier_hold: StatedReason | None = Field(
        None,
        description="The hold of an earlier release of this version. It applies until spec.hold is first edited: "
        "lockflight unhold ends it.",
    )
    earlier_passages: Annotated[tuple[EarlierDeploymentRecord, ...], Field(max_length=MAX_EARLIER_PASSAGES)] | None = (
        Field(
            None,
            description="Where a deleted release of this version and digest was verified. Only rollbacks rely on it.",
        )
    )
    own_starting_commit_only: bool | None = Field(
        None,
        description="true: its plans do not depend on the starting commits of other applications. Absent if an older "
        "operator wrote digest, so that its approvals stay.",
    )
    legacy_evidence: int | None = Field(
        None,
        description="How many of the first entries of evidence replace a failure even without a reason, because the "
        "release was deployed by a version of Lockflight that asked for none.",
    )
    environments: Annotated[
        tuple[DeploymentRecord, ...],
        Field(
            max_length=32,
            json_schema_extra=keyed("name"),
        ),
    ] = ()
    rejections: SignOffRejections | None = Field(
        None, description="The rejected sign-offs of this build, and who has ended them. They outlast all objects."
    )
    passed: Annotated[str, Field(max_length=2048)] | None = Field(
        None, description="Environments that the release has passed."
    )
    passed_summary: Annotated[str, Field(max_length=2048)] | None = Field(
        None,
        description="Environments that the release has passed, and whether it was rolled back or removed there, as "
        "shown by kubectl get.",
    )
    trains: Annotated[tuple[Boarded, ...], Field(max_length=8, json_schema_extra=keyed("calendar"))] = Field(
        (), description="Release trains assigned by the calendars of the stack's environments."
    )
    train: Annotated[str, Field(max_length=512)] | None = Field(
        None, description="Release trains, as shown by kubectl get."
    )
    route: RouteStatus | None = Field(
        None, description="The route that a change asks for, or on which it reached production. Absent: the usual one."
    )
    late_for: Annotated[tuple[Replacement, ...], Field(max_length=MAX_LATE_FIXES)] | None = Field(
        None,
        description="The place that it last asked for as a late fix, then those that the release in that place had "
        "asked for. They stay when the changes end.",
    )
    back_merge: BackMerge | None = Field(None, description="For a Hotfix: set once it has been deployed to production.")
    obstacles: Annotated[tuple[Obstacle, ...], Field(max_length=32)] = Field(
        (), description="What later environments will refuse, as far as currently known."
    )
    refusals: Annotated[tuple[Refusal, ...], Field(max_length=MAX_REFUSALS)] | None = Field(
        None, description="Environments that refused the release. It enters them only if somebody promotes it."
    )
    followed: Annotated[tuple[Followed, ...], Field(max_length=MAX_FOLLOWED)] | None = Field(
        None, description="With routes.automatic: where the operator creates no further promotion for a change."
    )
    contributions: Contributions = Field(
        (),
        description="Who made other releases of the application, so that deleting one does not let them approve it. "
        "Kept by the releases that are running, because those cannot be deleted.",
    )
    contributed_fixes: ContributedFixes | None = Field(
        None,
        description="The fixes among those releases, so that no change lists a deleted one that it lacks.",
    )
    in_use: bool = Field(
        False, description="True while the release is running in an environment or has an unfinished promotion."
    )
    needed_because: Annotated[str, Field(max_length=256)] | None = Field(
        None, description="Why the release cannot be deleted although it is not in use."
    )
    pruned: bool | None = Field(None, description="true: some of its promotions or changes are only in the archive.")
    unlisted: Unlisted | None = Field(None, description=UNLISTED)
    bulk_changes: Annotated[tuple[BulkChangeUse, ...], Field(max_length=MAX_BULK_CHANGES)] | None = Field(
        None, description="The bulk changes that include the release, and have not ended."
    )
    source_request: SourceRequest | None = None
    source: SourceReading | None = None

    @property
    def is_unseen(self) -> bool:
        """Whether the operator has yet to finish its first attempt to resolve the charts."""
        return self.digest is None and not self.conditions

    def refusal_by(self, environment: str) -> Refusal | None:
        """Why the release got no automatic promotion to the environment, if that refused it."""
        return next((each for each in self.refusals or () if each.environment == environment), None)

    def excused_evidence(self, promotions: Iterable[Promotion] = ()) -> int:
        """How many of the first entries of ``evidence`` replace a failure even without a reason.

        The operator records this number when it first sees a release, so that it never covers a later entry.
        """
        return self.legacy_evidence if self.legacy_evidence is not None else statuses.legacy_evidence(self, promotions)


class Release(Restorable):
    """An immutable, versioned set of Helm charts by digest, with configuration and evidence."""

    api_version: Literal["lockflight.dev/v1alpha1"] = API_VERSION  # type: ignore[assignment]
    kind: Literal["Release"] = "Release"
    metadata: Meta
    spec: ReleaseSpec
    status: ReleaseStatus = ReleaseStatus.model_construct()

    @property
    def hold(self) -> StatedReason | None:
        """The hold in force: its own, or that of a deleted release with its name."""
        return self.spec.hold or (self.status.earlier_hold if self.metadata.generation == 1 else None)

    @property
    def awaits_adoption(self) -> bool:
        """Whether it describes what runs, and has not become the starting point yet."""
        if self.spec.adopts is None:
            return False
        return not self.status.earlier_passages and not any(each.verified_at for each in self.status.environments)
