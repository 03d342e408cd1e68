"""Turns the pod's workload identity into passwords and keys, with the vendors' SDKs. Everything here blocks.

An SDK is imported when it is first needed. None of them searches for other credentials, such as the node's. All of them
send their requests through ``_Transport``, so they use the same proxy and CAs as the rest of the operator. Messages are
made from what it saw, and never from an SDK's errors, which may quote a token.

``PersonalAwsLogin`` is the exception: it is for commands, and the operator never uses it.
"""

# botocore has no type annotations.
# mypy: disable-error-code="import-untyped"

import base64
import json
import logging
import os
import re
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from http import HTTPStatus
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import requests
from requests.adapters import HTTPAdapter

from lockflight.adapters import network
from lockflight.adapters.answers import explain_page, rate_limit
from lockflight.adapters.tokens import Token
from lockflight.memory import files
from lockflight.policy.plans.registries import Cloud, RegistryIdentity, ecr_region
from lockflight.ports.errors import PortError, RefusedError, UnreachableError

_SECONDS: Final = 10.0
_ACR_USER: Final = "00000000-0000-0000-0000-000000000000"
_ACR_SCOPE: Final = "https://containerregistry.azure.net/.default"
"""Only registries accept a token for this scope. It is the same in all of Azure's clouds."""
_AZURE_CLIENT: Final = "azure.workload.identity/client-id in serviceAccount.annotations"
_ERROR_CODE: Final = re.compile(r'(AADSTS[0-9]{1,9})|(?:<Code>|"(?:__type|code)": ?"(?:[\w.]+#)?)([A-Za-z_]{3,50})[<"]')
_THROTTLED: Final = ("Throttling", "ThrottlingException")
"""AWS reports a rate limit with status 400."""
_NO_REGION: Final = "no-such-region"
"""botocore makes its default endpoint from the region, which tells that one from an endpoint that somebody chose."""

for _sdk in ("azure", "botocore", "google.auth", "msal"):
    # They log the bodies of answers at level debug.
    logging.getLogger(_sdk).setLevel(logging.CRITICAL)


@dataclass(frozen=True, slots=True)
class AwsKeys:
    """Temporary keys of an IAM role."""

    access_key: str = field(repr=False)
    secret_key: str = field(repr=False)
    session_token: str = field(repr=False)


def registry_login(identity: RegistryIdentity, scheme: str) -> Token[tuple[str, str]]:
    """User name and password for a registry. Raises PortError."""
    if identity.cloud is Cloud.AWS:
        return _ecr_login(identity.host)
    return _acr_login(identity.host, scheme) if identity.cloud is Cloud.AZURE else _google_login()


# AWS


def aws_keys(region: str) -> Token[AwsKeys]:
    """Keys by IRSA or else by EKS Pod Identity, in the order of AWS's own tools. Raises PortError."""
    if os.environ.get("AWS_WEB_IDENTITY_TOKEN_FILE") and os.environ.get("AWS_ROLE_ARN"):
        return _assume_role(os.environ.get("AWS_REGION") or region)
    if os.environ.get("AWS_CONTAINER_CREDENTIALS_FULL_URI"):
        return _ask_pod_identity_agent()
    msg = (
        "the operator's pod has no identity in AWS: set eks.amazonaws.com/role-arn in serviceAccount.annotations of "
        "its chart, or create a Pod Identity association, and then restart the pod"
    )
    raise RefusedError(msg)


class PersonalAwsLogin:
    """The login of whoever runs a command, found as AWS's own tools do: variables, profiles, single sign-on, roles."""

    def __init__(self, *, unattended: bool) -> None:
        """An ``unattended`` login asks neither the person for a code, nor the network for the role of this machine."""
        self._unattended = unattended
        self._credentials: Any = None
        self._finding = threading.Lock()

    def keys(self) -> AwsKeys:
        """Keys that are valid now. Raises RefusedError."""
        fix = "log in as for the AWS command line, such as with aws sso login and AWS_PROFILE, or give --archive-keys"
        try:
            import botocore.session
            from botocore.exceptions import BotoCoreError, ClientError
        except ImportError:
            msg = "the library for AWS is not installed: pip install 'lockflight[aws]', or give --archive-keys"
            raise RefusedError(msg) from None
        try:
            with self._finding:
                self._credentials = self._credentials or self._find(botocore.session.Session())
            keys = self._credentials.get_frozen_credentials() if self._credentials else None
        except (BotoCoreError, ClientError, RuntimeError) as error:
            msg = f"your login for AWS cannot be used ({error}): {fix}"
            raise RefusedError(msg) from None
        if keys is None:
            msg = f"no login for AWS was found: {fix}"
            raise RefusedError(msg)
        return AwsKeys(keys.access_key, keys.secret_key, keys.token or "")

    def _find(self, session: Any) -> Any:
        if self._unattended:
            if _needs_code(session):
                msg = "your profile for AWS asks for a code: to enter it, name the bucket with --archive"
                raise RefusedError(msg)
            session.get_component("credential_provider").remove("iam-role")
        return session.get_credentials()


