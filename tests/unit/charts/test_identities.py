"""The values ``identities`` reach the policies and the operator alike."""

import pytest
from pydantic import ValidationError

from lockflight.admission.shipped import installed
from lockflight.api.identities import Identities
from lockflight.policy.targets.access.selftest import policy_digests
from lockflight.settings import Settings
from tests.names import VALUES

from .helm import ChartError, find, template

ACCOUNT = "system:serviceaccount:lockflight-system:lockflight"


def test_the_chart_installs_the_policies_that_the_operator_expects(monkeypatch):
    objects = template("lockflight", {"identities": VALUES | {"programs": ["BUILD$", "$(HOME)"]}})
    (container,) = find(objects, "Deployment", "lockflight")["spec"]["template"]["spec"]["containers"]
    told = next(item["value"] for item in container["env"] if item["name"] == "LOCKFLIGHT_IDENTITIES")
    monkeypatch.setenv("LOCKFLIGHT_IDENTITIES", told.replace("$$", "$"))
    identities = Settings().identities
    assert identities.programs == ("BUILD$", "$(HOME)")
    in_chart = policy_digests(objects, stamps=True)
    assert policy_digests(installed(ACCOUNT, identities=identities), stamps=True) == in_chart
    assert policy_digests(installed(ACCOUNT), stamps=True) != in_chart


def _aliases(*pairs):
    return {"aliases": [{"person": person, "names": [name]} for person, name in pairs]}


@pytest.mark.parametrize(
    ("values", "says"),
    [
        (_aliases(("sam", "SL"), ("sue", "sl")), "gives sl to both sam and sue"),
        (_aliases(("sam", "sl"), ("sam@bank.example", "sam")), "gives sam to both sam and sam@bank.example"),
        (_aliases(*((f"p{n:099}", f"a{n:099}") for n in range(300))), "larger than 60000 bytes"),
        ({"patterns": [{"match": "^sso-(.+)$", "person": "*"}]}, "match"),
        ({"federatedRoles": ["CAB"]}, "federatedRoles"),
        ({"programs": ["a<b"]}, "programs"),
    ],
    ids=["one name twice", "a chain", "too large", "a regular expression", "no ARN", "a character"],
)
def test_the_chart_refuses_what_the_operator_would_refuse(values, says):
    with pytest.raises(ValidationError, match=says):
        Identities.model_validate(values)
    with pytest.raises(ChartError, match=says):
        template("lockflight", {"identities": values, "admission": {"enabled": False}})
