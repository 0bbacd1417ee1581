"""What a cause says about its harms, so that a check can claim them without knowing who has seen them. Pure."""

from __future__ import annotations

import enum


class Trait(enum.Flag):
    NONE = 0
    VAGUE = enum.auto()
    """The cause is open, so a logged error may name it."""
    INJECTED = enum.auto()
    """A fault of the test has caused it, so it says nothing about the release."""
    NO_TASK_SERVED = enum.auto()
    """The service was down while its tasks were replaced."""
    CUT_BY_A_STOP = enum.auto()
    """A graceful shutdown would have prevented it."""
    CANNOT_START = enum.auto()
    """A version does not run at all, which fails the step that needs it."""
    FOLLOWS_A_CRASH = enum.auto()
    """A service that has crashed would cause it."""
    FOLLOWS_A_FAILED_STEP = enum.auto()
    """Tasks were missing or not ready, as after a step that has failed."""
    FOLLOWS_A_MIGRATION = enum.auto()
    """What had worked has failed since the migration."""
    BLAMES_THE_SCHEMA = enum.auto()
    """Its fix helps only if the schema or the rows have changed."""
    BLAMES_THE_MIGRATION = enum.auto()
    """Any risky change of the schema is a suspect, unless an error names one."""
    MAY_LACK_ROWS = enum.auto()
    """Rows that have vanished would explain its responses of "not found"."""
