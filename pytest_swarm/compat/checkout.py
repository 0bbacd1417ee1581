"""The rows of `tables.py` for test helpers, which moved to `tests`. Neither they nor this file are distributed."""

MOVED = {
    "orchestrator.testing": "orchestrator.deprecated",
    "orchestrator.testing.cluster_backend": "tests.fakes.cluster_backend",
    "orchestrator.testing.conformance_engine": "tests.fakes.conformance_engine",
    "orchestrator.testing.fake_data_plane": "tests.fakes.fake_data_plane",
    "orchestrator.testing.fake_engine": "tests.fakes.fake_engine",
    "orchestrator.testing.fake_task_files": "tests.fakes.fake_task_files",
    "orchestrator.testing.invariants": "tests.fakes.invariants",
    "orchestrator.testing.memory_store": "tests.fakes.memory_store",
    "orchestrator.testing.simulated_agent": "tests.fakes.simulated_agent",
    "orchestrator.testing.simulated_clock": "tests.fakes.simulated_clock",
    "orchestrator.testing.simulated_cluster": "tests.fakes.simulated_cluster",
    "orchestrator.testing.simulated_gossip": "tests.fakes.simulated_gossip",
    "orchestrator.testing.simulated_raft": "tests.fakes.simulated_raft",
    "workloads.edge": "tests.cluster.proxies.edge_image",
    "workloads.edge.image": "tests.cluster.proxies.edge",
    "workloads.edge.root_file_system": "tests.cluster.proxies.edge_image.root_file_system",
}
RENAMED = {
    "pytest_swarm.cluster.lifecycle.cleanup": {"find_dead_owners": "tests.cluster.run_resources"},
    "pytest_swarm.cluster.images.node": {"ensure_edge_image": "tests.cluster.proxies.edge"},
    "tests.fakes.cluster_backend": {"cluster_of_one": "single_node_cluster"},
    "tests.fakes.conformance_engine": {
        "tells_the_log": "streams_the_log",
        "ends_the_log_of_nothing": "returns_an_empty_log_without_a_container",
    },
    "tests.fakes.simulated_agent": {"CRASHING_IMAGE": "tests.fakes.simulated_container"},
    "tests.fakes.simulated_raft": {"Weather": "tests.fakes.simulated_links:LinkFaults"},
}
