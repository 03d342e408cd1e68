"""The rules in sentences: every field has one, or is left out on purpose, and approvers see every edit."""

import io
import json
import re
from datetime import UTC, datetime
from functools import cache
from itertools import islice

import pytest
from pypdf import PdfReader

from lockflight.insight.common.document import clean
from lockflight.insight.rules.process.rules import Process
from lockflight.insight.rules.rule import changed_settings, describe_settings
from lockflight.insight.rules.strategy.document import strategy_document
from lockflight.insight.rules.strategy.rules import LEFT_OUT, describe, is_left_out
from lockflight.insight.rules.strategy.words import duration, offset, recurrence
from lockflight.writers import html, markdown, pdf
from tests.unit.cli.reading import html_tags, pdf_text, squeezed
from tests.unit.insight.every_field import MODELS, SPECS, choices, edits_of, examples, fields, spec_model

NOW = datetime(2027, 1, 11, tzinfo=UTC)
ROOT = "lockflight-system"


def _rule(kind, spec, name="releases", namespace=ROOT, approved=None):
    metadata = {"name": name, "namespace": namespace, "uid": f"{kind}/{namespace}/{name}", "generation": 1}
    status = {} if approved is None else {"approvedSpec": json.dumps(approved)}
    return MODELS[kind].model_validate({"metadata": metadata, "spec": spec, "status": status})


@pytest.mark.parametrize("kind", MODELS)
def test_every_field_is_described_or_left_out_on_purpose(kind):
    model, problems = spec_model(kind), []
    for path, annotation in fields(model):
        edits = list(islice(edits_of(kind, path, annotation), max(1, len(set(choices(annotation))) - 1)))
        if not edits:
            problems.append(f"{'.'.join(path)}: set it in tests/unit/insight/every_field.py")
            continue
        specs = [edits[0][0], *(edited for _, edited in edits)]
        said = {describe(model.model_validate(spec)) for spec in specs}
        if len(said) != (1 if is_left_out(model, path) else len(specs)):
            problems.append(f"{'.'.join(path)}: either describe it in insight/rules/strategy, or add it to LEFT_OUT")
    assert problems == []


def test_only_fields_that_exist_are_left_out():
    for model, reasons in LEFT_OUT.items():
        paths = [f"{'.'.join(path)}." for path, _ in fields(model)]
        for name in (name for names in reasons.values() for name in names):
            assert any(path.startswith(f"{name}.") for path in paths), name


_ANOTHER_EDIT = {
    "Environment": ({"autoRetries": 3}, {"timeout": "1h"}),
    "ReleaseCalendar": ({"timeZone": "Asia/Tokyo"}, {"sprint": {"start": "2026-01-05"}}),
    "FreezeWindow": ({"reason": "Another"}, {"timeZone": "Asia/Tokyo"}),
    "StandardChange": ({"title": "Another"}, {"maxUses": 99}),
    "ChangeSystem": ({"url": "https://another.example"}, {"defaultRole": "another"}),
}


@pytest.mark.parametrize("kind", MODELS)
def test_no_edit_hides_behind_another_one(kind):
    model = spec_model(kind)

    @cache
    def shown(approved, edited):
        stored = model.model_validate_json(approved).model_dump(mode="json", by_alias=True, exclude_unset=True)
        return list(map(str, changed_settings(_rule(kind, json.loads(edited), approved=stored))))

    for path, annotation in fields(model):
        approved, edited = next(edits_of(kind, path, annotation))
        other = next(each for each in _ANOTHER_EDIT[kind] if path[0] not in each)
        alone, both = (shown(json.dumps(approved), json.dumps(spec | other)) for spec in (approved, edited))
        assert alone != both, path


def _job(image, timeout="5m"):
    return {"name": "load", "job": {"timeout": timeout, "template": {"spec": {"template": {"image": image}}}}}


def _subjects(*names):
    return {"access": [{"level": "View", "subjects": [{"kind": "Group", "name": name} for name in names]}]}


