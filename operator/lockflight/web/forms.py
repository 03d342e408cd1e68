"""Shows and submits the forms that take an action: with a preview, checked fields, and at most one submission.

Start with ``page``. One function builds the form for GET and for POST, so what is checked before sending is what was
shown.
"""

import hashlib
import json
import secrets
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, Literal

from aiohttp import web

from lockflight.adapters.api_client import UnauthenticatedError
from lockflight.insight.common.wording import printable
from lockflight.policy.common.placeholders import placeholder_error
from lockflight.ports.errors import PortError, RefusedError
from lockflight.web.decisions import plain
from lockflight.web.visit import Visit

_CHANGED: Final = (
    "Nothing was sent, because something has changed since this form was shown. Check what will happen now, then send "
    "it again."
)
_WAS: Final = "was-"
"""Before the name of a field: the hidden one with the fingerprint of the default that it was shown with."""
_NOT_SEEN: Final = "Nothing was sent yet, because you have not seen this preview. Check it, then send the form again."


@dataclass(frozen=True, slots=True)
class Field:
    """Something that a form asks for."""

    name: str
    label: str
    kind: Literal["text", "textarea", "select", "radio", "checkboxes", "datetime-local"] = "text"
    required: bool = False
    default: str = ""
    choices: Sequence[tuple[str, str]] = ()
    """Value and label."""
    help: str = ""
    max_length: int = 1024

    @property
    def initial(self) -> str:
        """The default as it is shown, and as a browser sends it if nobody touches the field."""
        text = printable(self.default).strip()
        return text if self.kind == "textarea" else text.replace("\n", " ")


@dataclass(frozen=True, slots=True)
class Line:
    """A statement in the preview."""

    text: str
    link: str | None = None
    detail: str = ""


class Values:
    """What a form was sent with or, before that, what its address proposes."""

    def __init__(self, values: Mapping[str, Sequence[str]], *, is_sent: bool) -> None:
        self._values, self.is_sent = values, is_sent

    @classmethod
    async def of(cls, request: web.Request) -> Values:
        """The values in a request. Files are left out."""
        is_sent, values = request.method == "POST", dict[str, list[str]]()
        for name, value in (await request.post() if is_sent else request.query).items():
            if isinstance(value, str):
                values.setdefault(name, []).append(value.replace("\r\n", "\n").strip())
        return cls(values, is_sent=is_sent)

    def get(self, name: str, default: str = "") -> str:
        """The text of a field."""
        return next(iter(self._values.get(name, ())), default)

    def all(self, name: str, default: str = "") -> tuple[str, ...]:
        """Return the checked boxes of a field.

        ``default`` applies only before sending, as browsers omit empty fields.
        """
        return tuple(dict.fromkeys(self._values.get(name, () if self.is_sent or not default else (default,))))

    def rebased(self, fields: Sequence[Field]) -> tuple[Values, list[Line]]:
        """Merge in what somebody else has stored since the form was shown. Also return lines that tell of it.

        A field that the person has not touched takes the stored text. One that both have changed keeps the person's.
        """
        values, news = dict(self._values), []
        for asked in fields:
            was, typed, stored = self.get(_WAS + asked.name), self.get(asked.name), asked.initial
            if was in ("", fingerprint(stored)) or typed == stored:
                continue
            now = f"now says “{dict(asked.choices).get(stored, stored)}”" if stored else "is empty now"
            if fingerprint(typed) == was:
                values[asked.name] = [stored]
                news.append(Line(f"{asked.label}:", detail=f"{now}. That stays, and the form shows it."))
            else:
                news.append(Line(f"{asked.label}:", detail=f"{now}. If you send the form again, yours replaces that."))
        return Values(values, is_sent=self.is_sent), news

    @property
    def texts(self) -> list[str]:
        """What the person has entered, for a form that can no longer be shown."""
        entered = ((self.get(key.removeprefix(_WAS)), self.get(key)) for key in self._values if key.startswith(_WAS))
        return [text for text, was in entered if text and fingerprint(text) != was]

    @property
    def id(self) -> str:
        """A hash that is the same only if the same form is sent again with the same values."""
        return fingerprint(self._values)


class FieldError(Exception):
    """A value cannot be used."""

    def __init__(self, field: str, message: str) -> None:
        super().__init__(message)
        self.field = field


