"""Environment: where releases are deployed, and the requirements for entering and leaving it.

An environment can list several clusters. ``in_cluster`` returns a copy in which one of them is "selected", and many
methods answer for that one. A "row" is an entry of a list in the status, such as what runs of one application.
"""

from collections.abc import Iterator, Mapping
from enum import StrEnum
from typing import Annotated, Any, Final, Literal, NamedTuple, Self

from pydantic import ConfigDict, Field, PrivateAttr

from lockflight.api import reasons
from lockflight.api.add_ons import FurtherNamespace, Resource, RoleName
from lockflight.api.address import address_of, cluster_of
from lockflight.api.analysis import MetricChecks, MetricsVerification, Watch
from lockflight.api.artifacts import MAX_RULES, ArtifactRule
from lockflight.api.bought import Bought
from lockflight.api.canaries import CanaryRules
from lockflight.api.common import (
    API_VERSION,
    LABEL,
    MAX_TARGETS,
    SET,
    UNLISTED,
    Cel,
    Conditions,
    Digest,
    Duration,
    FreeForm,
    Image,
    Label,
    Meta,
    Name,
    NoTests,
    ObjectName,
    Ref,
    RoleCount,
    Schema,
    StatedReason,
    Tier,
    Time,
    Timeout,
    Uid,
    Unchecked,
    Unlisted,
    Values,
    keyed,
    rules,
    validations,
)
from lockflight.api.configuration import ConfigurationRows, ReturningValues, ReturningValuesRows
from lockflight.api.deployer import Deployer
from lockflight.api.environment_rules import (
    Access,
    DataRules,
    DriftRows,
    DriftRules,
    DriftStatus,
    EmergencyControl,
    HelmRules,
    Program,
    ProgramRef,
    SubjectAccess,
    Trust,
)
from lockflight.api.fixes import MAX_FIXED_APPLICATIONS, ApplicationFixes
from lockflight.api.governance import MAX_EARLIER_GOVERNANCE, Governance, RuleStatus
from lockflight.api.health import TargetHealth
from lockflight.api.identities import Identities
from lockflight.api.in_force import Versioned
from lockflight.api.known_names import KnownNames
from lockflight.api.migrations import FailedMigration
from lockflight.api.removals import RemovalOptions, Writers
from lockflight.api.reviews import RepositoryUrl, Reviews
from lockflight.api.routes import RouteRules
from lockflight.api.routine import MAX_SCALED, ScaledWorkload
from lockflight.api.running import PARTLY_REMOVED, RunningComponents
from lockflight.api.scans import ScanRule
from lockflight.api.services import MAX_REMEMBERED, Departure, Rename
from lockflight.formats import spellings


class Require(StrEnum):
    """How many upstream environments a release must have passed."""

    ALL = "All"
    ANY = "Any"


class ImagePolicy(StrEnum):
    """How precisely image references must identify an image, strictest first."""

    DIGEST = "Digest"
    VERSIONED = "Versioned"
    ANY = "Any"


class OnFailure(StrEnum):
    """What happens when a component or a verification fails."""

    ROLLBACK = "Rollback"
    HOLD = "Hold"


class Independence(StrEnum):
    """Who may not approve because of their involvement."""

    FUNCTION = "Function"
    PERSON = "Person"


class Target(Schema):
    """The target of the environment."""

    model_config = ConfigDict(
        json_schema_extra={
            "minProperties": 1,
            **validations(
                Cel(
                    "!has(self.clusterResources) || !('namespaces' in self.clusterResources)",
                    "charts cannot contain namespaces: the chart lockflight-stack creates those of a stack",
                    "clusterResources",
                ),
                Cel(
                    "!has(self.cluster) || !has(self.clusters)",
                    "set either cluster or clusters, not both",
                    "clusters",
                ),
                Cel(
                    "!has(self.pauseBetweenClusters) || has(self.clusters)",
                    "pauseBetweenClusters is only allowed with clusters: list the clusters, in order",
                    "pauseBetweenClusters",
                ),
            ),
        }
    )

    namespace: (
        Annotated[
            str,
            Field(
                pattern=r"^(\{application\}|[a-z0-9])(-*(\{application\}|[a-z0-9]))*$",
                min_length=1,
                max_length=63,
            ),
        ]
        | None
    ) = Field(
        None,
        description="Namespace for each application. {application} is the only placeholder. Default: "
        "{application}-{environment}.",
    )
    namespaces: (
        Annotated[dict[str, Annotated[str, Field(pattern=LABEL, max_length=63)]], Field(max_length=256)] | None
    ) = Field(
        None, description="By application, a namespace that does not follow that pattern, such as after a renaming."
    )
    cluster: Label | None = Field(
        None,
        description="Cluster that contains the namespaces: the name of a Cluster in the operator's namespace. Setting "
        "it requires the permission use on that Cluster. Default: the hub, where this object is.",
    )
    clusters: Annotated[tuple[Label, ...], Field(max_length=16, json_schema_extra=SET)] = Field(
        (),
        description="Instead of cluster: several Clusters, such as one for each region. Each promotion deploys to one "
        "after the other, in this order.",
    )
    pause_between_clusters: Duration | None = Field(
        None, description="Time between the end of the verification in one of clusters and the start in the next."
    )
    cluster_resources: Annotated[tuple[Resource, ...], Field(max_length=64, json_schema_extra=SET)] = Field(
        (),
        description="Cluster-scoped resources that charts may contain, for cluster add-ons: names from kubectl "
        "api-resources -o name, such as clusterroles.rbac.authorization.k8s.io. Default: none.",
    )
    further_namespaces: (
        Annotated[tuple[FurtherNamespace, ...], Field(max_length=16, json_schema_extra=keyed("name"))] | None
    ) = Field(
        None, description="Other namespaces in which charts may have objects, for cluster add-ons. Default: none."
    )
    wildcard_roles: Annotated[tuple[RoleName, ...], Field(max_length=64, json_schema_extra=SET)] | None = Field(
        None,
        description="Roles with wildcards that charts may contain and bind, for cluster add-ons: ClusterRole/NAME or "
        "Role/NAME. They can grant anything. Default: none.",
    )

    def pattern_for(self, application: str) -> str | None:
        """The namespace of an application, which may have the placeholder; None for the default."""
        return (self.namespaces or {}).get(application, self.namespace)