SMOKE = {"name": "smoke", "helmTest": {}}


@pytest.mark.parametrize(
    ("approved", "edited", "shown"),
    [
        ({"exit": {"verification": [_job("k6")]}}, {"exit": {"verification": [SMOKE, _job("evil", "6m")]}}, "evil"),
        ({}, {"exit": {"verification": [_job("evil")]}}, "evil"),
        ({"exit": {"verification": [SMOKE, _job("k6")]}}, {"exit": {"verification": [_job("k6"), SMOKE]}}, "smoke"),
        (_subjects("a", "b"), _subjects("a and group b"), "name: a and group b"),
        (_subjects("a b"), _subjects("a  b"), '"a  b"'),
        ({"soak": "24h"}, {"soak": "1d"}, "1d instead of 24h"),
        ({}, {"exit": {"signOffs": []}}, "sign offs: none"),
        ({"identities": {"domains": ["bank.example"]}}, {}, "bank.example"),
        ({"fieldOfALaterVersion": 1}, {}, "no longer 1"),
    ],
)
def test_what_the_sentences_do_not_show_is_shown_as_it_is_written(approved, edited, shown):
    rule = _rule("Environment", {"tier": "UAT", "autoRetries": 1, **edited}, approved={"tier": "UAT", **approved})
    assert shown in "\n".join(describe_settings(rule))


def test_a_new_rule_is_shown_in_sentences_with_the_fields_that_have_none():
    lines = list(describe_settings(_rule("Environment", {"tier": "UAT", "soak": "2d", "values": {"debug": True}})))
    assert lines[1:] == [
        "  Tier: It belongs to tier UAT.",
        "  Soak time: It must have run in the environment before for 2 days, verified and uninterrupted.",
        "  Values, debug: true",
    ]


def _document(**freeze):
    # The example has both target.cluster and target.clusters, which would read as a cluster that is selected.
    production = _rule("Environment", SPECS["Environment"] | {"clusters": None}, "production", "shop")
    rules = [
        production,
        # Only a baseline can say what is bought.
        _rule("Environment", SPECS["Environment"] | {"clusters": None}, "production", ROOT),
        _rule("ReleaseCalendar", examples("ReleaseCalendar")[0]),
        _rule("FreezeWindow", examples("FreezeWindow")[0] | freeze),
        _rule("StandardChange", SPECS["StandardChange"]),
    ]
    system = _rule("ChangeSystem", SPECS["ChangeSystem"], "itsm")
    document, _ = strategy_document(Process(rules, ROOT, NOW), [system], files="rules.yaml", installation=None)
    return document, [*rules, system]


def test_the_document_has_every_sentence():
    document, rules = _document()
    written = json.dumps(document.data(), ensure_ascii=False)
    said = [clean(statement.text) for rule in rules for statement in describe(rule.spec)]
    assert [text for text in said if text not in written] == []


def test_what_stacks_have_in_common_is_said_once_and_the_others_are_named():
    def uat(stack, attempts):
        spec = {"tier": "UAT", "autoRetries": attempts, **_subjects(f"{stack}-testers")}
        return _rule("Environment", spec, "uat", stack)

    process = Process([uat("cards", 1), uat("loans", 1), uat("shop", 2)], ROOT, NOW)
    written = markdown.write(strategy_document(process, systems=(), installation=None)[0])
    assert "- **Access.** Level View is granted to group STACK-testers." in written
    assert "- **Start (cards and 1 more).** In cards and loans: Somebody has" in written
    assert "- **Start (shop).** Somebody has to ask for the promotion. An automatic promotion that fails" in written


MARKUP = "<script>x</script> | [a](b) {nb} **bold**"


@cache
def _with_markup():
    document, _ = _document(reason=f"{MARKUP}\n# Heading\n```")
    return document, pdf.write(document, NOW)


