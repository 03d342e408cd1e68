"""Web pages for people who do not use a terminal. They act with the person's own credentials."""

import importlib.util
import sys


def import_parts_only() -> None:
    """Import structlog and prepare the package ``kubernetes`` without what the pages never use.

    structlog would import rich to print tracebacks in color, and ``kubernetes`` a second client with its HTTP library.
    Without them, the first page is there a sixth earlier, and the process is smaller. Call it before other imports.
    """
    sys.modules.setdefault("rich", None)  # type: ignore[arg-type]  # None: it cannot be imported.
    importlib.import_module("structlog")
    if sys.modules["rich"] is None:
        del sys.modules["rich"]
    if "kubernetes" not in sys.modules and (found := importlib.util.find_spec("kubernetes")):
        # Its __init__.py is not run. Its modules can all be imported as usual.
        package = importlib.util.module_from_spec(found)
        sys.modules["kubernetes"] = package