def _needs_code(session: Any) -> bool:
    """Whether the profile, or one from which it gets its keys, assumes a role with a second factor."""
    profile, others = session.get_scoped_config(), dict(session.full_config["profiles"])
    while "role_arn" in profile:
        if "mfa_serial" in profile:
            return True
        profile = others.pop(profile.get("source_profile"), {})
    return False


def personal_s3_endpoint() -> str | None:
    """The store that whoever runs a command has chosen for AWS's own tools, if any. It asks no server.

    Raises ValueError if their settings cannot be used.
    """
    try:
        import botocore.session
        from botocore.config import Config
        from botocore.exceptions import BotoCoreError
    except ImportError:
        return os.environ.get("AWS_ENDPOINT_URL_S3") or os.environ.get("AWS_ENDPOINT_URL") or None
    # With these, botocore looks neither for keys, nor for the region of this machine.
    config = Config(signature_version=botocore.UNSIGNED, defaults_mode="legacy")
    try:
        endpoint: str = botocore.session.Session().create_client("s3", _NO_REGION, config=config).meta.endpoint_url
    except (BotoCoreError, ValueError) as error:
        msg = f"your settings for AWS cannot be used ({error}): correct them, or give --archive-endpoint"
        raise ValueError(msg) from None
    return None if _NO_REGION in endpoint else endpoint


def _assume_role(region: str) -> Token[AwsKeys]:
    advice = "check eks.amazonaws.com/role-arn in serviceAccount.annotations, and the role's trust policy"
    with _token_service("aws", advice) as session:
        keys = _aws_client("sts", region, session).assume_role_with_web_identity(
            RoleArn=os.environ["AWS_ROLE_ARN"],
            RoleSessionName=os.environ.get("AWS_ROLE_SESSION_NAME") or "lockflight",
            WebIdentityToken=_mounted_token("AWS_WEB_IDENTITY_TOKEN_FILE"),
        )["Credentials"]
        return Token(
            AwsKeys(keys["AccessKeyId"], keys["SecretAccessKey"], keys["SessionToken"]), _until(keys["Expiration"])
        )


def _ask_pod_identity_agent() -> Token[AwsKeys]:
    advice = "check the Pod Identity association of the account in serviceAccount.name, and the role's trust policy"
    with _token_service("aws", advice, on_node="the add-on eks-pod-identity-agent") as session:
        from botocore.utils import ContainerMetadataFetcher, parse_timestamp

        keys = ContainerMetadataFetcher(_AwsSession(session)).retrieve_full_uri(
            os.environ["AWS_CONTAINER_CREDENTIALS_FULL_URI"],
            {"Authorization": _mounted_token("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")},
        )
        expiry = parse_timestamp(keys["Expiration"])
        return Token(AwsKeys(keys["AccessKeyId"], keys["SecretAccessKey"], keys["Token"]), _until(expiry))


def aws_signature(keys: AwsKeys, service: str, region: str, request: tuple[str, str, bytes]) -> dict[str, str]:
    """The headers that sign a request, given as method, URL, and body, with Signature Version 4. Does not block."""
    from botocore.auth import SigV4Auth
    from botocore.awsrequest import AWSRequest
    from botocore.credentials import Credentials

    method, url, body = request
    signed = AWSRequest(method, url, data=body)
    SigV4Auth(Credentials(keys.access_key, keys.secret_key, keys.session_token), service, region).add_auth(signed)
    return dict(signed.headers)


