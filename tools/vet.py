"""Run `go vet` on the Helm engine, with what `make setup` has compiled. Does nothing if the same sources passed."""

import sys
from pathlib import Path

from provision.environment import Environment
from provision.files import write_text
from provision.golang import GoBuild
from provision.programs import PACKAGES
from provision.steps import ProvisionError

ROOT = Path(__file__).resolve().parent.parent
WORK = ROOT / ".tools"


def main() -> int:
    """Returns exit code 1 if vet finds something."""
    package, passed = PACKAGES["helm-engine"], WORK / "vetted"
    build = GoBuild(ROOT / "tools", WORK, Environment(ROOT))
    recipe = build.recipe(package)
    if passed.is_file() and passed.read_text() == recipe:
        return 0
    try:
        if not build.vet(package):
            return 1
    except ProvisionError as error:
        print(f"\n{error}", file=sys.stderr)
        return 1
    write_text(passed, recipe)
    return 0


if __name__ == "__main__":
    sys.exit(main())