def test_text_from_rules_stays_text_in_each_format():
    document, as_pdf = _with_markup()
    page = html.write(document)
    assert not html_tags(page[page.index("</nav>") :])[0] & {"script", "a"}
    written = markdown.write(document)
    assert r"&lt;script&gt;x&lt;/script&gt; \| \[a\]\(b) \{nb\} \*\*bold\*\* \# Heading \`\`\`" in written
    assert ("<script>" in written, written.count("```")) == (False, 2)
    assert squeezed(MARKUP) in squeezed(pdf_text(as_pdf))


@pytest.mark.parametrize(
    ("rule", "words"),
    [
        ("FREQ=WEEKLY;BYDAY=TU,TH;BYHOUR=9;BYMINUTE=0", "every week on Tuesday and Thursday at 09:00"),
        ("FREQ=WEEKLY;BYDAY=FR;BYHOUR=9", "every week on Friday at 09:30"),
        ("FREQ=WEEKLY", "every week on Friday at 16:30"),
        ("FREQ=MONTHLY;INTERVAL=3;BYDAY=-1FR", "every 3 months on the last Friday at 16:30, first on January 29, 2027"),
        ("FREQ=YEARLY;BYMONTH=3,9;BYMONTHDAY=-1", "every year in March and September on the last day at 16:30"),
        ("FREQ=MONTHLY;BYMONTHDAY=13;BYDAY=FR", "every month on day 13 if that is Friday at 16:30"),
        *(
            (each, f"by the recurrence rule {each}, counted from January 8, 2027 at 16:30")
            for each in ("FREQ=DAILY;COUNT=3", "FREQ=HOURLY", "FREQ=WEEKLY;BYMONTHDAY=3", "FREQ=WEEKLY;BYDAY=XX", "A=B")
        ),
    ],
)
def test_a_recurrence_is_said_completely_or_quoted(rule, words):
    assert recurrence(rule, "2027-01-08T16:30:00") == words


@pytest.mark.parametrize(
    ("spec", "words"),
    [
        (
            {"recurrence": {"rrule": "FREQ=MONTHLY;BYDAY=-1FR", "duration": "72h"}},
            "It first begins on November 27, 2026 at 18:00 (Europe/Berlin).",
        ),
        ({"recurrence": {"rrule": "FREQ=WEEKLY", "duration": "1h"}}, "It first begins on November 1, 2026 at 18:00"),
        ({"start": "2027-03-28T02:30:00"}, "It lasts from March 28, 2027 at 03:30 (Europe/Berlin) until it is lifted."),
        ({"timeZone": "Europe/Bonn"}, "are invalid"),
    ],
)
def test_a_freeze_begins_when_its_gate_closes(spec, words):
    written = {"reason": "Closing", "timeZone": "Europe/Berlin", "start": "2026-11-01T18:00:00", **spec}
    (when,) = (each.text for each in describe(_rule("FreezeWindow", written).spec) if each.subject == "When")
    assert words in when


def test_each_format_has_contents_that_lead_to_the_sections():
    document, as_pdf = _with_markup()
    titles = [section.title for section in document.sections]
    assert "- [6. Roles and access](#6-roles-and-access)" in markdown.write(document)
    page = html.write(document)
    assert re.findall(r'<a href="#(.*?)">(.*?)</a>', page) == re.findall(r'<h2 id="(.*?)">(.*?)</h2>', page) != []
    first, *pages = (each.extract_text() for each in PdfReader(io.BytesIO(as_pdf)).pages)
    for title in titles:
        number = int(re.search(rf"^{re.escape(title)} (\d+)$", first, re.MULTILINE)[1])
        assert title in pages[number - 2].splitlines()


def test_durations_and_offsets():
    assert [duration(each) for each in ("24h", "192h", "90m", "0s")] == [
        "24 hours",
        "8 days",
        "1 hour and 30 minutes",
        "0 seconds",
    ]
    assert offset("-1bd 17:00", "the meeting") == "at 17:00, 1 business day before the meeting"
