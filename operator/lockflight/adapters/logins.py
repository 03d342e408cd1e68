"""Chooses the login for a registry or a chart repository: the pod's cloud identity, or an entry of the Secret.

A cloud's token goes only to hosts that the platform team names exactly. Stacks write releases, and anybody can have a
registry that fits a pattern such as ``*.azurecr.io``.
"""

import asyncio
import base64
import json
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any, Final

from lockflight.adapters.tokens import RenewingToken, Token
from lockflight.policy.plans.images import DOCKER_HUB
from lockflight.policy.plans.registries import Cloud, RegistryIdentity, cloud_of, normal_host
from lockflight.ports.errors import PortError, RefusedError, UnreachableError
from lockflight.ports.operator import Clock
lazy from lockflight.adapters.cloud_identity import registry_login

_DOCKER_HUB_HOSTS: Final = (f"index.{DOCKER_HUB}", f"registry-1.{DOCKER_HUB}")
_DOCKER_HUB_KEY: Final = f"https://index.{DOCKER_HUB}/v1/"
"""The key under which Docker and Helm store a login for Docker Hub. No request goes there."""
_STORED: Final = "the Secret that registryCredentials.secretName names"
_RIGHTS: Final = {
    Cloud.AWS: "ecr:BatchGetImage and ecr:GetDownloadUrlForLayer",
    Cloud.AZURE: "the role AcrPull",
    Cloud.GOOGLE: "roles/artifactregistry.reader",
}


@dataclass(frozen=True, slots=True)
class Login:
    """The credentials for a host. False if there are none."""

    user: str = field(default="", repr=False)
    password: str = field(default="", repr=False)
    refresh_token: str = field(default="", repr=False)
    access_token: str = field(default="", repr=False)
    advice: str = "configure registryCredentials in the operator's chart"
    """What to do if the host refuses access."""
    unusable: bool = False
    """The platform team meant to give a login, but it cannot be used. A host may then hide what it has."""

    def __bool__(self) -> bool:
        return bool(self.user or self.password or self.refresh_token or self.access_token)

    @property
    def headers(self) -> Mapping[str, str]:
        """For basic authentication."""
        return {"Authorization": f"Basic {self._basic}"} if self.user or self.password else {}

    def docker_entry(self) -> Mapping[str, str]:
        """As in a Docker configuration file."""
        entry = {"auth": self._basic, "identitytoken": self.refresh_token, "registrytoken": self.access_token}
        return {key: value for key, value in entry.items() if value}

    def redact(self, text: str) -> str:
        """The text without these credentials, which a server may have repeated in its error."""
        for secret in filter(None, (self._basic, self.password, self.refresh_token, self.access_token)):
            text = text.replace(secret, "***")
        return text

    @property
    def _basic(self) -> str:
        return base64.b64encode(f"{self.user}:{self.password}".encode()).decode() if self.user or self.password else ""


@dataclass(frozen=True, slots=True)
class _Entry:
    host: str
    path: tuple[str, ...]
    login: Login


@dataclass(frozen=True, slots=True)
class StoredLogins:
    """The content of a Docker configuration file."""

    entries: tuple[_Entry, ...] = ()
    helpers: Mapping[str, str] = field(default_factory=dict)
    """By host, the names of credential helpers. The one for all other hosts has an empty key."""
    unreadable: bool = False

    @classmethod
    def read(cls, file: Path) -> StoredLogins:
        """A missing file has no logins. An entry that is damaged does not affect the others."""
        try:
            config = json.loads(file.read_bytes())
            entries = tuple(_entry(key, entry) for key, entry in (config.get("auths") or {}).items())
            helpers = {_location(key)[0]: str(name) for key, name in (config.get("credHelpers") or {}).items()}
        except FileNotFoundError:
            return cls()
        except OSError, ValueError, AttributeError:
            return cls(unreadable=True)
        return cls(entries, {"": str(config.get("credsStore") or ""), **helpers})

    def for_repository(self, host: str, path: str) -> Login:
        """The entry of this host with the longest path that ``path`` starts with."""
        host, parts = _host(host), _parts(path)
        matches = [e for e in self._entries_of(host) if parts[: len(e.path)] == e.path]
        return max(matches, key=lambda entry: len(entry.path)).login if matches else self._no_login(host)

    def for_registry(self, host: str, path: str, *, any_port: bool = False) -> Login:
        """Like ``for_repository``, but if no path matches, any entry of the host will do, as in Docker.

        With ``any_port``, so will an entry without a port. Installations rely on that for images, but not for charts.
        """
        login = self.for_repository(host, path)
        others = self._entries_of(_host(host))
        if any_port and not others:
            others = self._entries_of(_host(host).partition(":")[0])
        return login if login or login.unusable or not others else others[0].login

    def for_helm(self, host: str, login: Login, installed: Collection[str]) -> Mapping[str, Any]:
        """A configuration with one entry per host, and ``login`` for ``host``. Helm cannot choose by path.

        Of the credential helpers, it has only those that are ``installed``, because Helm fails with any other.
        """
        logins = {entry.host: self.for_registry(entry.host, "") for entry in self.entries}
        logins |= {host: login} if login else {}
        helpers = {key: name for key, name in self.helpers.items() if name in installed and not (login and key == host)}
        config = {
            "auths": {_helm_key(key): each.docker_entry() for key, each in logins.items() if each},
            "credHelpers": {_helm_key(key): name for key, name in helpers.items() if key},
            "credsStore": None if login else helpers.get(""),
        }
        return {key: value for key, value in config.items() if value}

    def _entries_of(self, host: str) -> list[_Entry]:
        return [entry for entry in self.entries if entry.host == host and (entry.login or entry.login.unusable)]

    def _no_login(self, host: str) -> Login:
        if self.unreadable:
            return Login(advice=f"{_STORED} is not a Docker configuration in JSON: create it again", unusable=True)
        cloud = cloud_of(host)
        fix = (
            f"add {{host: {host}, cloud: {cloud}}} to registryCredentials.workloadIdentity"
            if cloud
            else f"put a user name and password into {_STORED}"
        )
        listed = any(entry.host == host and not entry.login for entry in self.entries)
        helper = self.helpers.get(host) or (self.helpers.get("") if listed else None)
        if helper:
            advice = (
                f"registryCredentials leaves this host to docker-credential-{helper} (credHelpers or credsStore), "
                f"which the operator's image does not include: {fix}"
            )
            return Login(advice=advice, unusable=True)
        return Login(advice=f"configure registryCredentials in the operator's chart: {fix}")


