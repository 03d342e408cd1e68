"""A real Gitea on loopback, from GITEA or PATH. People act on a repository as on ``FakeRepository``."""

import base64
import getpass
import itertools
import json
import os
import shutil
import subprocess
import tempfile
import time
import urllib.error
import urllib.request
from contextlib import contextmanager
from pathlib import Path

from lockflight.devcluster.state import free_port, listening
from lockflight.ports.git_servers import Decision
from tests.waiting import eventually

ADMIN, CONNECTOR, PASSWORD = "founder", "connector", "only-for-tests"
_SETTINGS = """
WORK_PATH = {folder}
[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = {port}
ROOT_URL = http://127.0.0.1:{port}/
DISABLE_SSH = true
OFFLINE_MODE = true
[database]
DB_TYPE = sqlite3
SQLITE_JOURNAL_MODE = WAL
[security]
INSTALL_LOCK = true
PASSWORD_HASH_ALGO = pbkdf2_v1
[oauth2]
ENABLED = false
[cron]
ENABLED = false
[cron.update_checker]
ENABLED = false
[actions]
ENABLED = false
[indexer]
ISSUE_INDEXER_TYPE = db
[queue]
TYPE = channel
BATCH_LENGTH = 1
[log]
LEVEL = Error
"""


@contextmanager
def running_gitea():
    program = os.environ.get("GITEA") or shutil.which("gitea")
    assert program, "Gitea 1.25 is missing: put it on PATH, or name it in GITEA"
    # Gitea does not run as root, and other users cannot enter pytest's folders.
    account = {"user": "nobody", "extra_groups": []} if os.geteuid() == 0 else {}
    with tempfile.TemporaryDirectory(prefix="gitea-") as name:
        folder, port = Path(name), free_port()
        (folder / "app.ini").write_text(_SETTINGS.format(folder=folder, port=port))
        for path in (folder, folder / "app.ini") if account else ():
            shutil.chown(path, "nobody")
        user = account.get("user") or getpass.getuser()
        options = {"env": {"PATH": os.environ["PATH"], "HOME": name, "USER": user}, "cwd": folder, **account}
        command = [program, "--config", str(folder / "app.ini")]
        admin = ["--admin", "--username", ADMIN, "--password", PASSWORD, "--email", f"{ADMIN}@bank.example"]
        for arguments in (["migrate"], ["admin", "user", "create", *admin]):
            done = subprocess.run([*command, *arguments], capture_output=True, text=True, check=False, **options)
            assert done.returncode == 0, done.stdout + done.stderr
        with subprocess.Popen([*command, "web"], **options) as process:
            try:
                eventually(lambda: process.poll() is not None or listening(port), "Gitea")
                yield Gitea(port)
            finally:
                process.kill()


class Gitea:
    """Accounts come into being when they first act. Their addresses are ACCOUNT@bank.example."""

    def __init__(self, port):
        self.host = f"127.0.0.1:{port}"
        self.api_url = f"http://{self.host}/api/v1"
        self._accounts = {ADMIN}
        self._numbers = itertools.count(1)
        self.call("POST", "/orgs", {"username": "bank"})
        self.token = self.new_token(CONNECTOR, "read:repository", "read:issue")
        """The connector's: it can read every repository, with the least rights."""

    def create(self, folder, name=None):
        """A private repository ``bank/NAME`` with one commit on ``main``, and its clone in ``folder``."""
        return GiteaRepository(self, name or f"payments{next(self._numbers)}", folder)

    def account(self, name):
        if name not in self._accounts:
            user = {"username": name, "email": f"{name}@bank.example", "password": PASSWORD}
            self.call("POST", "/admin/users", {**user, "must_change_password": False})
            self._accounts.add(name)
        return name

    def new_token(self, account, *scopes):
        body = {"name": f"token{next(self._numbers)}", "scopes": scopes}
        return self.call("POST", f"/users/{account}/tokens", body, by=account)["sha1"]

    def login(self, account):
        return "Basic " + base64.b64encode(f"{self.account(account)}:{PASSWORD}".encode()).decode()

    def call(self, method, path, body=None, by=ADMIN):
        headers = {"Authorization": self.login(by), "Content-Type": "application/json"}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.api_url + path, data, headers, method=method)  # noqa: S310
        try:
            with urllib.request.urlopen(request, timeout=120) as response:  # noqa: S310
                return json.loads(response.read() or "null")
        except urllib.error.HTTPError as error:
            error.add_note(error.read().decode())
            raise


