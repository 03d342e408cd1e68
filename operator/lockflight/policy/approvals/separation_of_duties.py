"""Says who may not decide, because nobody may approve, review, or sign off their own work.

The ``barred_from_…`` functions list those who made or asked for the thing to be decided. One person can have several
user names, so names are compared by the person behind them. A change that a program created needs a person who submits
it.
"""

from collections.abc import Iterable, Mapping
from email.utils import parseaddr
from functools import lru_cache

from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.common import Meta
from lockflight.api.coverage import MAX_AUTHORS, UNLISTED_AUTHORS, Coverage
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.policy.approvals.persons import BUILT_IN, Persons, fold


def is_person(user: str, persons: Persons) -> bool:
    """Whether the name belongs to one person: it is not that of a program, shared, or chosen by its holder."""
    return persons.identify(user).is_person


def same_person(user: str) -> str:
    """The name as a key, without differences in case and Unicode composition. ``Persons.same`` compares two names."""
    return fold(user)


def is_among(user: str, names: Iterable[str], persons: Persons) -> bool:
    """Whether the person behind ``user`` may hold one of the names."""
    return any(persons.same(user, name) for name in names)


def is_certainly(user: str, other: str, persons: Persons) -> bool:
    """Whether both names belong to one person beyond doubt, so that one may act for the other."""
    pairs = ((each.identify(user), each.identify(other)) for each in persons.versions)
    return same_person(user) == same_person(other) or all(
        first.is_person and second.is_person and first.id == second.id for first, second in pairs
    )


def why_barred(user: str, barred: Mapping[str, str], persons: Persons) -> str | None:
    """What bars the person behind ``user``, such as ``the requester``, and under which name; None if nothing does."""
    if (key := same_person(user)) in barred:
        return barred[key]
    if UNLISTED_AUTHORS in barred:
        return (
            f"possibly an author, because the releases that it brings have more than {MAX_AUTHORS:,}: promote a lower "
            "version first, or name them with release create --from-git"
        )
    return next((f"{reason} (as {name})" for name, reason in barred.items() if persons.same(user, name)), None)


def authors_of(release: Release | None) -> Mapping[str, str]:
    """The creator of a release, who started its CI run, and the authors of its source, claimed or found."""
    barred: dict[str, str] = {}
    if release is None:
        return barred
    if release.metadata.creator:
        barred[same_person(release.metadata.creator)] = "the creator of the release"
    if release.spec.source and release.spec.source.started_by:
        barred[same_person(release.spec.source.started_by)] = "who started the CI run of the release"
    for author in release.spec.source.authors if release.spec.source else ():
        barred |= dict.fromkeys(_user_names(author), "an author of the release")
    for author in release.status.source.authors if release.status.source else ():
        for name in _user_names(author):
            barred.setdefault(name, "an author of the release's commits")
    return barred


def authors_of_covered(*covers: Coverage | None) -> Mapping[str, str]:
    """The creators and authors of all releases that a change or a promotion brings."""
    return {
        name: f"an author of {', '.join(author.versions)}, which the new release contains"
        for each in filter(None, covers)
        for author in each.authors
        for name in _user_names(author.name)
    }


@lru_cache(maxsize=4096)
def _user_names(author: str) -> tuple[str, ...]:
    """The names of a Git author: as written, such as ``Jo <jo@example>``, and the address."""
    return tuple(same_person(name) for name in (author, parseaddr(author)[1]) if name)


def editors_of(meta: Meta, noun: str) -> Mapping[str, str]:
    """Everyone who created or edited an object; ``noun`` names it in the reason, such as ``the change``."""
    barred = {same_person(editor): f"an editor of {noun}" for editor in meta.editors}
    if meta.creator:
        barred[same_person(meta.creator)] = f"the creator of {noun}"
    return barred


def barred_from_approving(change: ChangeRequest, release: Release | None) -> Mapping[str, str]:
    """People who made any release that it covers, or who requested, submitted, or edited the change."""
    barred = {**authors_of_covered(*change.status.covers), **authors_of(release)}
    if change.spec.requested_by:
        barred[same_person(change.spec.requested_by)] = "the requester"
    barred |= {same_person(entry.by): "who submitted it" for entry in change.status.submissions if entry.by}
    return {**barred, **editors_of(change.metadata, "the change")}


def barred_from_reviewing(change: ChangeRequest, release: Release | None) -> Mapping[str, str]:
    """People who may not approve the change, plus everyone who carried it out."""
    barred = dict(barred_from_approving(change, release))
    if change.spec.implementer:
        barred[same_person(change.spec.implementer)] = "the implementer"
    return barred | {same_person(f.changed_by): "who changed it" for f in change.status.findings if f.changed_by}


def barred_from_signing_off(promotion: Promotion, release: Release | None) -> Mapping[str, str]:
    """People who made any release that it brings, or who set it off by raising a change."""
    raisers = promotion.spec.follows.raised_by if promotion.spec.follows else ()
    barred = dict.fromkeys(map(same_person, raisers), "who raised the change that this deployment follows")
    return {**barred, **authors_of_covered(promotion.status.covers), **authors_of(release)}


def _approved_without_submitter(change: ChangeRequest, creator: str) -> bool:
    """Whether this generation was fully approved while its creator counted as a person, as before an upgrade."""
    status, generation = change.status, change.metadata.generation
    return (
        not creator.startswith(("system:", "lockflight:"))
        and status.phase in (ChangePhase.SCHEDULED, ChangePhase.IMPLEMENT, ChangePhase.REVIEW)
        and any(entry.generation == generation and entry.decision == "Approved" for entry in status.approvals)
    )


def lacks_submission(change: ChangeRequest, persons: Persons = BUILT_IN) -> bool:
    """Whether the change may come from automation, such as GitOps, and no person has submitted this generation yet."""
    creator, generation = change.metadata.creator, change.metadata.generation
    return (
        creator is not None
        and any(each.identify(creator).needs_submitter for each in persons.versions)
        and not _approved_without_submitter(change, creator)
        and not any(e.generation == generation and is_person(e.by or "", persons) for e in change.status.submissions)
    )
