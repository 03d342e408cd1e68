"""`make test-all`, the workflows, and `make test-image`."""

import sys

from tests.documents import ROOT

sys.path.insert(0, str(ROOT / "tools"))
