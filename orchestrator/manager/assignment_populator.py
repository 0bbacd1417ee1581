"""The parts of a node's assignments that need a manager's keys and addresses in addition to the state."""

import logging
from collections.abc import Callable, Sequence

from orchestrator.assignments.task_dependencies import configs_for, secrets_for
from orchestrator.interfaces import SecretVault, Store
from orchestrator.model.cluster import Cluster
from orchestrator.model.errors import Unavailable
from orchestrator.model.files import FilePayload, Secret
from orchestrator.model.limits import MAX_FILES_BYTES
from orchestrator.model.node import NodeTrust
from orchestrator.model.replacing import replace
from orchestrator.model.session import Assignments
from orchestrator.pki import roots

logger = logging.getLogger(__name__)


class AssignmentPopulator:
    """Populates assignments, for `DispatcherCore`."""

    def __init__(self, store: Store, vault: SecretVault, manager_addresses: Callable[[], tuple[str, ...]]) -> None:
        self._store = store
        self._vault = vault
        self._manager_addresses = manager_addresses
        self._cached_index = -1
        self._managers: tuple[str, ...] = ()
        self._trust: NodeTrust | None = None

    def populate(self, node_id: str, assignments: Assignments) -> Assignments:
        """Add the manager addresses, the trust root, and the secrets and configs of tasks that have not started."""
        state = self._store.state
        if state.index != self._cached_index:
            # These values are the same for all nodes.
            self._cached_index = state.index
            self._managers, self._trust = self._manager_addresses(), _trust(state.cluster)
        configs = [FilePayload(config.id, config.data, config.templating) for config in configs_for(state, node_id)]
        return replace(
            assignments,
            managers=self._managers,
            trust=self._trust,
            secrets=truncate_to_size_limit(self._decrypted(secrets_for(state, node_id)), node_id),
            configs=truncate_to_size_limit(configs, node_id),
        )

    def _decrypted(self, secrets: Sequence[Secret]) -> tuple[FilePayload, ...]:
        decrypted = []
        for secret in secrets:
            try:
                decrypted.append(FilePayload(secret.id, self._vault.open(secret.id, secret.sealed), secret.templating))
            except Unavailable as error:
                # Only the secret's tasks are affected: they are rejected, which the user sees.
                logger.error("a secret is not sent: %s", error)
        return tuple(decrypted)


def _trust(cluster: Cluster | None) -> NodeTrust | None:
    if cluster is None or not cluster.ca_certificate:
        return None
    return roots.desired_trust(cluster.ca_certificate, cluster.issuer_certificate)


def truncate_to_size_limit(files: Sequence[FilePayload], node_id: str) -> tuple[FilePayload, ...]:
    """The files that fit in one message. Tasks whose files are omitted fail, and are retried."""
    remaining = MAX_FILES_BYTES
    kept = []
    for file in files:
        remaining -= len(file.data)
        if remaining < 0:
            logger.error("files for node=%s are not sent: they are too large for one message", node_id)
            break
        kept.append(file)
    return tuple(kept)
