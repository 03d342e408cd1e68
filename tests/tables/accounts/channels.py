"""Reads a change in each channel, as its reader would."""

import html
import json
import re
from collections.abc import Callable, Set
from dataclasses import fields
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

from aiohttp.test_utils import TestClient, TestServer

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.kinds import BY_NAME
from lockflight.cli import output
from lockflight.connector import content
from lockflight.policy.notifications import payloads
from lockflight.policy.notifications.message import Message
from lockflight.web.entrance import ProxyEntrance
from lockflight.web.local import Access, connect
from lockflight.web.objects import WATCHED, Objects
from lockflight.web.server import application
from lockflight.web.visit import Site
from lockflight.workflow.notifications import requests
from tests.fakes.kube_api import READ, FakeUser, KubeApi
from tests.tables.accounts import passages
from tests.tables.accounts.table import Channel
from tests.unit.web.conftest import kubeconfig_for
from tests.workflow.company import Company
from tests.workflow.world import ROOT

PAGES = "https://lockflight.example"
LABEL = "account"
"""Each change has its name in this label, so that no other change on the agenda can answer for it."""
_BOARD_MEMBER = READ | {"patch changerequests"}
_BOARD_MEMBER |= {f"{verb} approvalroles/{role}" for verb in ("approve", "review") for role in ("cab", "ecab")}
_AUDITOR = READ | {"list auditrecords", "get auditrecords"}
QUARTER = "--from 2027-01-01 --to 2027-03-31"
_COMMANDS = {
    Channel.DIFF: "diff {name}",
    Channel.JSON: "diff {name} -o json",
    Channel.RECORD: "report change {name}",
    Channel.AGENDA: f"cab agenda --all -l {LABEL}={{name}}",
    Channel.MINUTES: f"cab minutes -l {LABEL}={{name}}",
    Channel.AUDIT: "audit show {name}",
    Channel.DELIVERY: "report cadence --format md",
}
_FORMATS: dict[Channel, Callable[[str], list[str]]] = {
    Channel.JSON: passages.of_json,
    Channel.PAGE: passages.of_html,
    Channel.RECORD: passages.of_markdown,
    Channel.MINUTES: passages.of_markdown,
    Channel.CSV: passages.of_csv,
    Channel.PACK: passages.of_markdown,
    Channel.DELIVERY: passages.of_markdown,
}


def passages_of(channel: Channel, text: str) -> list[str]:
    return _FORMATS.get(channel, passages.of_plain_text)(text)


def wide_terminal():
    """Within this block, a row of a table is one line."""
    return patch.object(output, "WIDTH", 10_000)


def before_question(printed: str) -> str:
    """What a command has shown by the time at which it asks."""
    shown, question, _ = printed.partition("[y/N]")
    assert question, f"it did not ask:\n{printed}"
    return shown.rpartition("\n")[0]


async def read(company: Company, channel: Channel, namespace: str, name: str) -> str:
    """Any channel but the commands that decide, which are read when somebody runs them."""
    if channel is Channel.PAGE:
        return await _page(company, f"/changes/{namespace}/{name}")
    if channel is Channel.LIST:
        listed = passages.of_html(await _page(company, "/audit", _AUDITOR))
        return "\n".join(each for each in listed if each.startswith("All changes") and _is_about(each, name))
    if channel is Channel.CSV:
        headers, *rows = sheet(company, namespace, QUARTER).splitlines()
        return "\n".join((headers, *(each for each in rows if _is_about(each, name))))
    if channel is Channel.PACK:
        return pack(company, QUARTER).get(f"changes/{namespace}/{name}.md", "")
    if channel is Channel.TICKET:
        return _ticket(ChangeRequest.model_validate(company.cluster.raw("ChangeRequest", namespace, name)))
    if channel in (Channel.NOTIFICATION, Channel.STACK_NOTIFICATION):
        return _notification(company, namespace, name, in_stack=channel is Channel.STACK_NOTIFICATION)
    with wide_terminal():
        result = company.read(*_COMMANDS[channel].format(name=name).split(), namespace=namespace)
    assert result.exit_code == 0, f"{channel} of {name}: {result.output}"
    return result.stdout if channel is Channel.JSON else result.output


def _is_about(row: str, name: str) -> bool:
    return re.search(rf"(?<![-\w]){re.escape(name)}(?![-\w])", row) is not None


def sheet(company: Company, namespace: str, period: str) -> str:
    """Nothing has compared the records with Helm's storage, so the exit code says nothing."""
    result = company.read(*f"audit population {period} --tier Production -o csv".split(), namespace=namespace)
    assert result.stdout, result.output
    return result.stdout


def pack(company: Company, period: str) -> dict[str, str]:
    """The files of an evidence pack that has passed ``verify-pack``."""
    with TemporaryDirectory() as parent:
        folder = Path(parent, "pack")
        exported = company.read("audit", "export", *period.replace("--to", "--until").split(), "--to", str(folder))
        assert folder.is_dir(), exported.output
        verified = company.read("audit", "verify-pack", str(folder))
        # One history damages a record.
        assert verified.exit_code == 0 or "was modified: its content" in verified.output, verified.output
        files = (each for each in folder.rglob("*") if each.is_file())
        return {str(each.relative_to(folder)): each.read_text(encoding="utf-8-sig") for each in files}


def _notification(company: Company, namespace: str, name: str, *, in_stack: bool) -> str:
    asked = [each for each in requests.decisions(company.process.deps, namespace) if each.name == name]
    assert asked, f"nobody is asked to approve {name}"
    items = tuple(each.seen_from(company.stack) if in_stack else each for each in asked)
    return html.unescape(json.loads(payloads.slack(Message(items, items), PAGES).body)["text"])


def _ticket(change: ChangeRequest) -> str:
    """As if it were opened now."""
    draft, attachment = content.draft(change, "key", PAGES), content.plan_attachment(change, "key")
    values = ((each.name, getattr(draft, each.name)) for each in fields(draft))
    return "\n".join((*(f"{name}: {value}" for name, value in values if value), attachment.content.decode()))


async def _page(company: Company, path: str, rights: Set[str] = _BOARD_MEMBER) -> str:
    """By default, for a member of the boards who has not decided."""
    manifests = [each for each in company.cluster.all_raw() if each["kind"] != "AuditRecord" or rights is _AUDITOR]
    api, objects = KubeApi(*manifests, people={"token": FakeUser("reader", rights=rights)}), Objects()
    for (kind, _, _), manifest in api.objects.items():
        if BY_NAME[kind].model in WATCHED:
            objects.put(BY_NAME[kind], manifest)
    now, kubeconfig = company.clock.now, company.folder / "kubeconfig"
    async with api.serving():
        kubeconfig.write_text(kubeconfig_for(api.url, "token"))
        client = await connect(Access(kubeconfig=str(kubeconfig)), now)
        site = application(Site(objects=objects, now=now, root=ROOT), ProxyEntrance(client, now), hosts=())
        try:
            async with TestClient(TestServer(site), headers={"Authorization": "Bearer token"}) as browser:
                answer = await browser.get(path)
                assert answer.status == 200, await answer.text()
                return await answer.text()
        finally:
            await client.close()
