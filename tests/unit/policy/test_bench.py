"""The benchmark reports correct measurements."""

from itertools import islice

from bench.gates import measure
from bench.table import medians


def test_every_gate_of_the_measured_promotion_is_open() -> None:
    gates, gathered = islice(measure(), 2)
    assert 0 < gates.p50 <= gates.p99
    assert 0 < gathered.p50 <= gathered.p99


def test_each_number_is_the_median_of_its_runs() -> None:
    runs = [
        [("time", "9.5 s", "1 s", "9.5", "10"), ("time", "1,200, 7 MiB", "none", "", "")],
        [("time", "30.0 s", "3 s", "10.0", "10"), ("time", "900, 8 MiB", "2 lost", "", "")],
        [("time", "22.0 s", "2 s", "11.0", "10"), ("time", "1,000, 9 MiB", "none", "", "")],
    ]
    assert list(medians(runs)) == [
        ("time", "22.0 s", "2 s", "10.0", "10"),
        ("    ratios from 9.5 to 11.0", "", "", "", ""),
        ("time", "1,000, 8 MiB", "none | 2 lost | none", "", ""),
    ]
