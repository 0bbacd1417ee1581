"""The commits that a release from a git ref compares, and the files in which they differ. Pure."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta, Struct

SHORT_ID = 10


class Commit(Struct, frozen=True, forbid_unknown_fields=True):
    """One commit of the project's repository."""

    id: str
    subject: str

    def __str__(self) -> str:
        return f'{self.id[:SHORT_ID]} "{self.subject}"'


class Commits(Struct, frozen=True, forbid_unknown_fields=True):
    """The old version's commit, and the one that the working tree has checked out."""

    old: Commit
    new: Annotated[Commit | None, Meta(description="Null on a branch without commits.")]
    has_uncommitted_changes: bool

    def lines(self) -> tuple[str, str]:
        state = "with uncommitted changes" if self.has_uncommitted_changes else "without uncommitted changes"
        return f"old: {self.old}", f"new: {self.new or 'no commit'}, {state}"


class ChangedFiles(Struct, frozen=True, forbid_unknown_fields=True):
    """The files that a release adds, changes or removes."""

    count: int
    paths: Annotated[tuple[str, ...], Meta(description="The first few, beginning with code and migrations.")]
