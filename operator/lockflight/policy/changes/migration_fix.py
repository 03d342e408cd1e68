"""How to go on after a failed migration."""

from lockflight.api.common import Tier
from lockflight.api.migrations import FailedMigration
from lockflight.api.next_steps import DELIVERY_TEAM, NextStep, StepAction
from lockflight.api.release import Release
from lockflight.policy.snapshot import EffectiveEnvironment
from lockflight.policy.terms.commands import create_release_command
from lockflight.policy.terms.steps import step


def fix_command(stack: str, failed: FailedMigration, release: Release | None, effective: EffectiveEnvironment) -> str:
    """The command that builds a fix of the failed ``release``, as an emergency where the rules have those."""
    if effective.spec.tier is not Tier.PRODUCTION:
        return f"{create_release_command(stack, failed.application)} --irreversible"
    takes_values = release is None or any(part.manifests is None for part in release.spec.parts())
    control = effective.spec.change_control
    if control is None or control.emergency is None:
        command = f"lockflight -n {stack} release create --application {failed.application} --version VERSION"
    else:
        command = (
            f"lockflight -n {stack} emergency deploy RELEASE --application {failed.application} --version VERSION "
            f"--env {effective.name} --incident INCIDENT --strategy RollForward --step HOW"
        )
    content = "--set PATH=VALUE" if takes_values else "--manifests PATH --push REGISTRY"
    return f"{command} --hotfix-of {failed.release} {content} --from-git"


def fix_step(
    release: Release, failed: FailedMigration, base: Release | None, effective: EffectiveEnvironment, why: str | None
) -> NextStep:
    """The step for a ``release`` that cannot go on, because production needs a fix of ``base``, which has failed."""
    what = f"deploy a fix that starts from {failed.release}, because there is no way back in {effective.name}"
    command = fix_command(release.metadata.namespace, failed, base, effective)
    return step(StepAction.END, DELIVERY_TEAM, what, release, why=why, command=command)
