"""Builds the manifests with which a service that already runs is adopted: a Release, a change, and a Promotion."""

import re
from collections.abc import Iterable, Mapping, Sequence
from itertools import chain, count
from typing import Any, Final

from pydantic import ValidationError

from lockflight.api.common import API_VERSION, GROUP, Manifest
from lockflight.api.release import ReleaseSpec
from lockflight.cli.releases.create import default_name
from lockflight.cli.targets.adoption.stack import Stack
from lockflight.operations.common.errors import CliError
from lockflight.operations.common.objects import first_problem
from lockflight.policy.releases.versions import parse_chart_version, version_order

ADOPTION_LABEL: Final = f"{GROUP}/adoption"
"""Lets approvers select the changes. No gate reads it."""

_SEMVER: Final = re.compile(r"v?[0-9]+\.[0-9]+\.[0-9]+")


def highest_version(*candidates: Iterable[object]) -> str | None:
    """The highest semantic version in the first of the lists that has one."""
    for texts in candidates:
        if versions := [str(parse_chart_version(text)) for text in map(str, texts) if _SEMVER.fullmatch(text)]:
            return max(versions, key=version_order)
    return None


def component_name(application: str, helm_release: str) -> str:
    """Name a component after its Helm release, without the application's prefix, and shortened if necessary."""
    return (helm_release.removeprefix(f"{application}-") or helm_release)[:40].rstrip("-")


def checked_spec(spec: Mapping[str, Any]) -> ReleaseSpec:
    """Validate the spec of a Release. Raises CliError."""
    try:
        return ReleaseSpec.model_validate(spec)
    except ValidationError as error:
        msg = f"this cannot be described as a Release: {first_problem(error)}"
        raise CliError(msg) from error


def release_of(stack: Stack, spec: Mapping[str, Any], preferred_names: Sequence[str] = ()) -> dict[str, Any]:
    """Return the Release. It keeps an earlier run's name, unless what runs has changed, or its promotion failed.

    Raises CliError.
    """
    wanted = checked_spec(spec)
    usual = f"{default_name(wanted.application, wanted.version)}-adopted-{wanted.adopts}"

    def is_free(name: str) -> bool:
        stored = stack.releases.get(name)
        is_same = stored is None or stored.spec.with_fields(hold=None).dump() == wanted.dump()
        return is_same and name not in stack.given_up

    name = next(filter(is_free, chain(preferred_names, [usual], (f"{usual}-{number}" for number in count(2)))))
    metadata = {"name": name, "namespace": stack.name, "labels": {ADOPTION_LABEL: wanted.adopts}}
    return {"apiVersion": API_VERSION, "kind": "Release", "metadata": metadata, "spec": dict(spec)}


def change_for(release: Manifest) -> dict[str, Any]:
    """Return the change that approves the adoption, with the name of the release."""
    adopted = release["spec"]
    spec = {
        "type": "Normal",
        "title": f"Adopt {adopted['application']} {adopted['version']} in {adopted['adopts']}",
        "reason": "It already runs there. From now on, it changes only through Lockflight.",
        "releaseRef": {"name": release["metadata"]["name"]},
        "environments": [adopted["adopts"]],
        "risk": {"assessment": "Nothing is deployed. The adoption starts only if the release equals what runs."},
        "impact": {"security": "What runs stays as it is. Lockflight has not tested or scanned it."},
        "rollbackPlan": {"strategy": "Manual", "steps": ["Hand the service back to its former deployer."]},
    }
    return {**release, "kind": "ChangeRequest", "spec": spec}


def promotion_for(release: Manifest) -> dict[str, Any]:
    """Return the Promotion that adopts the release, with the same name."""
    spec = {"releaseRef": {"name": release["metadata"]["name"]}, "environmentRef": {"name": release["spec"]["adopts"]}}
    return {**release, "kind": "Promotion", "spec": spec}
