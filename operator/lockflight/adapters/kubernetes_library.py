"""The two classes that Lockflight uses of the library kubernetes, without the rest of it.

Its packages import everything that they contain, and through their logins also requests and google-auth: 12 MiB.
"""

import sys

_mode, _filter = sys.get_lazy_imports(), sys.get_lazy_imports_filter()
sys.set_lazy_imports_filter(lambda importer, *_: importer in ("kubernetes", "kubernetes.aio"))
sys.set_lazy_imports("all")
try:
    from kubernetes.aio.client import ApiClient, Configuration
finally:
    sys.set_lazy_imports(_mode)
    sys.set_lazy_imports_filter(_filter)

__all__ = ["ApiClient", "Configuration"]