Registry = Annotated[str, Field(pattern=r"^[-.a-zA-Z0-9]+(:[0-9]{1,5})?(/[-._a-z0-9]+)*$", max_length=256)]
"""The host of a registry, with an optional path in it."""


class Images(Schema):
    """Rules for images in the rendered manifests."""

    require: ImagePolicy | None = Field(
        None, description="How precisely image references must identify an image. The default depends on the tier."
    )
    local: Annotated[
        tuple[Image, ...],
        Field(max_length=32, description="Additional images allowed in this environment, such as sidecars."),
    ] = ()
    registries: Annotated[tuple[Registry, ...], Field(max_length=32, json_schema_extra=SET)] | None = Field(
        None,
        description="Registries, as HOST or HOST/PATH, in which an image is the same as any other with its digest, "
        "such as the one that was tested upstream. Default: none.",
    )


class Entry(Schema):
    """Requirements for entering the environment."""

    branches: (
        Annotated[tuple[Annotated[str, Field(min_length=1, max_length=256)], ...], Field(max_length=16)] | None
    ) = Field(None, description="Branches that must contain the release. * stands for any text. Empty: any branch.")
    tagged_only: bool | None = Field(None, description="true: only builds with a Git tag that names the version.")
    evidence: Annotated[tuple[Label, ...], Field(max_length=16, json_schema_extra=SET)] | None = Field(
        None, description="Required evidence types. Each needs the result Passed."
    )
    waivable: Annotated[tuple[Label, ...], Field(max_length=16, json_schema_extra=SET)] | None = Field(
        None,
        description="Evidence types that a person with the permission waive may waive, giving a reason. The default "
        "depends on the tier.",
    )
    signed: Annotated[tuple[Label, ...], Field(max_length=16, json_schema_extra=SET)] | None = Field(
        None, description="Evidence types that must be signed by an identity listed in trust."
    )
    trust: Trust | None = Field(None, description="Keys and identities whose signatures on evidence are accepted.")
    images: Images | None = None
    artifacts: Annotated[tuple[ArtifactRule, ...], Field(min_length=1, max_length=MAX_RULES)] | None = Field(
        None,
        description="Who has to sign charts and images. The first rule that matches applies, and what matches none "
        "cannot enter. The rules of a baseline apply in addition.",
    )
    scan: ScanRule | None = None
    require_window: bool | None = Field(
        None,
        description="true: promotions may only start during a change window or the schedule of their change. "
        "Default: this applies only to changes with a schedule, or of a type that a change window lists.",
    )
    repositories: (
        Annotated[tuple[RepositoryUrl, ...], Field(min_length=1, max_length=256, json_schema_extra=SET)] | None
    ) = Field(None, description="Repositories that releases may come from, such as https://github.com/bank/payments.")
    reviews: Reviews | None = None
    fix_branches: (
        Annotated[tuple[Annotated[str, Field(min_length=1, max_length=256)], ...], Field(max_length=16)] | None
    ) = Field(
        None,
        description="In addition to branches, such as hotfix/*. In tiers UAT and Production, only for a hotfix, an "
        "emergency, a standard change, or the replacement of a candidate.",
    )
    bought: Annotated[tuple[Bought, ...], Field(max_length=128, json_schema_extra=keyed("application"))] | None = Field(
        None, description="Only in a baseline: the applications that vendors build, and what they need instead."
    )


class NormalChange(Schema):
    """Requirements for normal changes."""

    approvals: Annotated[tuple[RoleCount, ...], Field(min_length=1, max_length=8, json_schema_extra=keyed("role"))]
    high_risk: Annotated[tuple[RoleCount, ...], Field(max_length=8, json_schema_extra=keyed("role"))] = Field(
        (), description="Additional approvals for changes with risk High. For each role, the larger count applies."
    )
    valid_for: Timeout | None = Field(
        None, description="How long an approval is valid if the change has no schedule. Default 168h."
    )
    valid_for_train: bool | None = Field(
        None,
        description="true: for a change that takes a release train and has no schedule, the train's time is the "
        "schedule. Its approvals last until that ends, also if the train is moved, instead of for validFor.",
    )


class StandardControl(Schema):
    """Requirements for standard changes."""

    catalog: Annotated[
        tuple[RoleCount, ...],
        Field(
            min_length=1,
            max_length=8,
            json_schema_extra=keyed("role"),
            description="Approvals that a StandardChange needs before it can be used in this environment.",
        ),
    ]
    suspend_after_failures: Annotated[int, Field(ge=1, le=10)] | None = Field(
        None,
        description="Number of failed uses after which a StandardChange is suspended until it is edited and "
        "approved again. Default 1.",
    )


class ChangeControl(Schema):
    """Accepted change types, and who must approve them."""

    standard: StandardControl | None = Field(None, description="Absent: standard changes are not accepted.")
    normal: NormalChange | None = None
    emergency: EmergencyControl | None = Field(None, description="Absent: emergency changes are not accepted.")
    draft: bool | None = Field(
        None,
        description="true: the operator drafts a change for a release that is ready for this environment and has none.",
    )
    attempts: Annotated[int, Field(ge=1, le=10)] | None = Field(
        None, description="Maximum number of promotions under one approval. Default 2."
    )
    relays: Annotated[tuple[ObjectName, ...], Field(max_length=8, json_schema_extra=SET)] = Field(
        (),
        description="Service accounts that may record approvals on behalf of people, such as "
        "system:serviceaccount:itsm:servicenow.",
    )
    change_system_ref: Ref | None = Field(
        None,
        description="ChangeSystem in the operator's namespace in which every change needs an approved ticket. Its "
        "connector may relay decisions. Default: none.",
    )
    independence: Independence | None = Field(
        None,
        description="Person: nobody can approve changes that they created, edited or requested. Function: in "
        "addition, nobody who can create Releases or Promotions in the stack can approve; the job on call alone "
        "does not count. Default Person.",
    )