def _ecr_login(host: str) -> Token[tuple[str, str]]:
    region = ecr_region(host) or os.environ.get("AWS_REGION")
    if not region:
        msg = "its name contains no region of AWS: set AWS_REGION in extraEnv of the operator's chart"
        raise RefusedError(msg)
    keys = aws_keys(region).value
    with _token_service(
        "aws", "allow ecr:GetAuthorizationToken to the role of the operator's serviceAccount"
    ) as session:
        answer = _aws_client("ecr", region, session, keys).get_authorization_token()["authorizationData"][0]
        user, _, password = base64.b64decode(answer["authorizationToken"]).decode().partition(":")
        return Token((user, password), _until(answer["expiresAt"]))


def _aws_client(service: str, region: str, session: requests.Session, keys: AwsKeys | None = None) -> Any:
    import botocore.session
    from botocore.config import Config

    client = botocore.session.Session().create_client(
        service,
        region,
        aws_access_key_id=keys and keys.access_key,
        aws_secret_access_key=keys and keys.secret_key,
        aws_session_token=keys and keys.session_token,
        config=Config(
            signature_version=None if keys else botocore.UNSIGNED,
            retries={"total_max_attempts": 1},
            defaults_mode="legacy",
            proxies={},
        ),
    )
    client.meta.events.register("before-send", _AwsSession(session).send)
    return client


class _AwsSession:
    """Sends botocore's requests."""

    def __init__(self, session: requests.Session) -> None:
        self._session = session

    def send(self, request: Any, **_: object) -> Any:
        from botocore.awsrequest import AWSResponse

        answer = self._session.request(request.method, request.url, headers=dict(request.headers), data=request.body)
        return AWSResponse(request.url, answer.status_code, answer.headers, _AwsBody(answer.content))


@dataclass(frozen=True, slots=True)
class _AwsBody:
    content: bytes

    def stream(self) -> Iterator[bytes]:
        yield self.content


# Azure


def entra_token(scope: str) -> Token[str]:
    """An access token of the pod's workload identity. Raises PortError."""
    if not all(map(os.environ.get, ("AZURE_CLIENT_ID", "AZURE_TENANT_ID", "AZURE_FEDERATED_TOKEN_FILE"))):
        msg = (
            "the operator's pod has no identity in Azure: enable workload identity for the cluster, set "
            f"{_AZURE_CLIENT} of the operator's chart, and then restart the pod"
        )
        raise RefusedError(msg)
    _mounted_token("AZURE_FEDERATED_TOKEN_FILE")
    with _token_service("azure", f"check {_AZURE_CLIENT}, and the identity's federated credential") as session:
        from azure.core.pipeline.transport import RequestsTransport
        from azure.identity import WorkloadIdentityCredential

        transport = RequestsTransport(session=session, session_owner=False)
        credential = WorkloadIdentityCredential(transport=transport, retry_total=0, disable_instance_discovery=True)
        token = credential.get_token(scope)
        return Token(token.token, _until(datetime.fromtimestamp(token.expires_on, UTC)))


def _acr_login(host: str, scheme: str) -> Token[tuple[str, str]]:
    """Exchange a token of Entra for a login to Azure's registry, as in docs/AAD-OAuth.md of github.com/Azure/acr."""
    entra = entra_token(_ACR_SCOPE)
    with _token_service("azure", f"give the role AcrPull to the identity that {_AZURE_CLIENT} names") as session:
        form = {
            "grant_type": "access_token",
            "service": host,
            "tenant": os.environ["AZURE_TENANT_ID"],
            "access_token": entra.value,
        }
        password = session.post(f"{scheme}://{host}/oauth2/exchange", data=form).json()["refresh_token"]
        return Token((_ACR_USER, password), _acr_lifetime(password))


def _acr_lifetime(token: str) -> timedelta:
    """Return the token's lifetime from its JWT claims, because the answer names no expiry."""
    try:
        claims = json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))
        return _until(datetime.fromtimestamp(claims["exp"], UTC))
    except LookupError, ValueError, TypeError:
        return timedelta(hours=1)


# Google


def _google_login() -> Token[tuple[str, str]]:
    token = google_token()
    return Token(("oauth2accesstoken", token.value), token.lifetime)


def google_token() -> Token[str]:
    """An access token of the pod's workload identity. Raises PortError."""
    advice = (
        "check iam.gke.io/gcp-service-account in serviceAccount.annotations, and its roles/iam.workloadIdentityUser"
    )
    with _token_service("google", advice, on_node="Workload Identity Federation for GKE") as session:
        from google.auth.compute_engine import Credentials
        from google.auth.transport.requests import Request

        credentials: Any = Credentials()  # type: ignore[no-untyped-call]
        credentials.refresh(Request(session))
        return Token(str(credentials.token), _until(credentials.expiry.replace(tzinfo=UTC)))


