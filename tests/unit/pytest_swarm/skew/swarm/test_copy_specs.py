from pytest_swarm.skew.swarm import copy_specs


def test_a_copy_cannot_be_discovered() -> None:
    template = {
        "ContainerSpec": {"Labels": {"traefik.enable": "true"}},
        "Networks": [{"Target": "n", "Aliases": ["web"]}],
    }
    spec = {"Name": "w" * 63, "Labels": {"traefik.enable": "true"}, "TaskTemplate": template}

    copy = copy_specs.copy_spec(spec, "copy1", "node", {}, {})

    assert len(copy["Name"]) == 63
    assert "traefik" not in str(copy)
    assert copy["TaskTemplate"]["Networks"] == [{"Target": "n"}]
