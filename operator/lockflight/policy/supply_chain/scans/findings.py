"""Adds up the vulnerabilities that scans of images have found, and cuts the lists of their IDs to fit into a status.

Counts are never cut, so a short list hides nothing.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field

from lockflight.api.scans import Findings, Scan, Severity


@dataclass(frozen=True, slots=True)
class Tally:
    """Distinct vulnerabilities."""

    named: Mapping[str, Severity] = field(default_factory=dict)
    """By ID: the worst severity that it was given."""
    unlisted: Mapping[Severity, int] = field(default_factory=dict)
    """How many more there are at least, whose IDs were cut."""

    @classmethod
    def of(cls, findings: Iterable[Findings]) -> Tally:
        """The findings of any number of scans."""
        named: dict[str, Severity] = {}
        unlisted: dict[Severity, int] = {}
        for each in sorted(findings, key=lambda each: each.severity.rank):
            named |= dict.fromkeys(each.ids, each.severity)
            if each.unlisted:
                unlisted[each.severity] = max(each.unlisted, unlisted.get(each.severity, 0))
        return cls(named, unlisted)

    def __bool__(self) -> bool:
        return bool(self.named or self.unlisted)

    def at_least(self, lowest: Severity) -> Tally:
        """Those of this severity or a worse one."""
        return Tally(
            {name: severity for name, severity in self.named.items() if severity.rank >= lowest.rank},
            {severity: count for severity, count in self.unlisted.items() if severity.rank >= lowest.rank},
        )

    def without(self, names: Collection[str]) -> Tally:
        """Those with other IDs, and all whose IDs are unknown."""
        return Tally({name: severity for name, severity in self.named.items() if name not in names}, self.unlisted)

    def listed(self, limit: int) -> tuple[Findings, ...]:
        """By severity, with the IDs of the worst ``limit`` ones."""
        counts = Counter(self.named.values()) + Counter(self.unlisted)
        findings = []
        for severity in filter(counts.__contains__, Severity):
            ids = sorted(name for name, each in self.named.items() if each is severity)[:limit]
            findings.append(Findings(severity=severity, count=counts[severity], ids=tuple(ids)))
            limit -= len(ids)
        return tuple(findings)


def with_findings(scan: Scan, findings: Iterable[Findings]) -> Scan:
    """The scan with shorter lists of IDs."""
    kept = tuple(findings)
    listed = {name for each in kept for name in each.ids}
    return scan.with_fields(findings=kept, unfixed=tuple(name for name in scan.unfixed or () if name in listed) or None)


def describe_findings(findings: Iterable[Findings]) -> str:
    """Such as "1 Critical (CVE-2024-3094), 12 Low"; "none" if there are none."""

    def describe(each: Findings) -> str:
        more = f" and {each.unlisted} more" if each.unlisted else ""
        return f"{each.count} {each.severity}" + (f" ({', '.join(each.ids)}{more})" if each.ids else "")

    return ", ".join(map(describe, findings)) or "none"
