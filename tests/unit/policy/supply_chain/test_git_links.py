"""Links to the comparison of two commits."""

import pytest

from lockflight.policy.supply_chain.git import comparison_url, is_same_repository

OLD, NEW = "1a2b3c4", "5d6e7f8"
GITHUB = f"https://github.com/bank/payments/compare/{OLD}...{NEW}"
GITLAB = f"https://gitlab.bank.example/retail/core/payments/-/compare/{OLD}...{NEW}"
CLOUD = f"https://bitbucket.org/bank/payments/branches/compare/{NEW}%0D{OLD}"
DATA_CENTER = f"/repos/payments/compare/commits?sourceBranch={NEW}&targetBranch={OLD}"
AZURE = f"/_git/payments/branchCompare?baseVersion=GC{OLD}&targetVersion=GC{NEW}"


@pytest.mark.parametrize(
    ("repository", "expected"),
    [
        ("https://github.com/bank/payments", GITHUB),
        ("https://github.com/bank/payments.git/", GITHUB),
        ("git@github.com:bank/payments.git", GITHUB),
        ("github.com/bank/payments", GITHUB),
        ("git+https://github.com/bank/payments.git", GITHUB),
        ("ssh://git@ssh.github.com:443/bank/payments.git", GITHUB),
        ("https://x-access-token:secret@GitHub.com/bank/payments.git?token=secret#secret", GITHUB),
        ("https://github.bank.example:8443/bank/payments", GITHUB.replace("github.com", "github.bank.example:8443")),
        ("https://gitlab-ci-token:secret@gitlab.bank.example/retail/core/payments.git", GITLAB),
        ("ssh://git@gitlab.bank.example:2222/retail/core/payments.git", GITLAB),
        ("git@gitlab.bank.example:retail/core/payments.git", GITLAB),
        ("https://gitlab.bank.example/scm/core/payments", GITLAB.replace("retail", "scm")),
        ("https://sam@bitbucket.org/bank/payments.git", CLOUD),
        ("git@bitbucket.org:bank/payments.git", CLOUD),
        ("https://git.bank.example/scm/pay/payments.git", f"https://git.bank.example/projects/PAY{DATA_CENTER}"),
        ("https://bank.example/git/scm/~sam/payments.git", f"https://bank.example/git/users/sam{DATA_CENTER}"),
        ("ssh://git@git.bank.example:7999/pay/payments.git", f"https://git.bank.example/projects/PAY{DATA_CENTER}"),
        ("https://b.example/projects/PAY/repos/payments/browse", f"https://b.example/projects/PAY{DATA_CENTER}"),
        ("https://bank@dev.azure.com/bank/Core%20IT/_git/payments", f"https://dev.azure.com/bank/Core%20IT{AZURE}"),
        ("git@ssh.dev.azure.com:v3/bank/Core%20IT/payments", f"https://dev.azure.com/bank/Core%20IT{AZURE}"),
        ("bank@vs-ssh.visualstudio.com:v3/bank/core/payments", f"https://dev.azure.com/bank/core{AZURE}"),
        ("https://bank.visualstudio.com/core/_git/payments", f"https://bank.visualstudio.com/core{AZURE}"),
        ("ssh://tfs.example:22/tfs/Default/core/_git/payments", f"https://tfs.example/tfs/Default/core{AZURE}"),
        ("http://gitea.example:3000/bank/payments.git", GITHUB.replace("s://github.com", "://gitea.example:3000")),
        ("git@codeberg.org:bank/payments.git", GITHUB.replace("github.com", "codeberg.org")),
        ("https://git.bank.example/bank/payments.git", None),
        ("javascript://github.com/bank/payments", None),
        ("javascript:alert(1)//github.com/bank/payments", None),
        ("file:///srv/github/bank/payments", None),
        ("/srv/git/payments", None),
        ("https://gitlab:123/secret@gitlab.example/bank/payments", None),
        ("https://github.com/bank/../other", None),
        ("https://[github.com/bank/payments", None),
        ("", None),
    ],
)
def test_forms_of_addresses(repository: str, expected: str | None) -> None:
    assert comparison_url(repository, OLD, NEW) == expected


def test_tags_are_compared_too() -> None:
    url = comparison_url("https://dev.azure.com/bank/core/_git/payments", "v1.0.0", "v1.2.0+7")
    assert url is not None
    assert url.endswith("?baseVersion=GTv1.0.0&targetVersion=GTv1.2.0%2B7")


@pytest.mark.parametrize("ref", ["a b", "../../other", "a/../b", "a?b", '"><script>', ""])
def test_what_is_no_commit_or_tag_gives_no_link(ref: str) -> None:
    assert comparison_url("https://github.com/bank/payments", OLD, ref) is None


def test_ssh_and_https_name_the_same_repository() -> None:
    assert is_same_repository("git@github.com:Bank/payments.git", "https://github.com/bank/payments")
    assert not is_same_repository("git@github.com:bank/cards.git", "https://github.com/bank/payments")
