"""Checks for ``lockflight adopt`` that a chart renders what Helm has stored, and explains any difference.

The operator makes the same comparison before it adopts a release. The "record" is Helm's stored revision, and
"withheld" values are secrets that the drafted Release has only placeholders for.
"""

import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import zip_longest
from pathlib import Path
from typing import Any, Final

import click

from lockflight.api.common import Manifest
from lockflight.builders.adoption.archive import chart_metadata, templates_in
from lockflight.builders.adoption.fitting import Fit, fitted
from lockflight.builders.adoption.helm_record import HelmRecord, Values
from lockflight.builders.adoption.withheld import Secrecy
from lockflight.builders.local_chart import LocalChart
from lockflight.operations.common.errors import CliError
from lockflight.policy.plans.adoption import Mismatch, find_mismatch
from lockflight.policy.plans.approved_objects import ApprovedObjects
from lockflight.policy.promotions.status_text import join_names

_FRACTION: Final = re.compile(r"float64|incompatible types for comparison|\de\+\d\d")
"""What Go makes of a number with a fraction where a template expects a whole one."""
_NOT_FROM_VALUES: Final = {
    r"\blookup\s": "the chart reads the cluster with lookup (let it take what runs from a value)",
    r"\.HelmVersion": "the chart prints the version of Helm (remove .Capabilities.HelmVersion from it)",
    r"\.Release\.Revision": "the chart computes with .Release.Revision (let it print that unchanged)",
    r"\.KubeVersion|\.APIVersions": "the cluster's version or APIs have changed since (change nothing)",
}
_POST_RENDERER: Final = "a post-renderer or an edited subchart has changed it (set the same through values instead)"
_SHOWN: Final = 80


@dataclass(frozen=True, slots=True)
class Comparison:
    """Compares one chart with one revision that Helm has stored."""

    chart: LocalChart
    record: HelmRecord
    namespace: str

    def fit(self, values: Values) -> Fit:
        """The values that come closest to the record."""
        return fitted(values, self._render, self._recorded, Path(self.chart.path), self.record.defaults)

    def problem(self, real: Values, public: Values, secrets: Mapping[str, str]) -> str:
        """Why the operator would refuse the ``public`` values, which lack the ``secrets``; empty if it would not."""
        if (mismatch := self._mismatch(public)) is None:
            return ""
        with_secrets = self._mismatch(real) if secrets else mismatch
        if with_secrets is None:
            difference = mismatch.summary
            advice = (
                f"it depends on one of the withheld {join_names(secrets, 8)}. If that is no secret, name it with "
                "--public. Otherwise, let the chart refer to a Secret of your own, and deploy that"
            )
        else:
            # Helm's error may quote what it was given.
            mismatch = with_secrets if with_secrets.obj else mismatch
            difference, advice = self._with_values(mismatch, secrets), self._cause(mismatch)
        name, version = self.record.chart["name"], self.record.chart["version"]
        return f"chart {name} {version} does not render what runs ({difference}): {advice}"

    @property
    def _recorded(self) -> Sequence[Manifest]:
        return [*self.record.objects, *self.record.hooks]

    def _render(self, values: Values, *, as_installation: bool = False) -> Sequence[Manifest]:
        is_upgrade = self.record.rendered_as > 1 and not as_installation
        try:
            return self.chart.manifest(self.record.name, self.namespace, values, is_upgrade=is_upgrade, hooks=True)
        except click.ClickException:
            if not is_upgrade:
                raise
        # A chart that keeps its passwords refuses to render an upgrade without the cluster.
        return self._render(values, as_installation=True)

    def _mismatch(self, values: Values) -> Mismatch | None:
        def rendered_twice(*, as_installation: bool) -> ApprovedObjects:
            first, again = (self._render(values, as_installation=as_installation) for _ in range(2))
            return ApprovedObjects(first, again)

        ways = dict.fromkeys((self.record.rendered_as == 1, True))
        renderings = (rendered_twice(as_installation=each) for each in ways)
        try:
            return find_mismatch(renderings, self._recorded, self.namespace, self.record.rendered_as)
        except click.ClickException as error:
            return Mismatch(error.message)

    def _with_values(self, mismatch: Mismatch, secrets: Mapping[str, str]) -> str:
        """Describe the mismatch with the first line in which both sides differ, unless that may hold a secret."""
        if mismatch.obj is None or mismatch.obj["kind"] == "Secret":
            return mismatch.summary
        pairs = zip_longest(_lines(mismatch.rendered), _lines(mismatch.running), fillvalue="")
        lines = next(((one, other) for one, other in pairs if one != other), None)
        hidden = [*secrets.values(), *Secrecy().withhold(mismatch.obj, self._recorded)[1].values()]
        parts = [part.strip() for text in hidden for part in (*text.splitlines(), json.dumps(text)[1:-1])]
        if lines is None or any(part and part in line for part in parts for line in lines):
            return mismatch.summary
        return mismatch.with_values(*(f"'{line.strip()[:_SHOWN]}'" if line.strip() else "nothing" for line in lines))

    def _cause(self, mismatch: Mismatch) -> str:
        archive, recorded = Path(self.chart.path), self.record.templates
        templates = templates_in(archive)
        own = {path: text for path, text in templates.items() if path.startswith("templates/")}
        changed = sorted(path for path in {*own, *recorded} if own.get(path) != recorded.get(path))
        if str(chart_metadata(archive).get("appVersion") or "") != (self.record.chart.get("appVersion") or ""):
            changed.insert(0, "appVersion")
        if changed:
            return (
                f"it differs from the deployed one in {join_names(changed, 3)}. Deploy the published chart, or publish "
                "the deployed one with a new version and deploy that"
            )
        if _FRACTION.search(f"{mismatch.summary} {mismatch.rendered}") and not _FRACTION.search(str(mismatch.running)):
            cause = "the chart needs a whole number, which only --set can give (convert it there with int64)"
        else:
            # Only the templates of that kind, and helpers, can have rendered it.
            kind = mismatch.obj["kind"] if mismatch.obj else ""
            used = "\n".join(text for path, text in templates.items() if kind in text or "/_" in path)
            causes = [cause for pattern, cause in _NOT_FROM_VALUES.items() if re.search(pattern, used)]
            cause = ", or ".join([*causes, _POST_RENDERER])
        return (
            f"its templates are the deployed ones, so {cause}. Then deploy it again. Or skip the adoption: an ordinary "
            f"release with --release-name {self.record.name} upgrades it in place"
        )


def drafted_values(
    record: HelmRecord, secrecy: Secrecy, comparison: Comparison | None = None
) -> tuple[dict[str, Any], list[str]]:
    """The values for a Release, and notes on them. Raises CliError if the operator would refuse them."""
    fit = comparison.fit(record.values) if comparison else Fit(record.values)
    values, secrets = secrecy.withhold(fit.values, [*record.objects, *record.hooks])
    if comparison and (problem := comparison.problem(fit.values, values, secrets)):
        raise CliError(problem)
    return values, [*fit.notes, *([f"withheld as secret: {join_names(secrets, 8)}"] if secrets else ())]


def _lines(value: Any) -> list[str]:
    """Return the lines of a text, or the items of a list as JSON."""
    if isinstance(value, str):
        return value.splitlines()
    return [json.dumps(item) for item in (value if isinstance(value, list) else [value]) if item is not None]
