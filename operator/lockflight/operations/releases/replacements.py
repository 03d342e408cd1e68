"""Prepares a change with which a late fix takes the place of another release, the candidate, on a train.

That is how a release that was built after the train's cut-off can still go with it.
"""

from collections.abc import Iterator

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.release import Release
from lockflight.api.routes import Replacement
from lockflight.operations.common.errors import CliError
from lockflight.operations.common.objects import get, list_all
from lockflight.operations.common.session import Session
from lockflight.operations.common.stacks import read_stack
from lockflight.operations.promotions.dry_run import DryRun, new_change_command
from lockflight.operations.releases.builds import Scope
from lockflight.policy.common.kubectl import approve_arguments
from lockflight.policy.gates.forecast.path import forecast_path
from lockflight.policy.promotions.gate_input import Destination, PartialInput
from lockflight.policy.releases.groups import own_names
from lockflight.policy.releases.routes.automatic import followed_destination
from lockflight.policy.releases.routes.replacement import obstacle_to_replacing, replaced_by, replacement_of


def find_replacement(
    app: Session, release: str, environment: str, candidate: str, edited_change: str | None = None
) -> Replacement:
    """``spec.replaces`` for a new change, or for ``edited_change``. Raises CliError if no approval would help."""
    fix, replaced = get(app, Release, release), get(app, Release, candidate)
    get(app, Environment, environment)
    s = read_stack(app, app.root, scope=Scope(fix)).forecast_input(fix, environment).gate_input
    refused = f"{release} cannot replace {candidate}"
    ordinary = new_change_command(app, release, environment)
    instead = "leave it an ordinary change" if edited_change else f"for an ordinary change, run {ordinary}"
    if environment not in s.objects.production_environments:
        msg = f"{refused} in {environment}: raise the change for production, and it holds in all environments"
        raise CliError(msg)
    destination = _destination(s, environment)
    if destination is None or not destination.routes.replacement_approvals:
        msg = f"{refused}: the rules of {environment} have no spec.routes.replacementApprovals (docs/routes.md)"
        raise CliError(msg, advice=instead)
    wanted, own = (replacement_of(each, destination.calendar, app.now()) for each in (replaced, fix))
    for asked in (replaced.status.late_for or ())[:1]:
        # A late fix that has lost its place is on the next train, but its own fix can still make the one it asked for.
        former = asked.with_fields(release=candidate)
        wanted = wanted if obstacle_to_replacing(s, fix, former, destination.calendar, app.now()) else former
    if wanted is None:
        raise CliError(f"{refused}, which is on no release train", advice=instead)
    if problem := obstacle_to_replacing(s, fix, wanted, destination.calendar, app.now()):
        raise CliError(f"{refused}: {problem}", advice=instead)
    if own is not None and own.train == wanted.train and own_names(fix, {release: fix}) == {release}:
        raise CliError(f"{release} is on train {wanted.train} already, so it need not replace anything", advice=instead)
    if (successor := replaced_by(s, fix)) is not None:
        msg = f"{refused}: it was itself replaced by {successor.metadata.name}, so promote that release"
        raise CliError(msg)
    _check_gates(app, s, wanted, is_new=edited_change is None)
    return wanted


def _check_gates(app: Session, s: PartialInput, wanted: Replacement, *, is_new: bool) -> None:
    """Raise CliError if production would reject the release, or could not choose between two changes."""
    release = s.request.release
    dry_run = DryRun(app, release, s.request.environment)
    foreseen = dry_run.foreseen()
    dry_run.refuse(foreseen.refusal)
    for change in (each for each in s.objects.changes if is_new and each.metadata.name in foreseen.usable):
        name = change.metadata.name
        if change.spec.replaces == wanted:
            raise CliError(f"change {name} asks for that already", advice=f"see {app.command(f'diff {name}')}")
        edit = app.command(f"change edit {name} --replaces {wanted.release}")
        raise CliError(
            f"{release} has the open change {name}, which has to be edited or canceled", advice=f"run {edit}"
        )


def _destination(s: PartialInput, environment: str) -> Destination | None:
    return next((each for each in s.objects.destinations if each.effective.name == environment), None)


def next_steps(app: Session, change: ChangeRequest) -> Iterator[str]:
    """What is left to do once a change asks for a replacement, each with its command."""
    wanted, environment = change.spec.replaces, change.spec.environments[0]
    if wanted is None:
        return
    release = get(app, Release, change.spec.release)
    objects = read_stack(app, app.root, scope=Scope(release))
    destination = _destination(objects.forecast_input(release, environment).gate_input, environment)
    for need in (destination.routes.replacement_approvals if destination else None) or ():
        command = app.command(approve_arguments(change, f"--role {need.role}"))
        yield f"for its place on train {wanted.train}, have {need.count} of role {need.role} run {command}"
    for stage in forecast_path(objects, release, environment, app.now()).stages:
        follows = followed_destination(stage.environment, objects.effective_environments) is not None
        if stage.passed is None and stage.promotion is None and not follows:
            yield f"run {app.command(f'promote {release.metadata.name} --env {stage.environment}')}"
    plan = app.command(f"plan {release.metadata.name} --env {environment}")
    yield f"for the sign-offs and further approvals that it needs, see {plan}"


def group_of_candidate(session: Session, candidate: str, environment: str) -> list[str]:
    """What the candidate's newest change lists as ``together``. Its replacement belongs with the same releases."""
    changes = (each for each in list_all(session, ChangeRequest, session.namespace) if each.spec.release == candidate)
    own = (each for each in changes if environment in each.spec.environments)
    newest = max(own, key=lambda each: str(each.metadata.creation_timestamp or ""), default=None)
    return list(newest.spec.together or ()) if newest is not None else []
