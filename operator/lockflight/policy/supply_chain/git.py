"""The addresses of Git repositories, links to their commits, and the patterns for their branches and tags."""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Final, NamedTuple
from urllib.parse import quote, unquote, urlsplit

from lockflight.api.environment import Entry

_SCP: Final = re.compile(r"(?:[^/@:]+@)?(?P<host>[^/@:]+):(?P<path>.+)")
"""The short form of an SSH address, such as git@github.com:bank/payments.git."""
_HOST: Final = re.compile(r"[a-z0-9]([a-z0-9.-]*[a-z0-9])?")
_REF: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._+/-]*")
_SEGMENT: Final = re.compile(r"[A-Za-z0-9._+~-]+")
_COMMIT: Final = re.compile(r"[0-9a-fA-F]{7,64}")
_SSH_HOSTS: Final = {
    "ssh.github.com": "github.com",
    "altssh.gitlab.com": "gitlab.com",
    "altssh.bitbucket.org": "bitbucket.org",
}
_BITBUCKET_SSH_PORT: Final = 7999
_MAX_URL: Final = 1024


@dataclass(frozen=True, slots=True)
class _Repository:
    """The web page of a repository, and the form of its comparisons."""

    page: str
    form: str


_GITHUB: Final = "/compare/{base}...{head}"
"""Also that of Gitea and Forgejo."""
_GITLAB: Final = "/-/compare/{base}...{head}"
_BITBUCKET_CLOUD: Final = "/branches/compare/{head}%0D{base}"
_BITBUCKET_DATA_CENTER: Final = "/compare/commits?sourceBranch={head}&targetBranch={base}"
_AZURE: Final = "/branchCompare?baseVersion={base}&targetVersion={head}"


def comparison_url(repository: str, base: str, head: str) -> str | None:
    """The page that compares two commits or tags; None if the address does not show the kind of server.

    It is always an HTTP or HTTPS address, without the credentials, query, or fragment of ``repository``.
    """
    found = _parse(repository)
    if found is None or not all(_REF.fullmatch(ref) and ".." not in ref for ref in (base, head)):
        return None
    if found.form == _AZURE:
        base, head = (f"{'GC' if _COMMIT.fullmatch(ref) else 'GT'}{ref}" for ref in (base, head))
    url = found.page + found.form.format(base=quote(base), head=quote(head))
    return url if len(url) <= _MAX_URL else None


def is_same_repository(one: str, other: str) -> bool:
    """Whether both addresses name one repository, such as by SSH and by HTTPS."""
    first, second = _parse(one), _parse(other)
    return first.page.lower() == second.page.lower() if first and second else one == other


def repository_name(address: str) -> str | None:
    """``HOST/OWNER/NAME`` in lower case, without login and port. None if it is not the address of a repository."""
    found = _split(address)
    if found is None or not all(_SEGMENT.fullmatch(part) for part in found.parts):
        return None
    return "/".join((_SSH_HOSTS.get(found.host, found.host), *found.parts)).lower().removesuffix(".git")


def is_among_repositories(address: str, repositories: Sequence[str]) -> bool:
    """Whether the address names one of the repositories, however either is spelled."""
    name = repository_name(address)
    return name is not None and name in map(repository_name, repositories)


def without_login(address: str) -> str:
    """The address for people to read: CI systems put tokens into it."""
    return re.sub(r"(?<=://).*@", "", address).partition("?")[0]


class _Address(NamedTuple):
    scheme: str
    host: str
    port: int | None
    parts: Sequence[str]


def _split(address: str) -> _Address | None:
    address = address.strip().removeprefix("git+")
    if "://" not in address:
        short = _SCP.fullmatch(address)
        address = f"ssh://{short['host']}/{short['path']}" if short else f"https://{address}"
    try:
        url = urlsplit(address)
        host, port = url.hostname or "", url.port
    except ValueError:
        return None
    parts = [unquote(part) for part in url.path.rstrip("/").removesuffix(".git").split("/") if part]
    # A password with a slash ends up in the path, followed by its @.
    odd_path = len(parts) < 2 or any(part in (".", "..") or "@" in part for part in parts)
    if url.scheme not in ("http", "https", "ssh", "git") or not _HOST.fullmatch(host) or odd_path:
        return None
    return _Address(url.scheme, host, port, parts)


def _parse(address: str) -> _Repository | None:
    if (found := _split(address)) is None:
        return None
    scheme, host, port, parts = found
    if scheme in ("http", "https"):
        server = f"{scheme}://{host}{f':{port}' if port else ''}"
        return _by_web_path(server, parts) or _by_host(server, host, parts)
    return _by_ssh_address(_SSH_HOSTS.get(host, host), port, parts)


