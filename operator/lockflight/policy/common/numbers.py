"""Compares numbers that went through Go programs, which round large ones to 64-bit floats."""

from decimal import Decimal
from typing import Any, Final

_MAX_EXACT: Final = 2**53
_MAX_FLOAT: Final = 1e308


def rounded(value: Any) -> Any:
    """The value as Helm keeps it: a large integer becomes a float."""
    return float(value) if type(value) is int and _MAX_EXACT < abs(value) < _MAX_FLOAT else value


def is_same_number(one: Any, other: Any) -> bool:
    """Whether both are numbers, and equal or one is how Go writes the other as a float.

    A CRD's ``maximum: 18446744073709551615`` becomes 18446744073709552000.
    """
    if not all(type(number) in (int, float) and abs(number) < _MAX_FLOAT for number in (one, other)):
        return False
    if one == other or abs(one) < _MAX_EXACT:
        return bool(one == other)
    return float(one) == float(other) and (_is_rounded(one) or _is_rounded(other))


def _is_rounded(number: float) -> bool:
    return isinstance(number, float) or Decimal(repr(float(number))) == number
