"""Records of unauthorized changes."""

from hypothesis import given
from hypothesis import strategies as st

from lockflight.api.changerequest import ChangeRequestSpec
from lockflight.policy.changes.unauthorized import (
    MAX_FINDINGS,
    UnauthorizedWrite,
    merge_findings,
    new_record_spec,
    record_name,
)
from tests.unit.policy.builders import NOW, environment, hours

FINDINGS = st.lists(
    st.builds(
        UnauthorizedWrite,
        st.sampled_from(["Deployment/a", "Secret/b"]),
        st.text(max_size=3),
        st.sampled_from(["", "eve"]),
    ),
    max_size=80,
)


@given(FINDINGS, FINDINGS)
def test_findings_are_unique_ordered_and_limited(a: list[UnauthorizedWrite], b: list[UnauthorizedWrite]) -> None:
    first = merge_findings((), a, NOW)
    both = merge_findings(first, b, NOW + hours(1))
    assert both[: len(first)] == first
    assert len(both) == len({(r.object, r.what, r.changed_by) for r in both}) <= MAX_FINDINGS
    assert merge_findings(both, [*a, *b], NOW + hours(2)) == both


def test_a_repeated_modification_is_a_new_finding() -> None:
    again = [
        UnauthorizedWrite("Deployment/a", "image", revision="3"),
        UnauthorizedWrite("Deployment/a", "image", revision="5"),
    ]
    assert len(merge_findings((), again, NOW)) == 2


def test_a_new_record_contains_its_first_finding() -> None:
    spec = ChangeRequestSpec.model_validate(
        new_record_spec(
            "production", "payments", [UnauthorizedWrite("Deployment/payments-app", "image differs", "eve")]
        )
    )
    assert spec.reason == "Deployment/payments-app: image differs (by eve)"
    assert spec.unauthorized is not None


def test_the_name_of_a_record_is_deterministic() -> None:
    one = environment()
    assert record_name(one, "payments", 1) == "unauthorized-production-payments"
    assert record_name(one, "payments", 2) == "unauthorized-production-payments-2"
    several = environment(target={"clusters": ["eu", "us"]}).in_cluster("us")
    assert record_name(several, "payments", 1) == "unauthorized-production-payments.us"