Attempts = Annotated[
    int,
    Field(ge=1, le=5, description="Number of attempts before the verification fails, for flaky tests. Default 1."),
]


IgnoreFailure = Annotated[
    bool,
    Field(
        description="Continue even if the verification fails. The failure stays on record. Not allowed in tiers UAT "
        "and Production. Default false."
    ),
]


class HelmTest(Schema):
    """Runs ``helm test`` for every component."""

    timeout: Timeout = "5m"
    attempts: Attempts = 1
    ignore_failure: IgnoreFailure | None = None


class JobTemplate(Schema):
    """A Job template (batch/v1 JobTemplateSpec)."""

    spec: Annotated[
        FreeForm,
        Field(
            description="A batch/v1 JobSpec.",
            json_schema_extra={
                "properties": {
                    "template": {
                        "type": "object",
                        "description": "Pod template of the Job.",
                        "x-kubernetes-preserve-unknown-fields": True,
                    }
                },
                "required": ["template"],
                "x-kubernetes-preserve-unknown-fields": True,
            },
        ),
    ]


class JobVerification(Schema):
    """Runs a Job in the target namespace with the deployer's service account."""

    timeout: Timeout = "30m"
    attempts: Attempts = 1
    ignore_failure: IgnoreFailure | None = None
    template: JobTemplate


class ExternalVerification(Schema):
    """A check outside Lockflight, whose result is attested on the Promotion. Other promotions can use the target in the
    meantime."""

    role: Label = Field(
        description="Who reports the result: people or service accounts with the permission attest on "
        "evidencetypes/<role>."
    )
    timeout: Timeout = Field(
        "72h", description="Deadline for the result after all other verifications have passed. Default 72h."
    )
    protected_for: Timeout | None = Field(
        None,
        description="How long after the deployment automatic promotions of other builds wait for the result. Hotfixes "
        "and emergencies do not wait. Default: a newer build replaces the release at once.",
    )


class Verification(Schema):
    """A check that must pass after a deployment: exactly one of helmTest, job, metrics and external."""

    model_config = rules(
        Cel(
            "[has(self.helmTest), has(self.job), has(self.metrics), has(self.external)].filter(x, x).size() == 1",
            "a verification needs exactly one of helmTest, job, metrics and external",
        )
    )

    name: Label = Field(description="Name in messages and in the status of the Promotion.")
    helm_test: HelmTest | None = None
    job: JobVerification | None = None
    metrics: MetricsVerification | None = None
    external: ExternalVerification | None = None

    @property
    def ignores_failure(self) -> bool:
        """Whether the release passes even if this fails."""
        own = self.helm_test or self.job
        return own is not None and bool(own.ignore_failure)


class Exit(Schema):
    """Requirements for leaving the environment."""

    verification: Annotated[
        tuple[Verification, ...],
        Field(
            max_length=16,
            json_schema_extra=keyed("name"),
        ),
    ] = ()
    sign_offs: Annotated[tuple[RoleCount, ...], Field(max_length=8, json_schema_extra=keyed("role"))] = ()


_MAX_SOURCES: Final = 16
"""The most entries in one list ``valuesFrom``."""

_PATH_STEP: Final = r"([-_/a-zA-Z0-9]|\\\.)+"


class ValuesSource(Schema):
    """A key of a ConfigMap or Secret in the stack's namespace, with Helm values in YAML or with one value."""

    kind: Literal["ConfigMap", "Secret"] = Field(description="ConfigMap or Secret.")
    name: Name = Field(description="Name of the ConfigMap or Secret in the stack's namespace.")
    key: Annotated[str, Field(pattern=r"^[-._a-zA-Z0-9]+$", max_length=253)] = Field(
        "values.yaml", description="Key with the YAML, or with the value for targetPath. Default values.yaml."
    )
    target_path: Annotated[str, Field(pattern=rf"^{_PATH_STEP}(\.{_PATH_STEP}){{0,15}}$", max_length=250)] | None = (
        Field(
            None,
            description="The value that gets the key's content as an exact string, such as database.password. A "
            "backslash escapes a dot in a name. Items of lists cannot be set.",
        )
    )

    @property
    def title(self) -> str:
        """Its name in plans and messages. Plan digests depend on it."""
        return f"{self.kind} {self.name} key {self.key}"


class ApplicationHold(StatedReason):
    """Why an application is on hold."""

    future: bool | None = Field(
        None,
        description="true: the application is yet to come. Otherwise, in UAT and Production, a name that is unknown "
        "holds all planned work.",
    )


class ApplicationValues(Schema):
    """Configuration and hold for one application."""

    model_config = rules(
        Cel(
            "has(self.values) || has(self.valuesFrom) || has(self.hold)",
            "an entry needs values, valuesFrom or hold: for an empty one, write values: {}",
        )
    )

    values: Values | None = Field(None, description="Helm values. They override the values of the environment.")
    values_from: Annotated[tuple[ValuesSource, ...], Field(max_length=_MAX_SOURCES)] | None = Field(
        None, description="ConfigMaps and Secrets for this application only. They override all other values."
    )
    hold: ApplicationHold | None = Field(
        None, description="Pauses all promotions of this application in this environment until it is removed."
    )


class OwnValues(Schema):
    """Configuration for one cluster, or for one application in it."""

    values: Values | None = Field(None, description="Helm values. They override those that are for more than this.")
    values_from: Annotated[tuple[ValuesSource, ...], Field(max_length=_MAX_SOURCES)] | None = Field(
        None, description="ConfigMaps and Secrets. They override all values, and the entries that are for more."
    )


class ClusterValues(OwnValues):
    """Configuration for one cluster."""

    applications: Annotated[dict[str, OwnValues], Field(max_length=64)] | None = Field(
        None, description="By application, what only it gets in this cluster."
    )


class ValuesEntry(NamedTuple):
    """One of the places in an Environment that have ``values`` and ``valuesFrom``."""

    path: str
    """Such as ``spec.clusters.prod-eu``."""
    values: Mapping[str, Any] | None
    sources: tuple[ValuesSource, ...]
    is_shared: bool
    """Whether all applications get it."""


