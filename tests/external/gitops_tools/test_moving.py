"""The tools prune by themselves, but not what moves to another component, holds data, or is still needed."""

from lockflight.api.deployer import DEFAULT_NAMESPACES, Tool
from lockflight.insight.targets.deployers.objects import Placement, tool_objects
from tests.e2e.layouts import CLAIM, COMPONENTS, Application, explore
from tests.e2e.stack import Stack
from tests.external.gitops_tools.service import Service
from tests.external.gitops_tools.site import Site


def application_with_tool(site: Site, stack: Stack) -> Application:
    service = Service(site, stack)
    service.install(service.type)
    tool = Tool(service.type, DEFAULT_NAMESPACES[service.type], service.repository)
    for component in COMPONENTS:
        placement = Placement(stack.name, "integration", stack.name, service.target, f"{stack.name}-{component}")
        for obj in tool_objects(tool, placement, plain_http=True):
            service.api.create(obj)
    return Application(stack)


def test_generated_objects_keep_their_uids(site: Site, stack: Stack) -> None:
    explore(application_with_tool(site, stack), seed=1, steps=4)


def test_a_rollback_keeps_a_claim(site: Site, stack: Stack) -> None:
    application = application_with_tool(site, stack)
    application.ends(application.release({"red": ["ConfigMap/one"]}))
    application.ends(application.release({"red": ["ConfigMap/two", CLAIM]}))
    uid = application.uids()[CLAIM]
    assert CLAIM in application.roll_back("1.0.0")
    assert application.uids().keys() == {"ConfigMap/one", CLAIM}

    layout = {"green": [CLAIM], "red": ["ConfigMap/one"]}
    application.ends(application.release(layout))
    application.check(layout, application.version, {CLAIM: uid})
