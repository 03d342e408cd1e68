"""Builds the values of the chart lockflight-stack for a new stack, and reads existing values for commands."""

from collections.abc import Mapping, Sequence
from typing import Annotated, Any

import click
import yaml
from pydantic import BaseModel, ConfigDict, Field, TypeAdapter, ValidationError

from lockflight.api.common import Label, Tier
from lockflight.api.deployer import Deployer
from lockflight.api.environment import Target
from lockflight.api.routes import RouteKind
from lockflight.assets import asset
from lockflight.builders.release_spec import merged, read_values

_NAMES = {
    Tier.LOCAL: "local",
    Tier.INTEGRATION: "integration",
    Tier.SYSTEM_TEST: "system-test",
    Tier.UAT: "uat",
    Tier.PRODUCTION: "production",
}
_SMOKE = {"verification": [{"name": "smoke", "helmTest": {"timeout": "5m"}}]}
_SPECS: dict[Tier, dict[str, Any]] = {
    Tier.SYSTEM_TEST: {"exit": {**_SMOKE, "signOffs": [{"role": "qa"}]}},
    Tier.UAT: {"exit": {"signOffs": [{"role": "business"}]}},
    Tier.PRODUCTION: {
        "changeControl": {"normal": {"approvals": [{"role": "cab"}]}},
        "routes": {"enabled": [kind.value for kind in RouteKind]},
    },
}
_MAX_NAMESPACE_LENGTH = 63
_SIGNERS = {Tier.SYSTEM_TEST: "qa", Tier.UAT: "business"}


class LabelType(click.ParamType[str]):
    """The name of a stack, an application, or a component."""

    name = "name"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> str:
        """The name, if it is valid."""
        try:
            return TypeAdapter(Label).validate_python(value)
        except ValidationError:
            self.fail(f"{value!r}: use at most 40 lower-case letters, digits, and '-'", param, ctx)


def starter(
    name: str, applications: Sequence[str], tiers: Sequence[Tier], *, group_prefix: str | None = None
) -> dict[str, Any]:
    """Initial values for the chart lockflight-stack, with a separate group for each role."""
    prefix = f"{name}-" if group_prefix is None else group_prefix

    def group(purpose: str) -> list[dict[str, str]]:
        return [{"kind": "Group", "name": f"{prefix}{purpose}"}]

    return {
        "stack": name,
        "applications": list(applications) or [name],
        "environments": [_environment(tier, tiers, name, applications) for tier in tiers],
        "people": {
            "releasers": group("developers"),
            "approvers": {"cab": group("cab")},
            "signers": {role: group(role) for tier, role in _SIGNERS.items() if tier in tiers},
            "governors": group("platform"),
        },
    }


def _environment(tier: Tier, tiers: Sequence[Tier], stack: str, applications: Sequence[str]) -> dict[str, Any]:
    """The values of an environment. promotesFrom is explicit, so that removing an environment does not change it."""
    before = [_NAMES[lower_tier] for lower_tier in tiers if Tier.LOCAL.rank < lower_tier.rank < tier.rank]
    spec = {"promotesFrom": before[-1:], **_SPECS.get(tier, {})}
    pattern = f"{stack}-{{application}}-{_NAMES[tier]}"
    names_fit = all(len(pattern.replace("{application}", name)) <= _MAX_NAMESPACE_LENGTH for name in applications)
    if applications and stack not in applications and names_fit:
        # Other stacks may have an application with the same name. With an application named like the stack, the default
        # stays, so that adding applications to a stack does not move the first one to another namespace.
        spec["target"] = {"namespace": pattern}
    return {"name": _NAMES[tier], "tier": tier.value, "spec": spec}


class _Part(BaseModel):
    """A part of the values, of which only some fields are read."""

    model_config = ConfigDict(frozen=True, extra="ignore")


class _Application(_Part):
    values: dict[str, Any] | None = None
    values_from: list[Any] | None = Field(None, alias="valuesFrom")


class _Level(_Application):
    applications: dict[str, _Application] | None = None


class _Spec(_Level):
    target: Target | None = None
    deployer: Deployer | None = None
    clusters: dict[str, _Level] | None = None


class StackEnvironment(_Part):
    """An entry of ``environments``."""

    name: Label
    tier: Tier
    spec: _Spec = _Spec.model_validate({})

    def namespace(self, application: str) -> str:
        """The target namespace of an application."""
        pattern = (
            self.spec.target.pattern_for(application) if self.spec.target else None
        ) or f"{{application}}-{self.name}"
        return pattern.replace("{application}", application)

    def clusters(self) -> frozenset[str]:
        """The clusters that it deploys to; the hub is the empty name."""
        target = self.spec.target
        return frozenset((target.clusters or [target.cluster or ""]) if target else [""])

    def _entries(self, application: str, cluster: str) -> list[_Application]:
        levels = filter(None, (self.spec, (self.spec.clusters or {}).get(cluster)))
        return [each for level in levels for each in (level, (level.applications or {}).get(application)) if each]

    def has_sources(self, application: str) -> bool:
        """Whether an application also gets values from ConfigMaps or Secrets, in any cluster."""
        return any(each.values_from for cluster in self.clusters() for each in self._entries(application, cluster))

    def helm_values(self, application: str) -> list[Mapping[str, Any]]:
        """The values that it gives to the charts of an application: one set, unless its clusters have their own."""
        clusters = sorted(self.clusters()) if self.spec.clusters else [""]
        return [merged([each.values or {} for each in self._entries(application, name)]) for name in clusters]


class _Deployer(_Part):
    rules: list[dict[str, Any]]


class StackValues(_Part):
    """The values of a stack."""

    stack: Label
    applications: list[Label] | None = None
    environments: Annotated[list[StackEnvironment], Field(min_length=1)]
    deployer: _Deployer


def default_values() -> dict[str, Any]:
    """The defaults of the chart."""
    values: dict[str, Any] = yaml.safe_load((asset("charts/lockflight-stack") / "values.yaml").read_text())
    return values


def read_stack(files: Sequence[str], start: Mapping[str, Any]) -> StackValues:
    """The values of a stack: the defaults, ``start``, and ``files``. Raises click.UsageError."""
    layers = [default_values(), start, *(read_values(file, "--stack-values") for file in files)]
    try:
        return StackValues.model_validate(merged(layers))
    except ValidationError as error:
        first = error.errors()[0]
        msg = (
            f"--stack-values {', '.join(files)}: {'.'.join(map(str, first['loc']))}: {first['msg']}. Name the values "
            "of the chart lockflight-stack, as `lockflight stack init NAME --values` prints them"
        )
        raise click.UsageError(msg) from None