class EnvironmentSpec(Schema):
    """Configuration by the platform team. Missing fields are taken from the baseline of the tier."""

    _former_spellings = spellings.reader("Environment.spec")

    model_config = rules(
        Cel("self.tier == oldSelf.tier", "tier cannot be changed: create another Environment", "tier"),
        Cel(
            "!has(self.require) || (has(self.promotesFrom) && size(self.promotesFrom) > 0)",
            "require is only allowed with promotesFrom: list the upstream environments",
            "require",
        ),
        Cel(
            "!has(self.soak) || !has(self.promotesFrom) || size(self.promotesFrom) > 0",
            "soak is time in an upstream environment, and promotesFrom is empty: remove soak",
            "soak",
        ),
        Cel(
            "!(self.tier in ['UAT', 'Production']) || !has(self.entry) || !has(self.entry.images) || "
            "!has(self.entry.images.require) || self.entry.images.require == 'Digest'",
            "tiers UAT and Production always require images by digest: remove entry.images.require or set it to Digest",
            "entry.images.require",
        ),
        Cel(
            "!has(self.routes) || self.tier == 'Production'",
            "routes is only allowed in tier Production, and holds in the environments before it: move it there",
            "routes",
        ),
        Cel(
            "!has(self.governance) || self.tier in ['UAT', 'Production']",
            "governance is only allowed in tiers UAT and Production: remove it",
            "governance",
        ),
        Cel(
            "self.tier == 'Production' || !has(self.data) || !('Production' in self.data.allowed)",
            "production data is only allowed in tier Production: use Synthetic or Anonymized",
            "data.allowed",
        ),
        Cel(
            f"!has(self.applications) || self.applications.all(a, size(a) <= 40 && a.matches('{LABEL}'))",
            "the keys of applications must be application names: a-z, 0-9 and -, at most 40 characters",
            "applications",
        ),
        Cel(
            "!has(self.clusters) || self.clusters.all(c, has(self.target) && has(self.target.clusters) && "
            "c in self.target.clusters)",
            "clusters has values for a cluster that target.clusters does not list: correct its name, or remove them",
            "clusters",
        ),
    )

    tier: Tier
    promotes_from: Annotated[tuple[Label, ...], Field(max_length=8, json_schema_extra=SET)] | None = Field(
        None,
        description="Upstream environments. Default: the environments of the stack in the next lower tier. Empty "
        "list: releases enter here first.",
    )
    require: Require | None = Field(
        None, description="Whether a release must have passed All or Any of promotesFrom. Default All."
    )
    soak: Duration | None = Field(
        None, description="Minimum time that a release must run verified and uninterrupted in the upstream environment."
    )
    soak_metrics: MetricChecks | None = Field(
        None, description="Queries that must be healthy in the upstream environment for the whole time of soak."
    )
    target: Target | None = None
    url: Annotated[str, Field(pattern=r'^https?://[^\s<>"]+$', max_length=1024)] | None = Field(
        None,
        description="Address at which people try a release, shown to those who sign off. {application} stands for the "
        "name of the application.",
    )
    entry: Entry | None = None
    calendar_ref: Ref | None = Field(
        None,
        description="ReleaseCalendar in this stack or in the operator's namespace. Its trains apply to tiers UAT "
        "and Production, its lead times to changes.",
    )
    change_control: ChangeControl | None = None
    exit: Exit | None = None
    watch: Watch | None = None
    values: Values | None = Field(
        None, description="Configuration for all applications. Overrides the values of the Release."
    )
    applications: Annotated[dict[str, ApplicationValues], Field(max_length=64)] | None = None
    values_from: Annotated[tuple[ValuesSource, ...], Field(max_length=_MAX_SOURCES)] = Field(
        (), description="ConfigMaps and Secrets that every application gets. For only one, use applications."
    )
    clusters: Annotated[dict[str, ClusterValues], Field(max_length=16)] | None = Field(
        None, description="By the name of one of target.clusters: the values and Secrets that only this cluster gets."
    )
    data: DataRules | None = None
    drift: DriftRules | None = Field(None, description="How running objects are compared with the last promotion.")
    access: Annotated[tuple[Access, ...], Field(max_length=16)] | None = Field(
        None, description="Access to the target namespaces, in addition to the baseline."
    )
    programs: Annotated[tuple[ProgramRef, ...], Field(max_length=64)] | None = Field(
        None,
        description="Cluster components, such as ingress controllers, that may have more access to the target "
        "namespaces than the tier allows. If set, even to an empty list, any other component closes the "
        "gate AccessLadder. Default: they are listed in status.programs and do not affect the gate.",
    )
    on_failure: OnFailure | None = Field(
        None,
        description="What to do after a failure. The rollback plan of the change takes precedence. Default Rollback.",
    )
    governance: Governance | None = Field(
        None,
        description="Approvals that rules need before they take effect. Set in the baseline of the tier; an "
        "environment can require more.",
    )
    auto_promote: bool | None = Field(
        None,
        description="true: releases that passed the upstream environment are promoted automatically. Default true "
        "below tier UAT. false also keeps routes.automatic from promoting them here.",
    )
    auto_retries: Annotated[int, Field(ge=0, le=3)] | None = Field(
        None,
        description="How often the operator repeats an automatic promotion that failed, each time after 5 minutes. "
        "Default 0.",
    )
    hold: StatedReason | None = Field(
        None,
        description="Pauses all promotions, rollbacks and automatic corrections in this environment until it is "
        "removed.",
    )
    retired: bool | None = Field(
        None, description="true: no release can enter anymore. Running releases remain until they are removed."
    )
    timeout: Timeout | None = Field(
        None, description="Maximum duration of each hook and of each rollout, as with helm --timeout. Default 10m."
    )
    canary: CanaryRules | None = Field(None, description="For releases with Argo Rollouts or Flagger.")
    helm: HelmRules | None = Field(None, description="What charts may do beyond the defaults when they are applied.")
    deployer: Deployer | None = Field(
        None, description="Who applies releases: Helm, Argo CD, or Flux. A switch takes effect with the next promotion."
    )
    routes: RouteRules | None = None

    def in_cluster(self, cluster: str | None) -> EnvironmentSpec:
        """The spec with the values of one cluster selected, as in ``Environment.in_cluster``; with None, of none."""
        if not (self.clusters and self.target and self.target.clusters) or self.target.cluster == cluster:
            return self
        return self.with_fields(target=self.target.with_fields(cluster=cluster))

    def by_cluster(self) -> tuple[EnvironmentSpec, ...]:
        """The spec with each cluster selected in turn; only itself if one is selected, or if none has own values."""
        if not self.clusters or self.target is None or self.target.cluster is not None:
            return (self,)
        return tuple(map(self.in_cluster, self.target.clusters)) or (self,)

    def levels(self) -> Iterator[tuple[str, EnvironmentSpec | ClusterValues]]:
        """The environment, and then the selected cluster if that has values of its own, each with its path."""
        yield "spec", self
        if (cluster := self.target and self.target.cluster) and (own := (self.clusters or {}).get(cluster)):
            yield f"spec.clusters.{cluster}", own

    def entries(self, application: str) -> Iterator[ValuesEntry]:
        """The places from which an application gets values in the selected cluster, lowest precedence first.

        Only exactly this name counts, because any release can claim a former one. As long as no cluster is selected,
        none contributes anything, so the values of two clusters are never mixed.
        """
        for path, level in self.levels():
            yield ValuesEntry(path, level.values, level.values_from or (), is_shared=True)
            if (own := (level.applications or {}).get(application)) is not None:
                yield ValuesEntry(f"{path}.applications.{application}", own.values, own.values_from or (), False)

    def all_entries(self) -> Iterator[ValuesEntry]:
        """The places with values for any application, in the selected cluster or, without one, in any."""
        seen = set[str]()
        for spec in self.by_cluster():
            names = (name for _, level in spec.levels() for name in level.applications or ())
            for entry in (each for name in ("", *names) for each in spec.entries(name) if each.path not in seen):
                seen.add(entry.path)
                yield entry

    def sources(self, application: str) -> tuple[ValuesSource, ...]:
        """The ConfigMaps and Secrets of ``entries``."""
        return tuple(source for entry in self.entries(application) for source in entry.sources)

    def all_sources(self, application: str | None = None) -> tuple[ValuesSource, ...]:
        """Return an application's ConfigMaps and Secrets in the selected cluster, or else in any; for None, all."""
        if application is None:
            return tuple(source for entry in self.all_entries() for source in entry.sources)
        return tuple(dict.fromkeys(source for spec in self.by_cluster() for source in spec.sources(application)))

    def secrets(self, application: str | None = None) -> tuple[str, ...]:
        """The names of the Secrets among ``all_sources``."""
        return tuple(dict.fromkeys(each.name for each in self.all_sources(application) if each.kind == "Secret"))


