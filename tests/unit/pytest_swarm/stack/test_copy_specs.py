from pytest_swarm.cluster.services.service_copy import copy_spec


def test_a_copy_cannot_be_discovered() -> None:
    template = {
        "ContainerSpec": {"Labels": {"traefik.enable": "true"}},
        "Networks": [{"Target": "n", "Aliases": ["web"]}],
    }
    spec = {"Name": "w" * 63, "Labels": {"traefik.enable": "true"}, "TaskTemplate": template}

    copy = copy_spec(spec, "copy1", "node", {}, {})

    assert len(copy["Name"]) == 63
    assert "traefik" not in str(copy)
    assert copy["TaskTemplate"]["Networks"] == [{"Target": "n"}]
