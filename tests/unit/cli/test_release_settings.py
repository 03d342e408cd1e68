"""`--set` and `--set-json`, compared with the options of the real Helm by what a chart renders."""

import json
import random
import re
import subprocess

import click
import pytest

from lockflight.api.release import ReleaseSpec
from lockflight.builders.release_settings import with_settings
from lockflight.policy.plans.values.file import write_values_file
from lockflight.policy.plans.values.of_release import values_in
from tests.workflow.company import HELM

TEMPLATE = """kind: ConfigMap
{{- range $key, $map := .Values }}
{{ $key }}: {{ list (toString $map.v) (quote $map.v) (not $map.v) (toYaml $map) | toJson | b64enc }}
{{- end }}
"""
WORDS = ("true", "False", "TRUE", "fal\u017fe", "null", "Null", "yes", "off", "~", "[]", "{}", "{a,1}", '"1"', "é🚂")
NUMBERS = ("0", "7", "007", "1.5", "1e3", "0x10", "1_000", "999999", "1000000", "\u0663", str(2**63 - 1), str(2**63))
PIECES = (*WORDS, *NUMBERS, *"+-+-\\ \n=.:#'{}a", "\\,", "\\\\", ",b=1")


def values(*settings, as_json=(), before=None):
    """What production gets of the Release as it is stored."""
    part = {"name": "app", "chart": {"oci": "oci://registry.example/app", "version": "1.0.0"}, "values": before}
    spec = ReleaseSpec.model_validate({"application": "payments", "version": "1.0.0", "components": [part]})
    stored = ReleaseSpec.model_validate_json(json.dumps(with_settings(spec, settings, (), as_json).dump()))
    return values_in(stored, stored.parts()[0], "production")


def assert_rendered_alike(chart, ours, options):
    (chart / "templates").mkdir()
    (chart / "Chart.yaml").write_text("apiVersion: v2\nname: app\nversion: 1.0.0\n")
    (chart / "values.yaml").write_text(json.dumps({key: {"v": "default"} for key in ours}))
    (chart / "templates/all.yaml").write_text(TEMPLATE)
    (chart / "values.json").write_bytes(write_values_file(ours))
    got, wanted = (
        subprocess.check_output([HELM, "template", chart, *each], text=True).splitlines()
        for each in (["--values", chart / "values.json"], options)
    )
    assert len(got) > len(ours)
    assert got == wanted


def test_a_chart_renders_what_it_would_with_helm_unless_the_value_is_refused(tmp_path):
    draw, ours, options = random.Random(1), {}, []  # noqa: S311
    signed = (sign + number for sign in "+-" for number in NUMBERS)
    drawn = ("".join(draw.choices(PIECES, k=draw.randint(1, 3))) for _ in range(1500))
    for number, text in enumerate((*PIECES, *signed, *drawn)):
        key, path = f"k{number}", draw.choice(("v", "v", "v", "a.b", "a\\.b/c", "0"))
        # Helm refuses a comma without a second value, so there is nothing to compare.
        if re.search(r",[^=]+\Z", re.sub(r"(?s)\\.", "_", text)) and not text.startswith("{"):
            continue
        try:
            ours |= values(
                f"{key}.{path}={text}",
                before=draw.choice((None, {key: {"v": True}}, {key: {"v": 3}})) if path == "v" else None,
            )
        except click.UsageError:
            continue
        options.append(f"--set={key}.{path}={text}")
    assert len(options) > 1000
    assert_rendered_alike(tmp_path, ours, options)


def test_json_is_rendered_as_with_helm(tmp_path):
    texts = ('"10485760"', "10485760", "1.5", "1e-7", str(2**63), '""', "false", "null", '["a,b",1,{"c":"no"}]')
    settings = [f"k{number}.v={text}" for number, text in enumerate(texts)]
    ours = values("k2.v=last", as_json=settings)
    assert_rendered_alike(tmp_path, ours, ["--set=k2.v=last", *(f"--set-json={each}" for each in settings)])


@pytest.mark.parametrize(
    ("key", "text", "before", "stored"),
    [
        ("feature", "False", True, False),
        ("useImage", "false", None, False),
        ("tag", "20261230", None, "20261230"),
        ("port", "9090", "8080", "9090"),
        ("maxBytes", "10485760", "2000000", "10485760"),
        ("maxUnavailable", "1", "25%", 1),
        ("hosts", "a,b", None, "a,b"),
    ],
)
def test_digits_stay_text_only_where_the_chart_takes_them_so(key, text, before, stored):
    assert values(f"{key}={text}", before={key: before}) == {key: stored}


@pytest.mark.parametrize(("text", "before"), [("10485760", 5), ("false", "true"), ("0", "1")])
def test_a_refusal_offers_both_types(text, before):
    with pytest.raises(click.UsageError) as refusal:
        values(f"production:v={text}", before={"v": before})
    offers = re.findall(r"--set-json '(.*?)'", refusal.value.message)
    assert {values(as_json=[each], before={"v": before})["v"] for each in offers} == {text, json.loads(text)}


@pytest.mark.parametrize("text", ["word", "NaN", "1e999", "1,b=2", '{"a":1}', '"\\ud800"', "[" * 5000], ids=range(7))
def test_what_is_not_one_value_in_json_is_refused(text):
    with pytest.raises(click.UsageError, match="--set-json v: "):
        values(as_json=[f"v={text}"])
