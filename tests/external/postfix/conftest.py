"""A Postfix of its own for each test. It listens on loopback, and has no service that could deliver or relay a mail."""

import os
import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from email import message_from_bytes, policy
from email.message import EmailMessage
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from lockflight.adapters.network import CA_BUNDLE
from lockflight.adapters.pki import Authority
from tests.waiting import eventually
from tests.workflow.conftest import fake as fake

_MAIN = """\
compatibility_level = 3.6
queue_directory = {folder}/queue
data_directory = {folder}/data
maillog_file_prefixes = {folder}
maillog_file = {folder}/log
myhostname = mail.bank.example
mydestination = bank.example
inet_interfaces = 127.0.0.1
inet_protocols = ipv4
mynetworks = 127.0.0.1/32
alias_maps =
local_recipient_maps = inline:{{alice=yes, bob=yes, carol=yes}}
in_flow_delay = 0
smtpd_peername_lookup = no
smtpd_helo_required = yes
smtpd_helo_restrictions = reject_invalid_helo_hostname, reject_non_fqdn_helo_hostname
smtpd_relay_restrictions = reject_unauth_destination
smtpd_data_restrictions = reject_unauth_pipelining, check_client_access static:HOLD
smtpd_recipient_limit = 2
strict_rfc821_envelopes = yes
smtpd_tls_security_level = encrypt
smtpd_tls_cert_file = {cert}
smtpd_tls_key_file = {key}
"""
_MASTER = """\
127.0.0.1:{smtp} inet n - n - - smtpd
127.0.0.1:{smtps} inet n - n - - smtpd -o smtpd_tls_wrappermode=yes
cleanup unix n - n - 0 cleanup
rewrite unix - - n - - trivial-rewrite
anvil unix - - n - 1 anvil
proxymap unix - - n - - proxymap
tlsmgr unix - - n 1000? 1 tlsmgr
postlog unix-dgram n - n - 1 postlogd
"""


@dataclass(frozen=True)
class Postfix:
    """It requires TLS and a full name in EHLO, knows alice, bob, and carol, and takes two recipients at once."""

    folder: Path
    ports: dict[str, int]
    """By scheme."""

    def url(self, scheme: str = "smtp") -> str:
        return f"{scheme}://127.0.0.1:{self.ports[scheme]}"

    def run(self, program: str, *arguments: str) -> bytes:
        command = [program, "-c", str(self.folder / "config"), *arguments]
        return subprocess.run(command, capture_output=True, check=True, timeout=120).stdout

    def mails_for(self, recipient: str) -> list[EmailMessage]:
        """Those in the hold queue with this recipient in their envelope."""
        files = [str(each) for each in (self.folder / "queue" / "hold").rglob("*") if each.is_file()]
        own = (
            each for each in files if f"recipient: {recipient}".encode() in self.run("postcat", "-e", each).splitlines()
        )
        return [message_from_bytes(self.run("postcat", "-bh", each), policy=policy.default) for each in own]


def _free_ports(*names: str) -> dict[str, int]:
    with ExitStack() as sockets:
        return {name: sockets.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for name in names}


@pytest.fixture
def postfix(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Postfix]:
    assert os.geteuid() == 0, 'Postfix only starts as root: sudo env "PATH=$PATH" make test-mail'
    pair = Authority(tmp_path, "ca").server("mail", ("127.0.0.1",))
    monkeypatch.setenv(CA_BUNDLE, str(tmp_path / "ca.crt"))
    # The user postfix cannot enter pytest's folders.
    with TemporaryDirectory(prefix="postfix-") as name:
        server = Postfix(Path(name), _free_ports("smtp", "smtps"))
        server.folder.chmod(0o755)
        config, log = server.folder / "config", server.folder / "log"
        for each in (config, server.folder / "queue"):
            each.mkdir()
        (config / "main.cf").write_text(_MAIN.format(folder=name, cert=pair.cert, key=pair.key))
        (config / "master.cf").write_text(_MASTER.format(**server.ports))
        for each in config.iterdir():
            # Postfix waits until its configuration is some seconds old.
            os.utime(each, (0, 0))
        server.run("postfix", "check")
        program = Path(server.run("postconf", "-h", "daemon_directory").decode().strip()) / "master"
        # When it ends, it ends its process group.
        with subprocess.Popen([program, "-c", config, "-d"], start_new_session=True) as master:
            try:
                eventually(lambda: log.exists() and "daemon started" in log.read_text(), "Postfix to start")
                yield server
            finally:
                master.terminate()
                print(log.read_text() if log.exists() else "Postfix has written no log")
