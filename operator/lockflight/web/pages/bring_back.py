"""Renders the form that promotes releases again after a fix has displaced them from the test environments."""

from lockflight.operations.releases.bring_back import bring_back, missing_hotfixes
from lockflight.web import actions, forms
from lockflight.web.actions import Action
from lockflight.web.forms import Form, Line, Values
from lockflight.web.session import PageSession
from lockflight.web.visit import Visit


@forms.page
async def show(visit: Visit, values: Values) -> Form:
    """``/bring-back/{stack}/{name}``: an application."""
    stack, application = visit.request.match_info["stack"], visit.request.match_info["name"]
    title, back = f"Bring back the displaced releases of {application}", actions.pipeline_of(visit, stack, application)

    def write(app: PageSession, _: Values) -> str:
        bring_back(app, application)
        return visit.link("pipelines", stack, application)

    def prepare(app: PageSession) -> Action:
        comebacks = bring_back(app, application)
        if not any(each.result == "created" for each in comebacks):
            refusal = "; ".join(each.message for each in comebacks) or f"no release of {application} is displaced"
            return Action(Form(title=title, back=back, refusal=refusal))
        left_out = (each.message for each in comebacks if each.promotion is None)
        form = Form(
            title=title,
            back=back,
            button="Bring back",
            warnings=[Line(f"{text}.") for text in (*left_out, *missing_hotfixes(app, comebacks))],
            happens=[Line(f"{each.message}.") for each in comebacks if each.promotion],
            basis=[(each.promotion, each.displaced.fix.metadata.uid) for each in comebacks],
            command=app.command(f"bring-back {application}"),
        )
        return Action(form, write)

    return await actions.action_form(visit, values, stack, title, back, prepare)
