"""Recognises the plugin's sample service, which has the article's faults on purpose, and is never deployed. Pure."""

NAME = "docker-swarm-test"


def is_sample(image: str) -> bool:
    return image.partition(":")[0] == NAME
