"""What the tests that go through all gates have to know of each one."""

import pkgutil
from importlib import import_module

from lockflight.api.reasons import Reason
from lockflight.policy import gates

OWN_REASONS = [
    (name, value)
    for module in pkgutil.iter_modules(gates.__path__, f"{gates.__name__}.")
    for name, value in vars(import_module(module.name)).items()
    if isinstance(value, Reason)
]
"""The constants that the files of the gates declare."""
