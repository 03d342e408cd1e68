"""The three channels through which people act: a command, a page, and YAML. Each may refuse."""

import json
import shlex
import uuid
from contextlib import asynccontextmanager

from aiohttp.test_utils import TestClient, TestServer
from lxml import html

from lockflight.api.kinds import BY_NAME, KINDS
from lockflight.web.entrance import ProxyEntrance
from lockflight.web.local import Access, connect
from lockflight.web.objects import WATCHED, Objects
from lockflight.web.server import application
from lockflight.web.visit import Site
from tests.fakes.kube_api import READ, FakeUser, KubeApi
from tests.unit.web.conftest import FORM, kubeconfig_for
from tests.workflow.terminal import run_as
from tests.workflow.world import ROOT

_WRITES = {f"{verb} {kind.plural}" for verb in ("create", "patch", "update", "govern", "lift") for kind in KINDS}
_ROLES = {"approve approvalroles/cab", "sign-off approvalroles/business"}
_LISTS_OF_PEOPLE = {"Promotion": {"signOffs": []}, "ChangeRequest": {"approvals": [], "submissions": []}}
"""The CRDs give them an empty default."""


class RefusedError(Exception):
    """Lockflight has told the person that it did not do what they asked for."""


async def command(company, person, line, namespace=None):
    """Run a command line, and let the operator work."""
    result = await run_as(company, person, shlex.split(line), namespace or company.stack)
    if not isinstance(result.exception, SystemExit | None):
        raise result.exception
    await company.settle()
    if result.exit_code:
        raise RefusedError(f"{line}\n{result.output}")


async def page(company, person, path, **typed):
    """Open a page, fill in its form, and send it. ``decision`` is the value of the button that the person presses."""
    async with _browser(company, person) as (browser, api):
        versions = {key: each["metadata"]["resourceVersion"] for key, each in api.objects.items()}
        shown = html.fromstring(await (await browser.get(path)).text())
        # A form whose values have changed its preview shows that first, and is then sent again.
        for _ in range(2):
            answer = await browser.post(path, data=_filled_in(shown, typed), headers=FORM)
            shown = html.fromstring(await answer.text())
            if answer.history or shown.findtext(".//h1").endswith(" done"):
                break
        else:
            raise RefusedError(" ".join(shown.text_content().split()))
    for key, each in api.objects.items():
        if key not in versions:
            each["metadata"]["uid"] = str(uuid.uuid4())
        if each["metadata"]["resourceVersion"] != versions.get(key):
            company.cluster.put(each)
    await company.settle()


def _filled_in(shown, typed):
    """What the form sends with all of its items checked. An empty value leaves its box unchecked."""
    button = f"[.//button[@value='{typed['decision']}']]" if "decision" in typed else ""
    form = shown.xpath(f"//main//form[@method='post']{button}")[0]
    kept = [(name, value) for name, value in form.form_values() if name not in {*typed, "item"}]
    items = [("item", each) for each in form.xpath(".//input[@name='item']/@value")]
    return [*kept, *items, *((name, value) for name, value in typed.items() if value)]


@asynccontextmanager
async def _browser(company, person):
    stored = (each for each in company.cluster.all_raw() if each["kind"] != "AuditRecord")
    manifests = [{**each, "status": _LISTS_OF_PEOPLE.get(each["kind"], {}) | each.get("status", {})} for each in stored]
    api, objects = KubeApi(*manifests, people={person: FakeUser(person, rights=READ | _WRITES | _ROLES)}), Objects()
    for (kind, _, _), manifest in api.objects.items():
        if BY_NAME[kind].model in WATCHED:
            objects.put(BY_NAME[kind], manifest)
    async with api.serving():
        (kubeconfig := company.folder / "kubeconfig").write_text(kubeconfig_for(api.url, person))
        now = company.clock.now
        client = await connect(Access(kubeconfig=str(kubeconfig)), now)
        server = TestServer(
            application(Site(objects=objects, now=now, root=ROOT), ProxyEntrance(client, now), hosts=())
        )
        try:
            async with TestClient(server, headers={"Authorization": f"Bearer {person}"}) as browser:
                yield browser, api
        finally:
            await client.close()


async def apply(company, person, kind, namespace, name, spec):
    """Create an object, or merge ``spec`` into it, as kubectl does. None removes a field."""
    stored = company.cluster.stored().get((kind, namespace, name))
    if stored is None:
        metadata = {"name": name, "namespace": namespace, "annotations": {"lockflight.dev/creator": person}}
        await company.write({"apiVersion": "lockflight.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec})
    else:
        raw = json.loads(json.dumps(stored))
        raw["metadata"].setdefault("annotations", {})["lockflight.dev/editors"] = person
        await company.write({**raw, "spec": _merged(raw["spec"], spec)})
    await company.settle()


def _merged(stored, patch):
    if not isinstance(patch, dict):
        return patch
    merged = (stored or {}) | {key: _merged((stored or {}).get(key), value) for key, value in patch.items()}
    return {key: value for key, value in merged.items() if value is not None}