class Item(Schema):
    """A requirement or a result of an environment, and who provides it."""

    name: Annotated[str, Field(max_length=256)] = Field(description="Name of the requirement or result.")
    given_by: Annotated[str, Field(max_length=256)] = Field(description="Person or component that provides it.")
    gate: Annotated[str, Field(max_length=32)] | None = Field(
        None, description="For a requirement: the gate that checks it."
    )
    right: Annotated[str, Field(max_length=256)] | None = Field(
        None, description="If people provide it: the permission they need, such as sign-off on approvalroles/qa."
    )
    verb: Annotated[str, Field(max_length=16)] | None = Field(None, description="The verb of that permission.")
    role: ObjectName | None = Field(None, description="The role or the type of evidence of that permission.")


class HelmRevision(Schema):
    """A revision of a Helm release."""

    helm_release: ObjectName = Field(description="Name of the Helm release.")
    revision: int = Field(description="Revision number.")


class TargetStatus(Schema):
    """The release of one application that is running in this environment."""

    application: ObjectName = Field(description="Name of the application.")
    namespace: ObjectName = Field(description="Target namespace.")
    release: ObjectName = Field(description="Name of the running Release.")
    version: ObjectName = Field(description="Version of the Release.")
    digest: Digest = Field(description="Digest of the Release.")
    plan_digest: Digest = Field(
        description="Digest of the deployed plan. After a back-out to a deployment whose Promotion was deleted, only "
        "its first 40 digits are known, and zeros follow."
    )
    promotion_uid: Uid = Field(alias="promotionUID", description="UID of the Promotion that deployed it.")
    promotion: ObjectName = Field(description="Name of the Promotion that deployed it.")
    state: Annotated[str, Field(max_length=32, description="Phase of that Promotion, Mixed, or PartlyRemoved.")]
    deployed_at: Time = Field(description="When Helm had deployed it.")
    verified_at: Time | None = Field(None, description="When all verifications had passed.")
    no_tests: NoTests | None = None
    unchecked: Unchecked | None = None
    revisions: Annotated[tuple[HelmRevision, ...], Field(max_length=32)] = Field(
        (), description="Latest Helm revisions created by Lockflight. Later revisions were created by somebody else."
    )
    components: RunningComponents | None = Field(
        None,
        description="In state Mixed or PartlyRemoved, after a failure: what runs of each component. The other fields "
        "then describe the last complete deployment.",
    )
    changed_at: Time | None = Field(
        None, description="In state Mixed or PartlyRemoved: when the Promotion started that has left it so."
    )
    adopted: bool | None = Field(None, description="true: the release was adopted as it ran, and not tested.")

    @property
    def running_versions(self) -> tuple[str, ...]:
        """The versions that run. After a failure, ``version`` need not be among them."""
        mixed = (version for each in self.components or () for version in each.live_versions or (each.version,))
        return tuple(dict.fromkeys(mixed)) or (self.version,)

    @property
    def versions_in_place(self) -> tuple[str, ...]:
        """The versions that run, and those that Helm still counts as deployed although their objects were replaced."""
        return *self.running_versions, *(each.version for each in self.components or ())

    @property
    def parts(self) -> tuple[TargetStatus, ...]:
        """A row for each release that Helm has deployed. Ask this, not ``release``, to learn what runs.

        It begins with this row itself, unless a failure has replaced all of its release.
        """
        others = {
            each.release: self.with_fields(
                release=each.release, version=each.version, digest=each.digest or "", verified_at=each.verified_at
            )
            for each in self.components or ()
            if each.release
        }
        return (self, *others.values()) if others.pop(self.release, None) or not others else tuple(others.values())

    @property
    def running_releases(self) -> tuple[str, ...]:
        """The names of the releases in ``parts``."""
        return tuple(each.release for each in self.parts)

    @property
    def is_verified(self) -> bool:
        """Whether one release runs, whole, and was verified."""
        return self.verified_at is not None and self.components is None

    @property
    def is_failed_installation(self) -> bool:
        """Whether Helm has begun to install it there, and has never completed a component."""
        return self.components is not None and not any(each.revision for each in self.components)

    def runs(self, application: str, version: str) -> bool:
        """Whether anything of that version runs, even if Helm has failed after it applied only some objects."""
        return application == self.application and version in self.versions_in_place

    @property
    def shown_version(self) -> str:
        """The version that runs, as people are told it."""
        return " / ".join(self.running_versions)

    @property
    def shown_release(self) -> str:
        """The release that runs, or what a failure has left instead."""
        if self.components:
            return f"{self.application} {self.shown_version} (Mixed)"
        return f"{self.release} ({self.state})" if self.state == PARTLY_REMOVED else self.release


