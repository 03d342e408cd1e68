"""The form with which people have mails sent to themselves about their decisions. It creates a Notifier."""

import hashlib
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

import yaml
from aiohttp import web

from lockflight.api.common import API_VERSION, find
from lockflight.api.kinds import NOTIFIER
from lockflight.api.notifier import Notifier
from lockflight.policy.approvals.rights import APPROVE, SIGN_OFF
from lockflight.ports.errors import RefusedError
from lockflight.web.person import Right
from lockflight.web.protection import go_to
from lockflight.web.visit import Visit

_USUAL_TIME: Final = "08:30"
_USUAL_SECRET: Final = "mail"  # noqa: S105  the name that docs/notifications.md proposes
_TIME: Final = re.compile(r"([01][0-9]|2[0-3]):[0-5][0-9]")


@dataclass(frozen=True, slots=True)
class Mails:
    """The mails about one stack that a person gets or could get."""

    stack: str
    roles: tuple[str, ...]
    """Those in which the person decides there."""
    secret: str
    """The Secret with the mail server."""
    notifier: Notifier | None = None
    impossible: str = ""
    """Why the person cannot have any, in whole sentences."""

    @property
    def problem(self) -> str:
        """Why no mails arrive, although they should."""
        ready = find(self.notifier.status.conditions, "Ready") if self.notifier else None
        return ready.message if ready is not None and ready.status == "False" else ""

    @property
    def time(self) -> str:
        """The time of the daily mail, or the usual one."""
        return self.notifier.spec.digest.at if self.notifier and self.notifier.spec.digest else _USUAL_TIME


async def read(visit: Visit, stack: str) -> Mails:
    """The mails about a stack. Raises PortError."""
    person = visit.person
    try:
        notifiers = await person.list_all(Notifier, stack)
    except RefusedError:
        # Answers about rights are remembered, so this also happens while a stack is being removed.
        advice = f"You may not list notifiers in {stack}. The platform team can have mails sent to you."
        return Mails(stack, (), _USUAL_SECRET, impossible=advice)
    notifier = next((n for n in notifiers if n.spec.person == person.name and n.spec.to.email), None)
    # Anybody may name another mail server for their own mails, which must not receive those of others.
    trusted = [notifier] if notifier else [n for n in notifiers if n.spec.to.email and n.spec.person is None]
    secret = next((n.spec.to.secret for n in trusted), _USUAL_SECRET)
    names = (await visit.objects((stack,))).roles(stack)
    roles = {role for verb in (APPROVE, SIGN_OFF) for role in await person.roles(verb, stack, names)}
    impossible = ""
    if "@" not in person.name:
        impossible = "Your user name is not a mail address. The platform team can have mails sent to you."
    elif not roles:
        impossible = f"You have no role in {stack}, so nothing there waits for you."
    elif not await person.may(Right("create", NOTIFIER.plural, stack)):
        impossible = f"You may not create notifiers in {stack}. The platform team can have mails sent to you."
    return Mails(stack, tuple(sorted(roles)), secret, notifier, impossible)


def command(visit: Visit, mails: Mails) -> str:
    """The command that does the same as the form."""
    digest = {"at": mails.time, "timeZone": str(visit.zone)}
    manifest = {
        "apiVersion": API_VERSION,
        "kind": NOTIFIER.name,
        "metadata": {"name": _name(visit, mails)},
        "spec": _spec(visit, mails, digest),
    }
    text = yaml.safe_dump(manifest, sort_keys=False, default_flow_style=None)
    return f"kubectl -n {mails.stack} apply -f - <<'END'\n{text}END"


async def choose(visit: Visit) -> web.Response:
    """``POST /me/mails``: ``when`` is now, daily, or never."""
    form = await visit.request.post()
    stack, when, at = (str(form.get(name, "")) for name in ("stack", "when", "at"))
    if stack not in await visit.stacks() or when not in ("now", "daily", "never"):
        raise web.HTTPBadRequest(text="The form is incomplete: go back, reload the page, and choose again.")
    if when == "daily" and not _TIME.fullmatch(at):
        raise web.HTTPBadRequest(text=f"Choose a time of the day, such as {_USUAL_TIME}.")
    mails = await read(visit, stack)
    if mails.notifier is not None and when == "never":
        await visit.person.delete(NOTIFIER, stack, mails.notifier.metadata.name)
    elif when != "never":
        if mails.impossible:
            raise web.HTTPForbidden(text=mails.impossible)
        spec = _spec(visit, mails, {"at": at, "timeZone": str(visit.zone)} if when == "daily" else None)
        if mails.notifier is None:
            given = {key: value for key, value in spec.items() if value is not None}
            await visit.person.create(NOTIFIER, stack, _name(visit, mails), given)
        else:
            await visit.person.edit(NOTIFIER, stack, mails.notifier.metadata.name, spec)
    return go_to(visit.link("me", stack=stack))


def _spec(visit: Visit, mails: Mails, digest: Mapping[str, str] | None) -> dict[str, Any]:
    recipients: Sequence[str] = [visit.person.name]
    return {
        "person": visit.person.name,
        "to": {"email": {"secretRef": {"name": mails.secret}, "to": recipients}},
        "asks": list(mails.roles),
        "digest": digest,
    }


def _name(visit: Visit, mails: Mails) -> str:
    if mails.notifier is not None:
        return mails.notifier.metadata.name
    person = visit.person.name
    readable = re.sub(r"[^a-z0-9]+", "-", person.lower()).strip("-")[:50].rstrip("-")
    # Without the digest, a.b@bank.example and a-b@bank.example would have the same name.
    return f"mails-{readable}-{hashlib.sha256(person.encode()).hexdigest()[:8]}"
