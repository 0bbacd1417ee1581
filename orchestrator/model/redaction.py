"""Keeps secrets out of logs and tracebacks."""

from collections.abc import Callable

from msgspec import Struct


def redacted_repr(*hidden: str) -> Callable[[Struct], str]:
    """Return a `__repr__` that omits the given fields."""

    def shown(self: Struct) -> str:
        fields = (f"{name}={getattr(self, name)!r}" for name in self.__struct_fields__ if name not in hidden)
        return f"{type(self).__name__}({', '.join(fields)})"

    return shown