def _by_web_path(server: str, parts: Sequence[str]) -> _Repository | None:
    """Azure DevOps and Bitbucket Data Center have paths of their own, whatever the host is called."""
    host = urlsplit(server).hostname or ""
    if _words(host) & {"github", "gitlab", "gitea", "forgejo", "codeberg"} or host == "bitbucket.org":
        return None
    match parts:
        case [*_, "_git", _]:
            return _Repository(_page(server, parts), _AZURE)
        case [*context, "scm", project, name]:
            return _data_center(server, context, project, name)
        case [*_, "projects" | "users", _, "repos", _]:
            return _Repository(_page(server, parts), _BITBUCKET_DATA_CENTER)
        case [*page, "browse"] if page[-2:-1] == ["repos"]:
            return _by_web_path(server, page)
    return None


def _by_ssh_address(host: str, port: int | None, parts: Sequence[str]) -> _Repository | None:
    server = f"https://{host}"
    on_premises = host != "bitbucket.org" and (port == _BITBUCKET_SSH_PORT or _words(host) & {"bitbucket", "stash"})
    match parts:
        case ["v3", organization, project, name] if host in ("ssh.dev.azure.com", "vs-ssh.visualstudio.com"):
            return _Repository(_page("https://dev.azure.com", (organization, project, "_git", name)), _AZURE)
        case [project, name] if on_premises:
            return _data_center(server, (), project, name)
        case [*_, "_git", _]:
            return _Repository(_page(server, parts), _AZURE)
    return _by_host(server, host, parts)


def _by_host(server: str, host: str, parts: Sequence[str]) -> _Repository | None:
    words, page = _words(host), _page(server, parts)
    if "gitlab" in words:
        return None if "-" in parts else _Repository(page, _GITLAB)
    if len(parts) != 2:
        return None
    if host == "bitbucket.org":
        return _Repository(page, _BITBUCKET_CLOUD)
    return _Repository(page, _GITHUB) if words & {"github", "ghe", "gitea", "forgejo", "codeberg"} else None


def _data_center(server: str, context: Sequence[str], project: str, name: str) -> _Repository:
    owner = ("users", project[1:]) if project.startswith("~") else ("projects", project.upper())
    return _Repository(_page(server, (*context, *owner, "repos", name)), _BITBUCKET_DATA_CENTER)


def _words(host: str) -> frozenset[str]:
    return frozenset(re.split(r"[.-]", host))


def _page(server: str, parts: Sequence[str]) -> str:
    return "/".join((server, *(quote(part, safe="") for part in parts)))


# Which branches a pattern stands for, and which tags name a version.


_NOT_IN_A_BRANCH: Final = re.compile(r"[\x00-\x20\x7f~^:?*\[\\]|\.\.|@\{|(^|/)[./]|[./]$")
"""What Git forbids in a name. A server might read ``hotfix/../main`` or ``hotfix/a~1`` as something else."""


def is_pattern(branch: str) -> bool:
    """Whether it has a ``*``, which stands for any text, including slashes."""
    return "*" in branch


def is_covered(pattern: str, patterns: Iterable[str]) -> bool:
    """Whether one of ``patterns`` matches every branch that ``pattern`` does."""
    return any(fnmatchcase(pattern, re.sub(r"[?\[]", r"[\g<0>]", each)) for each in patterns)


def matches_branch(branch: str | None, patterns: Iterable[str]) -> bool:
    """Whether the branch is listed, by its name or by a pattern."""
    if not branch:
        return False
    is_valid = _NOT_IN_A_BRANCH.search(branch) is None
    return is_covered(branch, (each for each in patterns if is_valid or not is_pattern(each)))


def listed_branches(entry: Entry) -> tuple[str, ...]:
    """``branches`` with ``fixBranches``; empty if any branch may enter."""
    return (*entry.branches, *(entry.fix_branches or ())) if entry.branches else ()


def is_fix_branch(branch: str | None, entry: Entry) -> bool:
    """Whether only ``fixBranches`` admits the branch."""
    return matches_branch(branch, listed_branches(entry)) and not matches_branch(branch, entry.branches or ())


def version_tags(application: str, version: str) -> tuple[str, ...]:
    """The tags that name this version. In a repository with several applications, they begin with its name."""
    prefixes = ("", *(f"{application}{separator}" for separator in "-/@" if application))
    return tuple(f"{prefix}{letter}{version}" for prefix in prefixes for letter in ("v", ""))