@dataclass(frozen=True, slots=True, kw_only=True)
class Form:
    """An action, as it would be taken now."""

    title: str
    back: Line
    """The page of the object that it is about."""
    button: str = ""
    send: Callable[[], Awaitable[str]] | None = None
    """Takes the action, and returns the address of its result. Raises FieldError and PortError."""
    refusal: str = ""
    """Why there is nothing to send."""
    fields: Sequence[Field] = ()
    errors: Mapping[str, str] = field(default_factory=dict)
    """What is wrong with the values, by field, besides what ``fields`` say about them."""
    happens: Sequence[Line] = ()
    missing: Sequence[Line] = ()
    """What has to happen, besides sending the form, before the action has its effect."""
    others: Sequence[Line] = ()
    """The same form for other releases."""
    basis: object = None
    """What the person relies on, as JSON. If it has changed when the form arrives, nothing is sent."""
    is_edit: bool = False
    """Whether the defaults are what an object says, which others may edit. ``basis`` has to have its generation."""
    can_preview: bool = False
    """Whether ``happens`` depends on the values, so that there is a button to update it."""
    is_dangerous: bool = False
    command: str = ""
    warnings: Sequence[Line] = ()
    """What the person has to know before reading on."""
    variants: Sequence[Line] = ()
    """The types of change to choose from, which have other fields. The chosen one has no link."""
    leave: str = "Cancel"
    """The label of the link that leaves the form."""


def page(build: Callable[[Visit, Values], Awaitable[Form]]) -> Callable[[Visit], Awaitable[web.Response]]:
    """Turn the function that builds a form into a page that shows it or, for POST, sends it."""

    async def respond(visit: Visit) -> web.Response:
        values = await Values.of(visit.request)
        if not values.is_sent:
            form = await build(visit, values)
            return _page(visit, form, values, errors=form.errors)
        key = (visit.person.name, visit.request.path, values.id)
        return await visit.site.submissions.once(key, lambda: _submit(visit, build, values))

    return respond


async def _submit(
    visit: Visit, build: Callable[[Visit, Values], Awaitable[Form]], values: Values
) -> str | web.Response:
    """The address of the result, or else the form again."""
    form = await build(visit, values)
    if values.get("preview"):
        return _page(visit, form, values, errors=form.errors)
    if form.send is None:
        return _page(visit, form, values, status=409)
    has_changed = values.get("basis") != fingerprint(form.basis)
    values, edits = values.rebased(form.fields) if has_changed and form.is_edit else (values, [])
    errors = {**form.errors, **_check(form.fields, values)}
    # The form that comes back has the new basis, so it has to say so, whatever else is wrong.
    if has_changed and not form.can_preview:
        return _page(visit, form, values, errors=errors, problem=_CHANGED, edits=edits, status=422 if errors else 409)
    if errors:
        return _page(visit, form, values, errors=errors, status=422)
    if has_changed:
        return _page(visit, form, values, notice=_NOT_SEEN)
    try:
        return await form.send()
    except FieldError as error:
        return _page(visit, form, values, errors={error.field: str(error)}, status=422)
    except RefusedError as error:
        return _page(visit, form, values, problem=f"Not accepted. {plain(error)}", status=409)
    except UnauthenticatedError:
        raise
    except PortError as error:
        problem = f"The cluster did not answer: {error}. Send the form again: nothing is created twice."
        return _page(visit, form, values, problem=problem, status=503)


def _check(fields: Sequence[Field], values: Values) -> dict[str, str]:
    errors = {}
    for asked in fields:
        texts = [text for text in values.all(asked.name) if text]
        if asked.required and not texts:
            errors[asked.name] = "choose one" if asked.choices else "fill this in"
        elif asked.choices and not set(texts) <= {value for value, _ in asked.choices}:
            errors[asked.name] = "this is not offered anymore: choose again"
        elif (length := max(map(len, texts), default=0)) > asked.max_length:
            errors[asked.name] = f"this has {length} characters: shorten it to {asked.max_length}"
        elif error := placeholder_error(values.get(asked.name)):
            errors[asked.name] = error
    return errors


def _page(  # noqa: PLR0913
    visit: Visit,
    form: Form,
    values: Values,
    *,
    errors: Mapping[str, str] | None = None,
    problem: str = "",
    notice: str = "",
    edits: Sequence[Line] = (),
    status: int = 200,
) -> web.Response:
    return visit.page(
        "form.html",
        status=status,
        title=form.title,
        form=form,
        values=values,
        errors=errors or {},
        labels={asked.name: asked.label for asked in form.fields},
        problem=problem,
        notice=notice,
        edits=edits,
        defaults={_WAS + asked.name: fingerprint(asked.initial) for asked in form.fields},
        basis=fingerprint(form.basis),
        token=secrets.token_urlsafe(16),
        command=form.command,
    )


def fingerprint(data: object) -> str:
    """A hash of JSON data."""
    return hashlib.sha256(json.dumps(data, sort_keys=True, default=str).encode()).hexdigest()
