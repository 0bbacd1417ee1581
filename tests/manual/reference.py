"""Writes the reference pages of the commands and the findings. mkdocstrings renders that of the Python API.

python -m tests.manual.reference
"""

from tests.manual import command_reference, finding_reference

if __name__ == "__main__":
    command_reference.PAGE.write_text(command_reference.page(), encoding="utf-8")
    finding_reference.PAGE.write_text(finding_reference.page(), encoding="utf-8")
