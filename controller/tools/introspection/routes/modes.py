"""`/modes`: the location of the modes ConfigMap, for installations that have no Lease to publish it in."""

from typing import Final

import msgspec

MODES_PATH: Final = "/modes"


class ModesSource(msgspec.Struct, frozen=True):
    """The modes ConfigMap. `name` is empty if modes are disabled."""

    namespace: str
    name: str
    has_shadow_flag: bool = False
