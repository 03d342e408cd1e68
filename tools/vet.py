"""Vet and test the image's programs, with what `make setup` has compiled. Skips sources that have passed."""

import sys
from pathlib import Path

from provision.environment import Environment
from provision.files import write_text
from provision.golang import GoBuild
from provision.programs import PACKAGES, VERIFIER
from provision.steps import ProvisionError

ROOT = Path(__file__).resolve().parent.parent
WORK = ROOT / ".tools"


def main() -> int:
    """Returns exit code 1 if vet finds something, or a test fails."""
    tools = ROOT / "tools"
    modules = {PACKAGES["helm-engine"]: tools, VERIFIER["sigstore-verifier"]: tools / "sigstore-verifier"}
    for package, module in modules.items():
        build = GoBuild(module, WORK, Environment(ROOT), go_lock=tools / "go.lock")
        recipe, passed = build.recipe(package, with_tests=True), WORK / f"vetted-{Path(package).name}"
        if passed.is_file() and passed.read_text() == recipe:
            continue
        try:
            if not (build.vet(package) and build.test(package)):
                return 1
        except ProvisionError as error:
            print(f"\n{error}", file=sys.stderr)
            return 1
        write_text(passed, recipe)
    return 0


if __name__ == "__main__":
    sys.exit(main())
