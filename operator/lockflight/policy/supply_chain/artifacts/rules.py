"""Finds which rules of an Environment's ``entry.artifacts`` apply to a chart or an image, and whose signatures count.

A rule such as "registry.example/*: signature and SBOM by build" names its signers, whose keys are in ``entry.trust``.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from lockflight.api.artifacts import MAX_RULES, ArtifactRule, Statement
from lockflight.api.environment_rules import SignerIdentity, Trust, TrustedKey
from lockflight.policy.plans.images import parse_image
from lockflight.policy.plans.model import Refuse
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.supply_chain.artifacts.listing import normal_name

Rules = tuple[ArtifactRule, ...]


def merge_artifact_rules(own: Rules | None, base: Rules | None, refuse: Refuse) -> Rules | None:
    """Return the baseline's rules, and then the environment's own. ``requirements`` tells them apart again."""
    merged = (*(base or ()), *(own or ()))
    if len(merged) > MAX_RULES:
        refuse("entry.artifacts", f"{len(merged)} rules with those of the baseline", f"at most {MAX_RULES}")
        return base
    return merged or None


def artifact_rules(effective: EffectiveEnvironment) -> Rules:
    """Return all rules of an environment; none if it does not ask for signatures."""
    return (effective.spec.entry.artifacts if effective.spec.entry else None) or ()


@dataclass(frozen=True, slots=True)
class Requirement:
    """A rule, with the trust in which its signers are looked up."""

    rule: ArtifactRule
    trust: Trust
    in_baseline: bool = False

    @property
    def statements(self) -> Iterator[Statement]:
        """What has to be signed."""
        if self.rule.signature is not False:
            yield Statement.SIGNATURE
        if self.rule.provenance:
            yield Statement.PROVENANCE
        if self.rule.sbom:
            yield Statement.SBOM

    def signers(self, statement: Statement) -> Trust:
        """Return the keys and identities that the rule names, and whose ``types`` allow the statement."""

        def may_sign(signer: TrustedKey | SignerIdentity) -> bool:
            return signer.name in self.rule.signers and (signer.types is None or statement in signer.types)

        sigstore = self.trust.sigstore
        identities = tuple(filter(may_sign, sigstore.identities)) if sigstore else ()
        return Trust(
            keys=tuple(filter(may_sign, self.trust.keys)),
            sigstore=sigstore.with_fields(identities=identities) if sigstore and identities else None,
        )


def requirements(name: str, effective: EffectiveEnvironment) -> tuple[Requirement, ...]:
    """Return the first matching rule of the baseline, and that of the environment; none if the name may not enter.

    A stack can only add to what its baseline asks. It cannot admit a name that the baseline's rules leave out, nor
    supply a signer that they name: where the baseline has a trust, the effective one is a part of it.
    """
    if parse_image(f"localhost/{name.partition('/')[2]}") is None:
        # A path such as vendor/../payments leads somewhere else than it seems.
        return ()
    baseline = effective.baseline.spec.entry if effective.baseline else None
    inherited = (baseline.artifacts if baseline else None) or ()
    trust = (effective.spec.entry.trust if effective.spec.entry else None) or Trust()
    own_rule = _first_match(artifact_rules(effective)[len(inherited) :], name)
    own = (Requirement(own_rule, trust),) if own_rule else ()
    if baseline is None or not inherited:
        return own
    rule = _first_match(inherited, name)
    return (Requirement(rule, trust if baseline.trust else Trust(), in_baseline=True), *own) if rule else ()


def _first_match(rules: Sequence[ArtifactRule], name: str) -> ArtifactRule | None:
    return next((rule for rule in rules if _matches(rule.match, name)), None)


def _matches(pattern: str, name: str) -> bool:
    if pattern == "*":
        return True
    pattern = normal_name(pattern)
    return name.startswith(pattern.removesuffix("*")) if pattern.endswith("/*") else name == pattern


def describe_rule(rule: ArtifactRule) -> str:
    """Return the rule as people read it, such as "registry.example/*: signature and SBOM by build"."""
    *others, last = (each.noun for each in Requirement(rule, Trust()).statements)
    return f"{rule.match}: {', '.join(others)}{' and ' if others else ''}{last} by {' or '.join(rule.signers)}"
