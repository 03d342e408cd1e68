"""Answers each request with its version and its database."""

import os
import signal
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(os.environ["ANSWER"].encode())

    def log_message(self, *_):
        pass


# The Service needs a moment to stop sending requests.
signal.signal(signal.SIGTERM, lambda *_: threading.Timer(10, os._exit, [0]).start())
ThreadingHTTPServer(("", 8080), _Handler).serve_forever()