# The default status, which the API server shows until the operator has written one.
_NOT_PROCESSED: dict[str, Any] = {
    "conditions": [
        {
            "type": "Ready",
            "status": "Unknown",
            "reason": reasons.NOT_PROCESSED,
            "message": "no operator has processed this object yet: lockflight -n STACK board shows whether one runs",
            "lastTransitionTime": "1970-01-01T00:00:00Z",
        }
    ],
    "running": "no operator has processed it yet",
}


class UnknownTarget(Schema):
    """An application that was deployed after the restored backup, or before the environment was created again."""

    application: ObjectName = Field(description="Name of the application.")
    last_started: ObjectName | None = Field(None, description="Version of the last start that the audit trail has.")

    def __str__(self) -> str:
        """Return the words that follow "what runs is"."""
        return f"unknown (last started: {self.last_started})" if self.last_started else "unknown"


class RemovedTarget(Schema):
    """An application that a promotion has removed from a target."""

    application: ObjectName = Field(description="Name of the application.")
    namespace: ObjectName = Field(description="Target namespace.")
    removed_at: Time = Field(description="When the removal began.")
    promotion_uid: Uid = Field(alias="promotionUID", description="UID of the Promotion that removed it.")
    kept_running: Annotated[tuple[HelmRevision, ...], Field(max_length=32)] | None = Field(
        None, description="If it was handed over: the revisions that ran then, unless another application has them now."
    )
    writers: Writers | None = Field(None, description="The writers that were named when it was handed over.")
    rollback: Literal[True] | None = Field(
        None, description="true: it rolled back a first deployment there. After a move, the old copy counts again."
    )


class UnreachableCluster(Schema):
    """A target cluster whose condition Ready is False."""

    name: ObjectName = Field(description="Name of the Cluster.")
    since: Time = Field(description="When it stopped being ready.")
    reason: ObjectName = Field(description="Reason of its condition Ready, such as Unreachable.")


class PrunedUntil(Schema):
    """Reports about earlier times need the archive."""

    promotions_until: Time | None = Field(None, description="When the last pruned promotion to it ended.")
    changes_until: Time | None = Field(None, description="When the last pruned change for it ended.")


