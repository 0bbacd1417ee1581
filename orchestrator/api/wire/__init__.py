"""Docker's JSON objects as typed structures, with exactly the names and omissions of Docker's API.

The objects of the same names in `model/` document their meaning. Fields have Python names here, and the Engine API's
names in JSON (`common.docker_name`). A field with its default value is omitted. If Docker always writes a field, its
default is `None`, and `api/convert` always sets it. Integers are nanoseconds, nano-CPUs and bytes.
"""
