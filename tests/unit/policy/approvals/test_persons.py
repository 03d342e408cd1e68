"""Who is behind a name."""

import pytest
from pydantic import ValidationError

from lockflight.api.identities import Identities
from lockflight.policy.approvals.persons import BUILT_IN, Kind, Persons
from tests import names


@pytest.mark.parametrize(("name", "person"), names.PERSONS.items())
def test_common_forms_need_no_settings(name, person):
    identity = BUILT_IN.identify(name)
    assert (identity.kind, identity.id, identity.refusal) == (Kind.PERSON, person, "")


@pytest.mark.parametrize("name", names.PROGRAMS)
def test_programs_are_nobody(name):
    identity = BUILT_IN.identify(name)
    assert (identity.kind, identity.id) == (Kind.PROGRAM, "")


@pytest.mark.parametrize(("name", "suspect"), names.UNATTRIBUTED.items())
def test_a_chosen_or_shared_name_is_no_person_but_may_point_to_one(name, suspect):
    identity = BUILT_IN.identify(name)
    assert (identity.kind, identity.id) == (Kind.UNATTRIBUTED, suspect)


@pytest.mark.parametrize("session", ["sam@bank.example", "EKSGetTokenAuth"])
def test_the_refusal_of_a_session_names_the_setting(session):
    assert "identities.federatedRoles" in BUILT_IN.identify(f"{names.STS}/CAB/{session}").refusal


@pytest.mark.parametrize(("one", "other"), names.SAME)
def test_names_that_one_person_may_hold(one, other):
    assert BUILT_IN.same(one, other)
    assert BUILT_IN.same(other, one)


@pytest.mark.parametrize(("one", "other"), names.DIFFERENT)
def test_two_persons_are_not_merged(one, other):
    assert not BUILT_IN.same(one, other)
    assert not BUILT_IN.same(other, one)


def test_unicode_case_and_composition_do_not_matter():
    assert BUILT_IN.same("oidc:JOSE\u0301", "jos\u00e9")


@pytest.mark.parametrize(("name", "expected"), names.WITH_SETTINGS.items())
def test_settings(name, expected):
    identity = Persons(names.SETTINGS).identify(name)
    assert (identity.kind, identity.id) == expected


def test_an_alias_separates_a_short_name_from_a_namesake():
    settings = Identities.model_validate({"aliases": [{"person": "sam.lee@bank.example", "names": ["sam"]}]})
    assert BUILT_IN.same("sam", "sam@partner.example")
    assert not Persons(settings).same("sam", "sam@partner.example")


def test_an_object_id_decides_but_may_be_a_service_principal():
    identity = BUILT_IN.identify(names.OBJECT_ID)
    assert (identity.is_person, identity.needs_submitter) == (True, True)
    assert not BUILT_IN.identify(f"https://keycloak.bank.example#{names.OBJECT_ID}").needs_submitter


def test_a_pattern_with_many_stars_ends():
    persons = Persons(Identities(programs=("*a" * 70 + "b",)))
    assert persons.identify("a" * 500).is_person


@pytest.mark.parametrize(
    "values",
    [
        {"patterns": [{"match": "^(.+)@(.*)*$", "person": "*"}]},
        {"patterns": [{"match": "sso-*", "person": "sam"}]},
        {"aliases": [{"person": "oidc:sam", "names": ["sam"]}]},
        {"aliases": [{"person": "sam", "names": ["Sam <sam@home.example>"]}]},
        {"federatedRoles": ["CAB"]},
    ],
)
def test_invalid_settings_are_refused(values):
    with pytest.raises(ValidationError):
        Identities.model_validate(values)