class EnvironmentStatus(RuleStatus):
    """Current state, and the approvals of the environment's rules."""

    _former_spellings = spellings.reader("Environment.status")

    model_config = ConfigDict(json_schema_extra={"default": {"approvals": [], **_NOT_PROCESSED}})

    observed_generation: int = Field(0, description="Generation of the spec that this status describes.")
    conditions: Conditions = ()
    inputs: Annotated[tuple[Item, ...], Field(max_length=64)] = ()
    outputs: Annotated[tuple[Item, ...], Field(max_length=64)] = ()
    targets: Annotated[
        tuple[TargetStatus, ...],
        Field(
            max_length=MAX_TARGETS,
            json_schema_extra=keyed("application", "namespace"),
        ),
    ] = ()
    unknown_targets: Annotated[tuple[UnknownTarget, ...], Field(max_length=MAX_TARGETS)] | None = Field(
        None,
        description="After a restore, or if it was created again: applications of which "
        "it is not known what runs, until their next promotion.",
    )
    failed_migrations: Annotated[tuple[FailedMigration, ...], Field(max_length=MAX_TARGETS)] | None = Field(
        None, description="Irreversible releases that did not get through, until something later has arrived."
    )
    removed_targets: Annotated[tuple[RemovedTarget, ...], Field(max_length=MAX_TARGETS)] | None = Field(
        None,
        description="Applications that were handed over, and those that were uninstalled, as long as promotions exist "
        "that had deployed them.",
    )
    renames: Annotated[tuple[Rename, ...], Field(max_length=MAX_REMEMBERED)] | None = Field(
        None,
        description="The applications of the stack that were renamed: the latest 1,024. Restrictions follow "
        "all their names.",
    )
    departures: Annotated[tuple[Departure, ...], Field(max_length=MAX_REMEMBERED)] | None = Field(
        None,
        description="The last removal or handover of each application, even if it has returned since: the "
        "latest 1,024.",
    )
    known_names: KnownNames | None = Field(None, description="The applications on hold that exist, or have existed.")
    left_behind: Annotated[tuple[TargetStatus, ...], Field(max_length=MAX_TARGETS)] | None = Field(
        None, description="Copies that are still installed in a namespace or cluster from which their target has moved."
    )
    fixes: Annotated[tuple[ApplicationFixes, ...], Field(max_length=MAX_FIXED_APPLICATIONS)] | None = Field(
        None, description="In tier Production: the fixes that each application has, which no release may undo unseen."
    )
    unlisted: Unlisted | None = Field(None, description=UNLISTED)
    pruned: PrunedUntil | None = Field(None, description="Present once a part of its history is only in the archive.")
    unreachable_clusters: Annotated[tuple[UnreachableCluster, ...], Field(max_length=64)] = Field(
        (), description="Its clusters that cannot be used now, for people who may not read the Cluster objects."
    )
    health: Annotated[tuple[TargetHealth, ...], Field(max_length=MAX_TARGETS)] | None = Field(
        None, description="Ready replicas and crashes in each target, as of its last check."
    )
    drift: DriftRows = Field((), description="Targets that differ from their last promotion.")
    scaled: Annotated[tuple[ScaledWorkload, ...], Field(max_length=MAX_SCALED)] | None = Field(
        None, description="In UAT and Production: workloads that were scaled by hand, as the rules permit."
    )
    returning_values: ReturningValuesRows | None = Field(
        None,
        description="The values that a rollback would bring back, for the last three earlier releases of each "
        "application. A release that had today's values is not listed.",
    )
    configuration: ConfigurationRows = Field(
        (),
        description="Applications whose values have changed since their last promotion or could not be compared, and "
        "those that lockflight promote asked about.",
    )
    access: Annotated[tuple[SubjectAccess, ...], Field(max_length=MAX_TARGETS)] = Field(
        (), description="Actual access to the target namespaces according to RBAC, without cluster components."
    )
    programs: Annotated[tuple[Program, ...], Field(max_length=64)] = Field(
        (),
        description="Service accounts with cluster-wide permissions that members of the stack cannot use. The "
        "condition AccessMatchesSpec has the total number.",
    )
    in_use: bool | None = Field(
        None,
        description="true: the environment cannot be deleted, only retired. In tiers UAT and Production this is "
        "also the case if the field is absent.",
    )
    used_by: Annotated[str, Field(max_length=1024)] | None = Field(
        None, description="Why the environment cannot be deleted."
    )
    running: Annotated[str, Field(max_length=65536)] | None = Field(
        None, description="Running releases, as shown by kubectl get."
    )
    identities: Identities | None = Field(
        None, description="How names are attributed to persons: the values identities of the operator's chart, if any."
    )
    metrics_servers: Annotated[tuple[Annotated[str, Field(max_length=512)], ...], Field(max_length=1024)] | None = (
        Field(None, description="In a baseline: the values metricsServers of the operator's chart, if any.")
    )
    first_metrics_servers: Digest | None = Field(
        None, description="Digest of the first metricsServers. With others, the baseline has to be approved again."
    )
    original_metrics_servers: (
        Annotated[tuple[Annotated[str, Field(max_length=512)], ...], Field(max_length=1024)] | None
    ) = Field(None, description="The first metricsServers, once they have changed.")
    earlier_governance: Annotated[tuple[Governance, ...], Field(max_length=MAX_EARLIER_GOVERNANCE)] | None = Field(
        None,
        description="In a baseline: the last 8 versions of the governance before. Rules approved under one stay "
        "in force for emergencies and rollbacks.",
    )
    git_servers: Annotated[tuple[Annotated[str, Field(max_length=512)], ...], Field(max_length=64)] | None = Field(
        None, description="In a baseline: the values gitServers of the operator's chart, if any."
    )


class _FormerPlace(NamedTuple):
    """Where an application is installed, although the spec names another place."""

    application: str
    address: str
    is_copy: bool


