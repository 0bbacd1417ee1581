"""The hooks that run inside a copy of the user's service. Each needs only its runtime, and never raises an error.

A hook finds these files beside itself:

- wanted/NAME/NUMBER has the numbers of a file's changed lines, and then its source. A loaded file counts only if it
  has that name and exactly that source, so neither its folder nor a build step can mislead the hook.
- `round` grows by one byte whenever a report is due.
- `report` receives lines with these fields, separated by tabs:
  `process, RUNTIME, ID, ROUND`: the last round up to which a process has reported everything, which may be `inf`;
  `loaded, NUMBER`; and `line, NUMBER, LINE, 1 if it ran, its function's first line or 0, that function's name`.
"""
