"""Parses a signed payload of cosign or in-toto: its type, the digests that it is about, and its source commit."""

import json
import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, Final

from lockflight.api.schema import at, list_at
from lockflight.api.signatures import SIGNATURE, SLSA_V02, SLSA_V1

IN_TOTO: Final = "application/vnd.in-toto+json"
_STATEMENT_TYPES: Final = ("https://in-toto.io/Statement/v1", "https://in-toto.io/Statement/v0.1")
_COMMIT: Final = re.compile(r"[0-9a-f]{40}|[0-9a-f]{64}")
_SHA1_LENGTH: Final = 40
_MAX_URL_LENGTH: Final = 500
_GIT_URL: Final = re.compile(
    r"(?:git\+)?(?:(?P<web>https?)://(?:[^/]*@)?(?P<host>[^/@]+)/"
    r"|(?:ssh|git)://(?:[^/]*@)?(?P<ssh>[^/@:]+)(?::\d+)?/"
    r"|[^/@:]+@(?P<scp>[^/@:]+):)"
    r"(?P<path>[^@#?]+)"
)

_Source = tuple[str, str]
"""A repository and a commit."""


@dataclass(frozen=True, slots=True)
class Claim:
    """The content of a signed payload."""

    predicate_type: str
    digests: frozenset[str]
    repository: str | None = None
    commit: str | None = None


def read_simple_signing(payload: bytes) -> Claim:
    """The payload of a signature of cosign 2. The name in it is ignored: copies keep it. Raises ValueError."""
    critical = at(json.loads(payload), "critical")
    if str(at(critical, "type")).lower() != "cosign container image signature":
        msg = "the payload is not the signature of an image"
        raise ValueError(msg)
    # The specification capitalizes this field, and cosign does not.
    digests = (at(critical, "image", name) for name in ("docker-manifest-digest", "Docker-manifest-digest"))
    return Claim(SIGNATURE, frozenset({str(next(filter(None, digests), ""))}))


def read_statement(payload_type: str, payload: bytes) -> Claim:
    """An in-toto statement. Raises ValueError."""
    statement = json.loads(payload) if payload_type == IN_TOTO else None
    predicate_type, predicate = at(statement, "predicateType"), at(statement, "predicate")
    if at(statement, "_type") not in _STATEMENT_TYPES or not isinstance(predicate_type, str):
        msg = "the payload is not an in-toto statement"
        raise ValueError(msg)
    subjects = (at(each, "digest", "sha256") for each in list_at(statement, "subject"))
    digests = frozenset(f"sha256:{subject}" for subject in subjects if subject)
    sources: set[_Source] = set()
    if predicate_type == SLSA_V1:
        sources = _sources_v1(at(predicate, "buildDefinition"))
    elif predicate_type == SLSA_V02:
        sources = _sources_v02(predicate)
    # Of several, none is taken: the wrong one could be a dependency that anybody can name.
    return Claim(predicate_type, digests, *(sources.pop() if len(sources) == 1 else ()))


def _sources_v1(definition: Any) -> set[_Source]:
    dependencies, parameters = list_at(definition, "resolvedDependencies"), at(definition, "externalParameters")
    if _is_tekton(definition):
        # The other entries are the definitions of the pipeline and its tasks.
        return _sources(each for each in dependencies if at(each, "name") == "inputs/result")
    # BuildKit, and the SLSA generator's builder for containers.
    if named := _sources([at(parameters, "configSource"), at(parameters, "source")]):
        return named
    # GitHub, Cloud Build, and GitLab say which of the dependencies they built.
    built = (at(parameters, name, "repository") for name in ("workflow", "buildConfigSource"))
    repository = _repository(next(filter(None, built), at(parameters, "source")))
    own = {source for source in _sources(dependencies) if source[0] == repository}
    return own or _sources(filter(_is_git, dependencies))


def _sources_v02(predicate: Any) -> set[_Source]:
    configuration = _sources([at(predicate, "invocation", "configSource")])
    materials = _sources(filter(_is_git, list_at(predicate, "materials")))
    if _is_tekton(predicate):
        # Its configuration is the pipeline's definition, which may be in another repository.
        return materials - configuration or materials
    return configuration or materials


def _is_tekton(definition: Any) -> bool:
    return str(at(definition, "buildType")).removeprefix("https://").startswith("tekton.dev/")


def _is_git(resource: Any) -> bool:
    """Whether the resource is a Git repository. A SHA-1 does not show that: downloaded files can have one, too."""
    uri = str(at(resource, "uri"))
    is_git_url = uri.startswith("git") or uri.partition("#")[0].endswith(".git")
    return is_git_url or bool(at(resource, "digest", "gitCommit"))


def _sources(resources: Iterable[Any]) -> set[_Source]:
    named = ((_repository(at(each, "uri")), _commit(at(each, "digest"))) for each in resources)
    return {(repository, commit) for repository, commit in named if repository and commit}


def _commit(digests: Any) -> str | None:
    # GitLab's runner writes the commit under sha256. A real SHA-256 there is that of a file.
    sha256 = str(at(digests, "sha256"))
    commit = at(digests, "gitCommit") or at(digests, "sha1") or (len(sha256) == _SHA1_LENGTH and sha256)
    return commit if isinstance(commit, str) and _COMMIT.fullmatch(commit) else None


def _repository(uri: Any) -> str | None:
    """The web address of a repository, without a login, .git, and the ref."""
    match = _GIT_URL.match(uri[: 4 * _MAX_URL_LENGTH]) if isinstance(uri, str) else None
    if match is None:
        return None
    host, path = match["host"] or match["ssh"] or match["scp"], match["path"].strip("/").removesuffix(".git")
    url = f"{match['web'] or 'https'}://{host.lower()}/{path}"
    return url if len(url) <= _MAX_URL_LENGTH else None