class GiteaRepository:
    """Everybody has write access, except ``readers``. Each act returns when Gitea has logged it."""

    def __init__(self, gitea, name, folder):
        self.gitea, self.path, self.folder = gitea, f"bank/{name}", folder
        self.url = f"http://{gitea.host}/{self.path}"
        self.readers = {CONNECTOR}
        self.branches = {}
        self._members, self._pulls, self._files = {ADMIN}, {}, itertools.count()
        gitea.call("POST", "/orgs/bank/repos", {"name": name, "private": True, "default_branch": "main"})
        styles = (
            "manual_merge",
            "merge_commits",
            "rebase",
            "rebase_explicit",
            "squash_merge",
            "fast_forward_only_merge",
        )
        self.call("PATCH", "", {"has_pull_requests": True, **{f"allow_{style}": True for style in styles}})
        self._member(CONNECTOR)
        folder.mkdir(parents=True, exist_ok=True)
        self.git("init", "--quiet", "--initial-branch=main")
        self.git("remote", "add", "origin", self.url)
        self.first = self.push("main", ADMIN)

    def call(self, method, path, body=None, by=ADMIN):
        return self.gitea.call(method, f"/repos/{self.path}{path}", body, self._member(by))

    def git(self, *arguments, by=ADMIN, **variables):
        """Run git in the clone."""
        names = {"NAME": by, "EMAIL": f"{by}@bank.example"}
        environment = {
            "PATH": os.environ["PATH"],
            "GIT_CONFIG_COUNT": "1",
            "GIT_CONFIG_KEY_0": "http.extraHeader",
            "GIT_CONFIG_VALUE_0": f"Authorization: {self.gitea.login(self._member(by))}",
            **{f"GIT_{role}_{key}": value for role in ("AUTHOR", "COMMITTER") for key, value in names.items()},
            **variables,
        }
        done = subprocess.run(["git", *arguments], cwd=self.folder, env=environment, capture_output=True, check=False)
        assert done.returncode == 0, (done.stdout + done.stderr).decode()
        return done.stdout.decode().strip()

    def push(self, branch, by, *, written_by=None, co_authors=(), files=None):
        """Push a new commit with ``files`` (text by name), or with some new file. A new branch starts at ``main``."""
        if parent := self.branches.get(branch) or self.branches.get("main"):
            self.git("checkout", "--quiet", "--detach", parent)
        self.write(files)
        trailers = "".join(f"\nCo-authored-by: {name} <{name}@bank.example>" for name in co_authors)
        self.git("commit", "--quiet", "--message", f"Change {branch}\n{trailers}", by=written_by or by)
        return self.move(branch, self.git("rev-parse", "HEAD"), by)

    def write(self, files=None):
        number = next(self._files)
        for name, text in (files or {f"file-{number}": f"content {number}\n"}).items():
            (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / name).write_text(text)
        self.git("add", "--all")

    def move(self, branch, sha, by):
        """Create a branch, or push to it with force."""
        is_open = [number for number, (source, _) in self._pulls.items() if source == branch]
        before = {number: self._last_push(number) for number in is_open}
        self.git("push", "--quiet", "--force", "origin", f"{sha}:refs/heads/{branch}", by=by)
        self._logged(branch, sha)
        eventually(lambda: all(self._last_push(number) > seen for number, seen in before.items()), "the timeline")
        return sha

    def tag(self, name, sha):
        """An annotated tag; an existing one is moved."""
        self.git("tag", "--force", "--annotate", "--message", name, name, sha)
        self.git("push", "--quiet", "--force", "origin", f"refs/tags/{name}")

    def open(self, branch, by, base="main"):
        number = self.call("POST", "/pulls", {"title": f"Merge {branch}", "head": branch, "base": base}, by)["number"]
        self._pulls[number] = (branch, base)
        return number

    def retarget(self, number, base):
        _next_second()
        self.call("PATCH", f"/pulls/{number}", {"base": base})
        self._pulls[number] = (self._pulls[number][0], base)

    def review(self, number, by, decision=Decision.APPROVED):
        _next_second()
        event = "APPROVED" if decision is Decision.APPROVED else "REQUEST_CHANGES"
        self.call("POST", f"/pulls/{number}/reviews", {"event": event, "body": "Read it."}, by)

    def dismiss(self, number, account):
        for review in self.call("GET", f"/pulls/{number}/reviews"):
            if review["user"]["login"] == account:
                self.call("POST", f"/pulls/{number}/reviews/{review['id']}/dismissals", {"message": "Not yet."})

    def merge(self, number, style="merge"):
        """Returns the new head of the base branch. The styles are those of the fake, and Gitea's ``rebase-merge``."""
        branch, base = self._pulls.pop(number)
        body = {"Do": {"fast-forward": "fast-forward-only", "by-hand": "manually-merged"}.get(style, style)}
        if style == "by-hand":
            self.git("checkout", "--quiet", "--detach", self.branches[base])
            self.git("merge", "--quiet", "--no-ff", "--no-commit", self.branches[branch])
            self.write({"hidden": "Nobody has reviewed this.\n"})
            self.git("commit", "--quiet", "--message", f"Merge {branch}", GIT_AUTHOR_DATE="2099-01-01T00:00:00Z")
            body["MergeCommitID"] = self.move(base, self.git("rev-parse", "HEAD"), ADMIN)
        eventually(lambda: self._try_merge(number, body), f"pull request {number} to be mergeable", 60)
        sha = self.call("GET", f"/pulls/{number}")["merge_commit_sha"]
        self.git("fetch", "--quiet", "origin")
        self._logged(base, sha)
        return sha

    def change(self, by="dana", approvers=("rita",), style="merge", base="main", files=None):
        """A pull request with one commit, from its branch to its merge. Returns the new head of ``base``."""
        branch = f"change-{next(self._files)}"
        self.branches[branch] = self.branches[base]
        self.push(branch, by, files=files)
        number = self.open(branch, by, base)
        for account in approvers:
            self.review(number, account)
        return self.merge(number, style)

    def _try_merge(self, number, body):
        try:
            self.call("POST", f"/pulls/{number}/merge", body)
        except urllib.error.HTTPError as error:
            is_still_checking = error.code == 405 and "try again later" in error.__notes__[0].lower()
            if is_still_checking:
                return False
            raise
        return True

    def _logged(self, branch, sha):
        def is_logged():
            feed = self.call("GET", "/activities/feeds")
            latest = [entry for entry in feed if entry["ref_name"] == f"refs/heads/{branch}" and entry["content"]]
            return latest and json.loads(max(latest, key=lambda e: e["id"])["content"])["HeadCommit"]["Sha1"] == sha

        eventually(is_logged, f"Gitea to log the push to {branch}")
        self.branches[branch] = sha

    def _last_push(self, number):
        timeline = self.call("GET", f"/issues/{number}/timeline") or ()
        return max((event["id"] for event in timeline if event["type"] == "pull_push"), default=0)

    def _member(self, account):
        if account not in self._members:
            rights = {"permission": "read" if account in self.readers else "write"}
            self.call("PUT", f"/collaborators/{self.gitea.account(account)}", rights)
            self._members.add(account)
        return account


def _next_second():
    """Gitea's times are whole seconds, and an approval in the second of a push does not count."""
    now = int(time.time())
    eventually(lambda: time.time() > now + 1, "the next second")
