"""Keeps the operator's memory within limits: caches and work that are limited in bytes, and freeing what is unused."""

from typing import Final

MIB: Final = 1_048_576
