"""Lists the "artifacts" of a plan, which are its charts and images, and the names against which rules are matched."""

from collections.abc import Callable, Iterable, Iterator, Mapping

from lockflight.api.artifacts import Artifact, CheckedArtifact
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.policy.plans.images import DOCKER_HUB, digest_of, parse_image
from lockflight.policy.plans.model import Plan
from lockflight.policy.promotions.gate_input import PartialInput

_OCI = "oci://"
_HUB_HOSTS = (f"index.{DOCKER_HUB}", f"registry-1.{DOCKER_HUB}", "registry.hub.docker.com")
_HTTPS_PORT = "443"
_MAX_NAME = 512


def plan_artifacts(release: Release, *plans: Plan) -> tuple[Artifact, ...]:
    """Return each chart and image of the plans once, including those of hooks, tests, and init containers."""
    return tuple(dict.fromkeys(artifact for plan in plans for artifact in _artifacts(release, plan)))


def planned_artifacts(s: PartialInput) -> tuple[Artifact, ...]:
    """Return the charts and images for all clusters whose plan is known."""
    plans = (each.observed.plan for each in s.in_each_cluster if isinstance(each.observed.plan, Plan))
    return plan_artifacts(s.release, *plans) if s.release is not None else ()


def artifacts_of_start(s: PartialInput) -> tuple[CheckedArtifact, ...]:
    """Return what the promotion's latest start has relied on, without the images of earlier clusters."""
    deployed = s.request.status.artifacts or ()
    if not deployed or s.release is None or not isinstance(s.observed.plan, Plan):
        return deployed
    planned = set(plan_artifacts(s.release, s.observed.plan))
    return tuple(each for each in deployed if each.artifact in planned)


def started_here(s: PartialInput) -> tuple[Promotion, ...]:
    """Return the promotions of the release to the input's environment that have recorded their artifacts."""
    here = (each for each in s.objects.upstream_promotions if each.spec.environment_ref.name == s.request.environment)
    return tuple(each for each in here if each.status.artifacts)


def artifacts_of_promotions(promotions: Iterable[Promotion]) -> tuple[Artifact, ...]:
    """Return the charts and images that they have begun to deploy."""
    return tuple(dict.fromkeys(each.artifact for promotion in promotions for each in promotion.status.artifacts or ()))


def _artifacts(release: Release, plan: Plan) -> Iterator[Artifact]:
    charts = {part.name: part.chart for part in release.spec.parts()}
    for component in plan.components:
        chart = charts[component.name]
        if chart.oci is not None:
            yield Artifact(kind="Chart", name=chart.oci.removeprefix(_OCI), digest=component.chart_digest)
        else:
            yield Artifact(kind="Chart", name=f"{(chart.repository or '').rstrip('/')}/{chart.name}"[:_MAX_NAME])
        yield from map(image_artifact, component.images)


def image_artifact(image: str) -> Artifact:
    """Return an image as an artifact. It has no digest unless its name identifies exactly one image."""
    name, digest = parse_image(image), digest_of(image)
    if name is None or not digest or image.count("@") > 1 or len(image) > _MAX_NAME:
        return Artifact(kind="Image", name=image[:_MAX_NAME])
    return Artifact(kind="Image", name=f"{name.registry}/{name.repository}", digest=digest)


def reference_of(artifact: Artifact, digest: str | None = None) -> str:
    """Return where to look for the signatures of the artifact, or of another ``digest`` in its repository."""
    return f"{_OCI if artifact.kind == 'Chart' else ''}{artifact.name}@{digest or artifact.digest}"


def normal_name(name: str) -> str:
    """Return one spelling for all names of a repository that begin with its registry."""
    registry, _, path = name.removeprefix(_OCI).partition("/")
    host, _, port = registry.lower().partition(":")
    host, port = host.rstrip("."), port.lstrip("0")
    registry = DOCKER_HUB if host in _HUB_HOSTS else host
    if port not in ("", _HTTPS_PORT):
        registry = f"{registry}:{port}"
    is_official_image = registry == DOCKER_HUB and "/" not in path and path != "*"
    return f"{registry}/library/{path}" if is_official_image else f"{registry}/{path}"


def original_names(
    artifact: Artifact, release: Release, mirrors: Mapping[str, str], has_rule: Callable[[str], bool]
) -> tuple[str, ...]:
    """Return the names under which rules are matched against the artifact. A mirror does not change the rule.

    For example, mirror.example/hub/nginx may stand for docker.io/library/nginx. If several registries share one mirror,
    the names that have a rule are returned, or all if none has.
    """
    deployed = normal_name(artifact.name)
    if artifact.kind == "Chart":
        return (deployed,)
    written = (parse_image(each.name) for each in release.status.images if image_artifact(each.reference) == artifact)
    names = {normal_name(f"{name.registry}/{name.repository}") for name in written if name is not None} - {deployed}
    # A chart may name the mirror itself. Without a path, that cannot be told from the registry's own images.
    folders = {each: normal_name(f"{mirror}/*").removesuffix("*") for each, mirror in mirrors.items() if "/" in mirror}
    innermost = max(filter(deployed.startswith, folders.values()), key=len, default="")
    path = deployed.removeprefix(innermost)
    mirrored = [normal_name(f"{registry}/{path}") for registry, folder in folders.items() if folder == innermost]
    names.update(list(filter(has_rule, mirrored)) or mirrored)
    return tuple(sorted(names)) or (deployed,)
