"""Sets up the programs of the embedded cluster for an installed package, with the script that `make demo` runs."""

import os
import subprocess
import sys
from collections.abc import Sequence

from lockflight.assets import asset
from lockflight.devcluster.state import CONTROL_PLANE, DevClusterError, is_checkout, user_cache


def install_programs(names: Sequence[str] = CONTROL_PLANE) -> None:
    """Download or build what the user's cache lacks, and print the progress. Raises `DevClusterError`.

    Does nothing in a checkout, where `make` does this, or if `LOCKFLIGHT_TOOLS` names a folder that the user manages.
    """
    if is_checkout() or os.environ.get("LOCKFLIGHT_TOOLS"):
        return
    script, cache = asset("tools/bootstrap.py"), user_cache()
    # The script imports its neighbors, which PYTHONSAFEPATH would prevent.
    environment = {name: value for name, value in os.environ.items() if name != "PYTHONSAFEPATH"}
    command = [sys.executable, str(script), "--cache", str(cache), "--only", ",".join(names)]
    if subprocess.run(command, env=environment, check=False).returncode:
        msg = (
            f"the programs could not be set up in {cache}: see above. To use another folder, set XDG_CACHE_HOME; "
            "to use programs that you already have, set LOCKFLIGHT_TOOLS"
        )
        raise DevClusterError(msg)