class Environment(Versioned):
    """An environment of a stack. In the operator's namespace: the baseline for all environments of its tier."""

    model_config = rules(
        Cel(
            f"size(self.metadata.name) <= 40 && self.metadata.name.matches('{LABEL}')",
            "the name of an Environment is limited to a-z, 0-9 and -, and to 40 characters",
        ),
        Cel(
            "!has(self.spec.promotesFrom) || !(self.metadata.name in self.spec.promotesFrom)",
            "promotesFrom cannot include the environment itself: list the upstream environments, or use [] if there "
            "are none",
            "spec.promotesFrom",
        ),
    )

    api_version: Literal["lockflight.dev/v1alpha1"] = API_VERSION  # type: ignore[assignment]
    kind: Literal["Environment"] = "Environment"
    metadata: Meta
    spec: EnvironmentSpec
    status: EnvironmentStatus = EnvironmentStatus.model_construct()

    _former: _FormerPlace | None = PrivateAttr(None)

    def _former_place(self) -> _FormerPlace | None:
        former: _FormerPlace | None = self._private("_former")
        return former

    @staticmethod
    def _spec_in_force(approved: EnvironmentSpec, written: EnvironmentSpec, /) -> EnvironmentSpec:
        """Return the approved spec with the holds of the waiting edit, because a hold counts at once."""
        spec = approved.with_fields(hold=written.hold) if written.hold else approved
        applications = approved.applications or {}
        held = {
            name: applications.get(name, ApplicationValues()).with_fields(hold=settings.hold)
            for name, settings in (written.applications or {}).items()
            if settings.hold
        }
        return spec.with_fields(applications=applications | held) if held else spec

    def target_namespace(self: Self, application: str) -> str:
        """The address of the namespace in which this environment runs ``application``: see api.address."""
        if (former := self._former_place()) is not None and former.application == application:
            return former.address
        target = self.spec.target
        pattern = (target.pattern_for(application) if target else None) or "{application}-" + self.metadata.name
        return address_of(self.cluster, pattern.replace("{application}", application))

    @property
    def cluster(self) -> str:
        """The Cluster in which its releases run; empty for the hub. For ``clusters``, the one that ``in_cluster``
        selected, or the first."""
        if (former := self._former_place()) is not None:
            return cluster_of(former.address)
        target = self.spec.target
        return (target.cluster or next(iter(target.clusters), "")) if target else ""

    @property
    def clusters(self) -> tuple[str, ...]:
        """The Clusters in which its releases run, if it lists several."""
        listed = self.spec.target.clusters if self.spec.target else ()
        return () if listed and (former := self._former_place()) is not None and former.is_copy else listed

    def in_cluster(self: Self, cluster: str) -> Self:
        """The environment as it concerns one of ``clusters``; unchanged if it does not list several."""
        target = self.spec.target
        if target is None or not self.clusters:
            return self
        return self._at(None).with_fields(spec=self.spec.with_fields(target=target.with_fields(cluster=cluster)))

    def _at(self: Self, former: _FormerPlace | None) -> Self:
        if former == self._former_place():
            return self
        view = self.model_copy()
        view._former = former  # noqa: SLF001
        return view

    def in_all_clusters(self: Self) -> Self:
        """The environment as it is stored: undoes ``in_cluster``."""
        target = self.spec.target
        if target is None or not target.clusters:
            return self
        return self.with_fields(spec=self.spec.with_fields(target=target.with_fields(cluster=None)))

    def by_cluster(self: Self) -> tuple[Self, ...]:
        """The environment as it concerns each of its clusters."""
        return tuple(map(self.in_cluster, self.clusters)) or (self,)

    def in_cluster_of(self: Self, row: TargetStatus | DriftStatus) -> Self:
        """The environment as it concerns the place that a row of its status is about, even if the target has moved."""
        former = _FormerPlace(row.application, row.namespace, is_copy=False) if self.has_moved(row) else None
        return self.in_cluster(cluster_of(row.namespace))._at(former)  # noqa: SLF001

    def for_removal(self: Self, application: str, options: RemovalOptions | None) -> Self:
        """The environment as it concerns a removal, which acts where the application is installed."""
        if options is not None and options.left_in:
            return self._at(_FormerPlace(application, options.left_in, is_copy=True))
        row = self.moving_from(application)
        return self if row is None else self.in_cluster_of(row)

    def has_moved(self: Self, row: TargetStatus | DriftStatus | RemovedTarget) -> bool:
        """Whether the spec no longer names the place that a row of its status is about."""
        stored, cluster = self._at(None), cluster_of(row.namespace)
        return (
            not stored.deploys_to(cluster)
            or stored.in_cluster(cluster).target_namespace(row.application) != row.namespace
        )

    def moving_from(self: Self, application: str) -> TargetStatus | None:
        """What runs of ``application``, if its next deployment to the selected cluster goes to another place."""
        row = self.target_of(application)
        return row if row is not None and row.namespace != self.target_namespace(application) else None

    @property
    def installed(self) -> tuple[TargetStatus, ...]:
        """What runs in all clusters, and the copies that were left behind."""
        return *self.status.targets, *(self.status.left_behind or ())

    def handovers_in(self: Self, namespace: str) -> tuple[RemovedTarget, ...]:
        """The applications that were handed over at this address."""
        return tuple(
            each for each in self.status.removed_targets or () if each.kept_running and each.namespace == namespace
        )

    def deploys_to(self: Self, cluster: str) -> bool:
        """Whether its releases run in ``cluster``, which is empty for the hub."""
        return cluster in (self.clusters or (self.cluster,))

    def target_key(self: Self, application: str) -> tuple[str, str]:
        """Identifies the target of ``application`` in the selected cluster."""
        return self.metadata.uid, f"{self.cluster}/{application}" if self.clusters else application

    def concerns(self: Self, row: TargetStatus | DriftStatus) -> bool:
        """Whether a row of its status is about the selected cluster."""
        return not self.clusters or cluster_of(row.namespace) == self.cluster

    @property
    def targets(self) -> tuple[TargetStatus, ...]:
        """What runs in the selected cluster."""
        return tuple(row for row in self.status.targets if self.concerns(row))

    def target_of(self: Self, application: str) -> TargetStatus | None:
        """What runs of ``application`` in the selected cluster."""
        return next((row for row in self.targets if row.application == application), None)

    def values_returning_with(self, release: str) -> ReturningValues | None:
        """The earlier values that a rollback to the release would bring back, if the status names any."""
        return next((each for each in self.status.returning_values or () if each.release == release), None)

    def targets_of(self: Self, application: str) -> tuple[TargetStatus, ...]:
        """What runs of ``application`` in all clusters, whichever is selected. They differ while it is rolled out."""
        return tuple(row for row in self.status.targets if row.application == application)

    def parts_of(self: Self, application: str) -> tuple[TargetStatus, ...]:
        """Like ``targets_of``, with a row for each release where a failure has left several, or another one."""
        return tuple(part for row in self.targets_of(application) for part in row.parts)

    def failed_migration(self: Self, application: str) -> FailedMigration | None:
        """The irreversible release of ``application`` that did not get through, if the status has one."""
        return next((each for each in self.status.failed_migrations or () if each.application == application), None)

    def is_unknown(self: Self, application: str) -> bool:
        """Whether ``application`` may run, although the status has no row for it: see ``UnknownTarget``."""
        return self.unknown_target(application) is not None

    def unknown_target(self: Self, application: str) -> UnknownTarget | None:
        """Return the little that is known of an application that may run without a row in the status."""
        return next((each for each in self.status.unknown_targets or () if each.application == application), None)

    def describe_target(self: Self, row: TargetStatus | DriftStatus) -> str:
        """The application, and its cluster if the environment has several."""
        return f"{row.application} in {cluster_of(row.namespace)}" if self.clusters else row.application

    def health_of(self: Self, target: TargetStatus) -> TargetHealth | None:
        """The health of what runs in a target; None if it was not checked since it was deployed."""
        place = target.promotion_uid, target.namespace
        return next((row for row in self.status.health or () if (row.promotion_uid, row.namespace) == place), None)

    def drift_of(self: Self, application: str) -> DriftStatus | None:
        """The drift of ``application`` in the selected cluster, as last reported."""
        return next((r for r in self.status.drift if r.application == application and self.concerns(r)), None)

    @property
    def cluster_resources(self) -> tuple[str, ...]:
        """The cluster-scoped resources that charts may contain here."""
        return self.spec.target.cluster_resources if self.spec.target else ()

    @property
    def further_namespaces(self) -> tuple[FurtherNamespace, ...]:
        """The other namespaces in which charts may have objects."""
        return (self.spec.target.further_namespaces if self.spec.target else None) or ()

    @property
    def wildcard_roles(self) -> tuple[str, ...]:
        """The roles with wildcards that charts may contain here."""
        return (self.spec.target.wildcard_roles if self.spec.target else None) or ()

    def url(self: Self, application: str) -> str | None:
        """The address at which people try ``application`` here; None if the environment names none."""
        return self.spec.url.replace("{application}", application) if self.spec.url else None
