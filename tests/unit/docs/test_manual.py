"""The manual can be found from its table of contents, and keeps the links that released versions print."""

from collections.abc import Iterable
from pathlib import Path

from tests.documents import ROOT, links, resolves

DOCS = ROOT / "docs"
CONTENTS = DOCS / "README.md"
MAX_WORDS_OF_MOVED_PAGE = 30

PRINTED = """
    adopt.md audit.md audit.md#checkpoints backup.md cli.md cluster-add-ons.md clusters.md clusters.md#tokens
    connector.md deployers.md gates/README.md gates/accessladder.md gates/admission.md gates/artifacts.md
    gates/binding.md gates/cadence.md gates/changecontrol.md gates/changewindow.md gates/concurrency.md
    gates/datapolicy.md gates/drift.md gates/evidence.md gates/freeze.md gates/hold.md gates/order.md gates/requires.md
    gates/reviewdebt.md gates/risk.md gates/rollbackplan.md gates/rules.md gates/soak.md gates/source.md
    gates/standardpattern.md gates/ticket.md gates/version.md gitops-argocd.md gitops-flux.md gitops.md guard.md
    guard.md#allow-other-writers guard.md#emergency-access images.md install.md kinds/environment.md manifests.md
    metrics.md monitoring.md network.md notifications.md persons.md profiles.md registries.md rights.md test-reports.md
    threat-model.md tiers.md tiers.md#access try-metrics.md upgrade.md versions.md versions.md#kubernetes-131-to-135
    web-in-cluster.md web.md runbooks/LockflightAuditFindings.md runbooks/LockflightAuditNotArchived.md
    runbooks/LockflightChangeSystemUnreachable.md runbooks/LockflightChangedOutside.md
    runbooks/LockflightClusterCredentialsExpire.md runbooks/LockflightDebtOverdue.md runbooks/LockflightDown.md
    runbooks/LockflightNoLeader.md runbooks/LockflightNotificationsFailing.md runbooks/LockflightPoliciesNotEnforced.md
    runbooks/LockflightQueueLong.md runbooks/LockflightReconcileErrors.md runbooks/LockflightWatchOutdated.md
"""
"""What the messages, charts, and alerts of released versions name below docs/. Add to it; never remove anything."""


def count_words(files: Iterable[Path]) -> int:
    """As ``wc -w`` counts."""
    return sum(len(file.read_text(encoding="utf-8").split()) for file in files)


def test_the_table_of_contents_lists_every_page() -> None:
    listed = {(DOCS / link).resolve() for link in links(CONTENTS)}
    unlisted = {*DOCS.glob("*.md"), *DOCS.glob("kinds/*.md"), *DOCS.glob("*/README.md")} - listed - {CONTENTS}
    assert [page.name for page in unlisted if count_words([page]) > MAX_WORDS_OF_MOVED_PAGE] == []


def test_links_that_released_versions_print_lead_somewhere() -> None:
    assert [link for link in PRINTED.split() if not resolves(CONTENTS, link)] == []
