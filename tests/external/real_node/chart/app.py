"""The programs of the application. As process 1 of a container, they only end on SIGTERM if they handle it."""

import os
import signal
import socket
import struct
import sys
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.request import urlopen

VERSION = os.environ.get("VERSION", "")
_NEVER = threading.Event()
_QUESTIONS = {
    "/events": "select text from events order by id",
    "/currency": "select attnotnull from pg_attribute where attrelid = 'events'::regclass and attname = 'currency'",
}


def query(sql):
    """Run SQL with PostgreSQL's simple query protocol. Returns the rows, as text."""
    with socket.create_connection((os.environ["DATABASE"], 5432), timeout=60) as connection:
        stream = connection.makefile("rwb", buffering=0)
        reader = connection.makefile("rb")

        def send(kind, body):
            stream.write(kind + struct.pack("!I", len(body) + 4) + body)

        def until_ready():
            rows = []
            while (kind := reader.read(1)) != b"Z":
                if not kind:
                    raise ConnectionResetError
                body = reader.read(struct.unpack("!I", reader.read(4))[0] - 4)
                if kind == b"E":
                    raise RuntimeError(next(field[1:].decode() for field in body.split(b"\0") if field[:1] == b"M"))
                if kind == b"R" and body == struct.pack("!I", 3):
                    send(b"p", os.environ["PASSWORD"].encode() + b"\0")
                if kind == b"D":
                    rows.append(body[6:].decode())
            reader.read(5)
            return rows

        send(b"", struct.pack("!HH", 3, 0) + b"user\0postgres\0\0")
        until_ready()
        send(b"Q", sql.encode() + b"\0")
        return until_ready()


def note(event):
    query(f"insert into events (text) values ('{event}')")  # noqa: S608


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path.startswith("/note/"):
            note(self.path.removeprefix("/note/"))
        lines = query(_QUESTIONS.get(self.path, f"select '{VERSION}'"))
        self.send_response(200)
        self.end_headers()
        self.wfile.write("\n".join(lines).encode())

    def log_message(self, *_):
        pass


def serve():
    if os.environ["CRASHES"] == "at once":
        print(f"connecting with postgres:{os.environ['PASSWORD']}@{os.environ['DATABASE']} for customer 4711")
        print(os.environ["LEDGER_CURRENCY"])
    if os.environ["CRASHES"] == "later":
        threading.Timer(20, os._exit, [1]).start()
    # The Service needs a moment to stop sending requests.
    signal.signal(signal.SIGTERM, lambda *_: threading.Timer(3, os._exit, [0]).start())
    ThreadingHTTPServer(("", 8080), _Handler).serve_forever()


def migrate():
    query("create table if not exists events (id serial, text text)")
    note(f"start-{VERSION}")
    if os.environ["MIGRATION"] == "fails":
        query("alter table bookings add currency text")
    if os.environ["MIGRATION"].startswith("currency"):
        # The first statement stays, even if the last one fails.
        query("alter table events add if not exists currency text default 'EUR'")
        query("update events set currency = null where text = 'booking'")
        note(f"halfway-{VERSION}")
        if os.environ["MIGRATION"] == "currency-filled":
            query("update events set currency = 'EUR' where currency is null")
        query("alter table events alter currency set not null")
    print("waiting for a lock", flush=True)
    while os.environ["MIGRATION"] == "waits" and f"proceed-{VERSION}" not in query("select text from events"):
        _NEVER.wait(0.5)
    note(f"finish-{VERSION}")


def proxy():
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    print("ready for connections", flush=True)
    _NEVER.wait()


def report():
    note("report")


def get(url):
    with urlopen(url, timeout=60) as answer:  # noqa: S310
        return answer.read().decode()


def request_forever(url):
    """Print one line for each request: the version that answered, or "failed"."""
    while not _NEVER.wait(0.2):
        answer = "failed"
        with suppress(OSError):
            answer = get(url)
        print(answer)


if __name__ == "__main__":
    print(globals()[sys.argv[1]](*sys.argv[2:]) or "")
