"""Writes the reference pages of the Python API, the commands and the findings.

python -m tests.manual.reference
"""

from tests.manual import api_reference, command_reference, finding_reference
from tests.manual.documents import API_PAGE

if __name__ == "__main__":
    API_PAGE.write_text(api_reference.page(), encoding="utf-8")
    command_reference.PAGE.write_text(command_reference.page(), encoding="utf-8")
    finding_reference.PAGE.write_text(finding_reference.page(), encoding="utf-8")