# For all clouds


def _until(expiry: datetime) -> timedelta:
    return expiry - datetime.now(UTC)


def _mounted_token(variable: str) -> str:
    """The service account's token. It is read every time, because the kubelet replaces it."""
    try:
        return files.read_key(Path(os.environ[variable]))
    except KeyError, OSError:
        msg = f"the operator cannot read the token file that {variable} names: restart its pod, or correct extraEnv"
        raise RefusedError(msg) from None


@contextmanager
def _token_service(extra: str, advice: str, *, on_node: str = "") -> Iterator[requests.Session]:
    """A session for one SDK. Whatever goes wrong in the block is raised as a PortError.

    ``advice`` says what to do about a refusal. ``on_node`` names what provides the service, if it runs on the node.
    """
    transport = None
    try:
        with requests.Session() as session:
            session.trust_env = False
            transport = _Transport(advice, on_node)
            session.mount("http://", transport)
            session.mount("https://", transport)
            yield session
    except PortError:
        raise
    except ImportError:
        msg = (
            f"the library for this cloud is not installed: use Lockflight's image, or pip install 'lockflight[{extra}]'"
        )
        raise RefusedError(msg) from None
    except network.NetworkError as error:
        raise UnreachableError(str(error)) from None
    except Exception as error:  # noqa: BLE001  each SDK has errors of its own, and some wrap ours
        if transport is not None and transport.failure is not None:
            raise transport.failure from None
        source = f"the token service {transport.host}" if transport and transport.host else "the cloud's library"
        msg = f"{source} returned no usable token ({type(error).__name__}): {advice}"
        raise UnreachableError(msg) from None


class _Transport(HTTPAdapter):
    """Raises PortError for anything but a proper answer, so that no SDK repeats a request or follows a redirect."""

    def __init__(self, advice: str, on_node: str) -> None:
        self._advice = advice
        self._on_node = on_node
        self._context = network.new_tls_context()
        self.host = ""
        """Where the last request went."""
        self.failure: PortError | None = None
        super().__init__()

    def init_poolmanager(self, *arguments: Any, **options: Any) -> None:
        super().init_poolmanager(*arguments, **options, ssl_context=self._context)

    def proxy_manager_for(self, proxy: str, **options: Any) -> Any:
        return super().proxy_manager_for(proxy, **options, ssl_context=self._context, proxy_ssl_context=self._context)

    def cert_verify(self, *_: Any, **__: Any) -> None:
        """Do nothing: the TLS context verifies, and the default would add the CAs of certifi to it."""

    def send(self, request: requests.PreparedRequest, *_: Any, **__: Any) -> requests.Response:
        url = request.url or ""
        self.host = urlsplit(url).netloc.rpartition("@")[2]
        try:
            proxy = None if self._on_node else network.proxy_for(url)
            answer = super().send(request, timeout=_SECONDS, proxies={"all": proxy} if proxy else {})
            self.failure = self._failure_in(url, answer)
        except OSError as error:
            check = f"check {self._on_node}" if self._on_node else "check proxy.url"
            self.failure = UnreachableError(
                network.explain(error, url)
                or f"the token service {self.host} cannot be reached ({type(error).__name__}): {check}, and "
                "networkPolicy in the operator's chart"
            )
        if self.failure is not None:
            raise self.failure
        return answer

    def _failure_in(self, url: str, answer: requests.Response) -> PortError | None:
        status, service = answer.status_code, f"the token service {self.host}"
        match = _ERROR_CODE.search(answer.text) if status != HTTPStatus.OK else None
        code = (match[1] or match[2]) if match else ""
        if status == HTTPStatus.TOO_MANY_REQUESTS or code in _THROTTLED:
            return rate_limit(service, answer.headers.get("Retry-After"))
        if not self._on_node and (page := explain_page(url, status, answer.content)):
            return UnreachableError(page)
        if status == HTTPStatus.OK:
            return None
        said = f"HTTP {status}, {code}" if code else f"HTTP {status}"
        if HTTPStatus.BAD_REQUEST <= status < HTTPStatus.INTERNAL_SERVER_ERROR:
            return RefusedError(f"{service} refuses the operator's identity ({said}): {self._advice}")
        return UnreachableError(f"{service} fails ({said}): the operator tries again; if this lasts, {self._advice}")
