"""A Git repository that the tools read over HTTP, and a working copy in which a test commits."""

import http.server
import os
import subprocess
import threading
from collections.abc import Mapping
from pathlib import Path

_HEADERS = {
    "Content-Type": "CONTENT_TYPE",
    "Git-Protocol": "HTTP_GIT_PROTOCOL",
    "Content-Encoding": "HTTP_CONTENT_ENCODING",
}


class GitServer:
    """Serves all bare repositories in a folder through `git http-backend`, on localhost."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        folder.mkdir(parents=True)
        self._server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), _handler(folder))
        self.url = f"http://127.0.0.1:{self._server.server_port}"
        threading.Thread(target=self._server.serve_forever, daemon=True).start()

    def repository(self, name: str, work: Path) -> Repository:
        """A new repository; ``work`` is its working copy."""
        _git("init", "--quiet", "--bare", "--initial-branch=main", str(self.folder / name), cwd=self.folder)
        return Repository(f"{self.url}/{name}", self.folder / name, work)

    def close(self) -> None:
        """Stop serving."""
        self._server.shutdown()
        self._server.server_close()


class Repository:
    """A working copy. Every commit is pushed immediately."""

    def __init__(self, url: str, bare: Path, work: Path) -> None:
        self.url = url
        self.work = work
        _git("clone", "--quiet", str(bare), str(work), cwd=bare.parent)

    def commit(self, files: Mapping[str, str | None]) -> str:
        """Write files, delete those that are None, commit, and push. Returns the new revision."""
        for name, content in files.items():
            path = self.work / name
            if content is None:
                path.unlink()
                continue
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(content)
        _git("add", "--all", cwd=self.work)
        _git("commit", "--quiet", "--message", ", ".join(files) or "edits", cwd=self.work)
        _git("push", "--quiet", "origin", "HEAD:main", cwd=self.work)
        return _git("rev-parse", "HEAD", cwd=self.work).strip()


def _git(*arguments: str, cwd: Path) -> str:
    person = {f"GIT_{role}_{what}": "jo@example" for role in ("AUTHOR", "COMMITTER") for what in ("NAME", "EMAIL")}
    environment = {**os.environ, **person, "GIT_CONFIG_GLOBAL": os.devnull}
    done = subprocess.run(["git", *arguments], cwd=cwd, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"git {' '.join(arguments)}: {done.stderr}"
    return done.stdout


def _handler(folder: Path) -> type[http.server.BaseHTTPRequestHandler]:
    class Handler(http.server.BaseHTTPRequestHandler):
        """Runs `git http-backend` like a web server (CGI)."""

        def do_GET(self) -> None:
            path, _, query = self.path.partition("?")
            body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
            environment = {
                **os.environ,
                "GIT_PROJECT_ROOT": str(folder),
                "GIT_HTTP_EXPORT_ALL": "1",
                "REQUEST_METHOD": self.command,
                "PATH_INFO": path,
                "QUERY_STRING": query,
                "CONTENT_LENGTH": str(len(body)),
                **{variable: self.headers[header] for header, variable in _HEADERS.items() if header in self.headers},
            }
            done = subprocess.run(
                ["git", "http-backend"], env=environment, input=body, capture_output=True, check=False
            )
            head, _, content = done.stdout.partition(b"\r\n\r\n")
            headers = dict(line.split(": ", 1) for line in head.decode().splitlines())
            self.send_response(int(headers.pop("Status", "200").split()[0]))
            for name, value in {**headers, "Content-Length": str(len(content))}.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(content)

        do_POST = do_GET  # noqa: N815  the name that http.server looks for

        def log_message(self, *_: object) -> None:
            """Log nothing."""

    return Handler
