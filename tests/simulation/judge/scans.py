"""When scans certainly keep a release out of production."""

import hashlib
from datetime import datetime

from tests.simulation.judge.model import SCAN_AGE, Model, Release


def own_image(release: Release) -> str:
    """Where production asks for signatures, each build has an image of its own."""
    return "sha256:" + hashlib.sha256(f"{release.version} {release.build}".encode()).hexdigest()


def image_of(model: Model, release: Release) -> str:
    """The digest of what it runs in production."""
    if release.flaw == "image":
        return "sha256:" + "b" * 64
    return own_image(release) if model.rules.signatures else "sha256:" + "a" * 64


def lacks_scan(model: Model, release: Release, now: datetime) -> bool:
    times = (scan.at for (image, _), scan in model.scans.items() if image == image_of(model, release))
    return model.rules.scans and not any(now <= at + SCAN_AGE for at in times)


def finding_since(model: Model, release: Release, now: datetime) -> int:
    """The moment of a finding that its reporter has not taken back, and that is not waived; 0 if there is none."""
    if not model.rules.scans or (release.waived_until is not None and now <= release.waived_until):
        return 0
    return max(
        (scan.found_at for (image, _), scan in model.scans.items() if image == image_of(model, release)), default=0
    )
