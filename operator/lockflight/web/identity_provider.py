"""The client of an OpenID provider: where to log in and out, and tokens.

Authlib builds the requests and checks the claims of ID tokens, and joserfc checks their signatures. The API server
checks each token again, and only it says who somebody is.

Authlib's complete clients are not used, so that requests have the same proxy, CAs, and limits as all others. No fixed
list of scopes works: Entra ID and Keycloak refuse ``groups``, and Dex sends no groups without it. A renewed token's
``auth_time`` and ``nonce`` are not compared, so that a provider that changes them logs nobody out.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Any, Final, Literal
from urllib.parse import urlsplit

import structlog
from authlib.common.urls import add_params_to_uri
from authlib.oauth2.rfc6749.parameters import prepare_grant_uri
from authlib.oauth2.rfc7636 import create_s256_code_challenge
from authlib.oidc.core import CodeIDToken
from joserfc import jwk, jws, jwt
from joserfc.errors import ClaimError, JoseError

from lockflight.adapters import oauth
from lockflight.ports.errors import BusyError, PortError
from lockflight.web.entrance import LoginUnavailableError
from lockflight.web.sessions import LoginEndedError, Tokens

log = structlog.get_logger()

_USEFUL_SCOPES: Final = ("openid", "profile", "email", "groups", "offline_access")
_ALGORITHMS: Final = ("RS256", "RS384", "RS512", "ES256", "ES384", "ES512", "PS256", "PS384", "PS512")
"""The signatures that Kubernetes accepts."""
_CLOCK_SKEW: Final = timedelta(minutes=5)
_MAX_LOGOUT_URL: Final = 3000
"""ingress-nginx answers 502 if the headers of a response are larger than 4 KB."""
_ENDED: Final = ("invalid_grant", "interaction_required", "login_required", "consent_required", "access_denied")
"""Errors that concern the person's login, not the settings."""
_SETTINGS: Final = {
    "invalid_client": "web.oidc.clientId, and whether the secret in web.oidc.secretName has expired",
    "unauthorized_client": "web.oidc.clientId, the secret in web.oidc.secretName, and the client's grant types",
    "invalid_scope": "web.oidc.scopes",
    "not_allowed": "whether web.oidc.scopes needs offline_access",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Provider:
    """An identity provider, and the client registration there."""

    issuer: str
    client_id: str
    client_secret: str | None = field(default=None, repr=False)
    scopes: str = ""
    """Empty: those of openid, profile, email, groups, and offline_access that the provider offers."""
    token: Literal["id", "access"] = "id"  # noqa: S105  which of the two tokens
    """Which token the API server accepts: the ID token, or the access token (AKS)."""
    address: str
    """The address of the pages, such as https://lockflight.example, without a slash at the end."""


class ProviderClient:
    """Talks to the provider. Each method raises LoginUnavailableError if it is down, or the settings are wrong."""

    def __init__(self, provider: Provider, redirect_uri: str, now: Callable[[], datetime]) -> None:
        self._provider, self._redirect_uri, self._now = provider, redirect_uri, now
        self._metadata: Mapping[str, Any] = {}
        self._keys = jwk.KeySet([])
        self.host = urlsplit(provider.issuer).hostname

    async def login_url(self, state: str, nonce: str, verifier: str) -> str:
        """Where the browser logs in: the authorization code flow with PKCE."""
        metadata = await self._discover()
        return prepare_grant_uri(
            metadata["authorization_endpoint"],
            client_id=self._provider.client_id,
            response_type="code",
            redirect_uri=self._redirect_uri,
            scope=await self._scopes(),
            state=state,
            nonce=nonce,
            code_challenge=create_s256_code_challenge(verifier),
            code_challenge_method="S256",
        )

    async def logout_url(self, id_token: str) -> str | None:
        """Where the browser ends the login with the provider; None if there is no such page."""
        endpoint = (await self._discover()).get("end_session_endpoint")
        if not isinstance(endpoint, str):
            return None
        without_hint = add_params_to_uri(endpoint, {"client_id": self._provider.client_id})
        with_hint = add_params_to_uri(without_hint, {"id_token_hint": id_token})
        return with_hint if len(with_hint) <= _MAX_LOGOUT_URL else without_hint

    async def redeem(self, code: str, nonce: str, verifier: str) -> Tokens:
        """The tokens for a code. Raises LoginEndedError if the code is no longer valid."""
        answer = await self._request(
            "authorization_code", code=code, redirect_uri=self._redirect_uri, code_verifier=verifier
        )
        return await self._tokens(answer, nonce, None)

    async def refresh(self, tokens: Tokens, keep_refresh_token: Callable[[str], None]) -> Tokens:
        """New tokens. Raises LoginEndedError if the provider has ended the login.

        A provider may accept each refresh token only once, so ``keep_refresh_token`` gets the next one before anything
        else can fail.
        """
        answer = await self._request("refresh_token", refresh_token=tokens.refresh, scope=await self._scopes())
        if isinstance(next_token := answer.get("refresh_token"), str):
            keep_refresh_token(next_token)
        return await self._tokens(answer, None, tokens)

    async def _scopes(self) -> str:
        """Return the scopes to ask for. Providers refuse a login that asks for one that they do not know."""
        offered = (await self._discover()).get("scopes_supported") or _USEFUL_SCOPES
        return self._provider.scopes or " ".join(s for s in _USEFUL_SCOPES if s in offered or s == "openid")

    async def _request(self, grant_type: str, **parameters: Any) -> Mapping[str, Any]:
        metadata = await self._discover()
        methods = metadata.get("token_endpoint_auth_methods_supported") or ()
        in_body = "client_secret_post" in methods and "client_secret_basic" not in methods
        client = oauth.Client(self._provider.client_id, self._provider.client_secret, in_body)
        with _naming_the_setting():
            return await oauth.request_token(metadata["token_endpoint"], client, grant_type, **parameters)

    async def _tokens(self, answer: Mapping[str, Any], nonce: str | None, earlier: Tokens | None) -> Tokens:
        kind, id_token = self._provider.token, answer.get("id_token")
        token = answer.get(f"{kind}_token")
        if not isinstance(token, str) and earlier is not None:
            msg = f"{self.host} did not renew the {kind} token"
            raise LoginEndedError(msg)
        if not isinstance(token, str) or (earlier is None and not isinstance(id_token, str)):
            msg = f"{self.host} returned no {kind} token: check that web.oidc.scopes contains openid"
            raise LoginUnavailableError(msg)
        claims = await self._verify(id_token, nonce) if isinstance(id_token, str) else {}
        if earlier is not None and claims and claims["sub"] != earlier.subject:
            msg = f"{self.host} renewed the login for another user"
            raise LoginEndedError(msg)
        if kind == "id" and "groups" in claims.get("_claim_names", ()):
            log.warning("the user is in too many groups for a token: emit only groups assigned to the application",
                        provider=self.host, subject=claims["sub"])  # fmt: skip
        now = self._now()
        # Only the ID token is meant to be read by the client.
        expires = datetime.fromtimestamp(claims["exp"], now.tzinfo) if kind == "id" else now + oauth.lifetime(answer)
        earlier = earlier or Tokens(token, expires, subject=claims["sub"])
        refresh = answer.get("refresh_token") or earlier.refresh
        return Tokens(token, expires, refresh, id_token or earlier.id_token, earlier.subject)

    async def _verify(self, id_token: str, nonce: str | None) -> Mapping[str, Any]:
        """The claims of an ID token that the provider has signed for this client and this login."""
        issuer = (await self._discover())["issuer"]
        try:
            token = await self._decode(id_token)
            expected = {"client_id": self._provider.client_id, "nonce": nonce}
            claims = CodeIDToken(token.claims, token.header, {"iss": {"values": [issuer]}}, expected)
            claims.validate(int(self._now().timestamp()), int(_CLOCK_SKEW.total_seconds()))
        except (JoseError, ValueError) as error:
            what = f"claim {error.claim}" if isinstance(error, ClaimError) else "signature"
            msg = (
                f"the ID token from {self.host} has no valid {what}: check web.oidc.issuer, web.oidc.clientId, and "
                "the clock of the node"
            )
            raise LoginUnavailableError(msg) from None
        return claims

    async def _decode(self, id_token: str) -> jwt.Token:
        registry = jws.JWSRegistry(algorithms=_ALGORITHMS, strict_check_header=False)
        registry.max_header_length = registry.max_payload_length = oauth.MAX_ANSWER_BYTES
        with suppress(JoseError, ValueError):
            return jwt.decode(id_token, self._keys, registry=registry)
        # Providers replace their keys without notice. The token is from the provider, so nobody else can cause this.
        url = (await self._discover())["jwks_uri"]
        with _naming_the_setting():
            document = await oauth.get_document(url)
        keys = []
        for key in document.get("keys") or ():
            with suppress(JoseError, ValueError, KeyError, TypeError):
                keys.append(jwk.import_key(key))
        self._keys = jwk.KeySet(keys)
        return jwt.decode(id_token, self._keys, registry=registry)

    async def _discover(self) -> Mapping[str, Any]:
        if self._metadata:
            return self._metadata
        issuer = self._provider.issuer.rstrip("/")
        with _naming_the_setting():
            metadata = await oauth.get_document(f"{issuer}/.well-known/openid-configuration")
        for name in ("issuer", "authorization_endpoint", "token_endpoint", "jwks_uri"):
            if not isinstance(metadata.get(name), str):
                msg = f"the configuration of {issuer} has no {name}: check web.oidc.issuer"
                raise LoginUnavailableError(msg)
        if metadata["issuer"].rstrip("/") != issuer:
            # Entra ID says {tenantid} for the issuers common and organizations.
            right = metadata["issuer"].replace("{tenantid}", "TENANT-ID")
            msg = f"{issuer} issues tokens under another name: set web.oidc.issuer to {right}"
            raise LoginUnavailableError(msg)
        self._metadata = metadata
        return metadata


def advice(code: str, description: str) -> str:
    """What the platform team has to check after this error of the provider; empty if it is not about settings."""
    # Entra ID reports an unknown scope as invalid_client.
    setting = _SETTINGS.get("invalid_scope" if description.startswith("AADSTS650053") else code)
    return f"the platform team has to check {setting}" if setting else ""


@contextmanager
def _naming_the_setting() -> Iterator[None]:
    """Turns the errors of a request into those of a login."""
    try:
        yield
    except oauth.OAuthError as error:
        reason = f"{error}: {error.description.splitlines()[0][:300].rstrip('.')}" if error.description else str(error)
        if error.code in _ENDED:
            raise LoginEndedError(reason) from None
        fix = advice(error.code, error.description) or "the platform team has to check web.oidc.issuer"
        msg = f"{reason}; {fix}"
        raise LoginUnavailableError(msg) from None
    except PortError as error:
        msg = f"{error} (the provider is set in web.oidc.issuer)"
        raise LoginUnavailableError(msg, error.retry_after if isinstance(error, BusyError) else None) from None
