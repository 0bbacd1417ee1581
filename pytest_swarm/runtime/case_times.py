"""How a pytest that `check --run` has started tells it when each test ran. JUnit XML has only durations. Pure."""

VARIABLE = "SWARM_ROLLOUT_TEST_TIMES"
PROPERTY = "swarm.time"
