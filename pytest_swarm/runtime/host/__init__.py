"""The local machine: its Docker Engine, and the containers and folders that a run creates there."""
