"""Builds a section of an Environment whose lists, joined with those of its baseline, may exceed their limits."""

from typing import cast

from pydantic import ValidationError
from pydantic.alias_generators import to_camel

from lockflight.api.common import Schema
from lockflight.policy.plans.model import Refuse


def merged_section[Section: Schema](model: type[Section], path: str, refuse: Refuse, /, **fields: object) -> Section:
    """Return the section at ``path`` with these fields. Calls ``refuse`` for each list that is too long.

    Such a list stays whole, because promotions that have started still need all of its checks and sign-offs.
    """
    try:
        return model.model_validate(fields)
    except ValidationError as error:
        for each in error.errors():
            if each["type"] != "too_long":
                raise
            size = f"{len(each['input'])} entries with those of the baseline"
            refuse(f"{path}.{to_camel(str(each['loc'][0]))}", size, f"at most {each['ctx']['max_length']}")
        return cast("Section", model.model_construct()).with_fields(**fields)