def _host(host: str) -> str:
    return DOCKER_HUB if normal_host(host) in _DOCKER_HUB_HOSTS else normal_host(host)


def _helm_key(host: str) -> str:
    return _DOCKER_HUB_KEY if _host(host) == DOCKER_HUB else host


def _parts(path: str) -> tuple[str, ...]:
    return tuple(filter(None, path.split("/")))


def _location(key: str) -> tuple[str, tuple[str, ...]]:
    """Host and path of a key such as registry.example/team, or https://index.docker.io/v1/."""
    host, _, path = key.strip().rpartition("://")[2].partition("/")
    parts = _parts(path)
    return _host(host), parts[1:] if parts[:1] in (("v1",), ("v2",)) else parts


def _entry(key: str, entry: Any) -> _Entry:
    host, path = _location(key)
    name = "/".join((host, *path))
    try:
        user, password, auth, refresh_token, access_token = (
            (entry.get(each) or "").strip("\r\n\0")
            for each in ("username", "password", "auth", "identitytoken", "registrytoken")
        )
        if auth:
            # It takes precedence, as in Helm and the kubelet. `echo user:password | base64` adds a line break.
            user, password = base64.b64decode(auth + "==").decode().rstrip("\r\n\0").split(":", 1)
    except AttributeError, ValueError:
        advice = f"the entry {name} in {_STORED} is damaged: give it a username and a password"
        return _Entry(host, path, Login(advice=advice, unusable=True))
    advice = f"the login for {name} has expired, was revoked, or lacks the right to read this: renew it in {_STORED}"
    return _Entry(host, path, Login(user, password, refresh_token, access_token, advice))


class Logins:
    """Chooses logins. Only the platform team's settings decide which host gets which; a release only names a host."""

    def __init__(
        self, clock: Clock, file: Path, identities: Collection[RegistryIdentity] = (), plain_http: Collection[str] = ()
    ) -> None:
        """``file``: a Docker configuration, which may be missing. It is read again for every question."""
        self._file = file
        self._clouds = {normal_host(identity.host): identity.cloud for identity in identities}
        self._tokens = {
            normal_host(identity.host): RenewingToken(
                clock, partial(_request_token, identity, "http" if identity.host in plain_http else "https")
            )
            for identity in identities
        }

    async def stored(self) -> StoredLogins:
        """What is in the Secret now."""
        return await asyncio.to_thread(StoredLogins.read, self._file)

    async def for_registry(self, host: str, path: str, *, any_port: bool = False) -> Login:
        """The login for a repository in a registry. Raises PortError if the cloud gives no token."""
        token = self._tokens.get(normal_host(host))
        if token is None:
            return (await self.stored()).for_registry(host, path, any_port=any_port)
        try:
            login = Login(*await token.get())
        except PortError as error:
            kind = RefusedError if isinstance(error, RefusedError) else UnreachableError
            msg = f"no login for {host} (registryCredentials.workloadIdentity): {error}"
            raise kind(msg) from None
        rights = _RIGHTS[self._clouds[normal_host(host)]]
        return replace(
            login, advice=f"check the name, and give {rights} to the identity of registryCredentials.workloadIdentity"
        )

    def refused(self, host: str) -> None:
        """The host has refused its login. If that is a token, the next request gets a new one."""
        if token := self._tokens.get(normal_host(host)):
            token.refused()


def _request_token(identity: RegistryIdentity, scheme: str) -> Token[tuple[str, str]]:
    return registry_login(identity, scheme)
