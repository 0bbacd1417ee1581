# The locked versions, swarmd's package, and the tests' browser.

## Lock the newest versions of all dependencies: of the environment, the nodes and the load container.
lock: environment
	@.ci/lock-versions

# Lock the lowest versions that pyproject.toml allows, to test those bounds. Do not commit the result.
lock-lowest: environment
	@.ci/lock-versions lowest

# Lock the newest Locust, and keep the other versions where it allows them.
lock-locust: environment
	@.ci/lock-versions locust

## Build swarmd as a Debian package, to install on your own machines: docs/swarmd/install.md.
package: environment
	@.venv/bin/python -m pytest_swarm.cluster.images.debian_package dist

# Install the browser for the tests of report.html.
browser:
	@.ci/set-up-browser

.PHONY: lock lock-lowest lock-locust package browser
