"""Keeps RabbitMQ from delivering jobs to paused workers, so that their copies get all of them.

Closing a worker's connection could crash it. So the broker cancels its consumers, and later restores them, with the
`no-wait` forms of the AMQP methods: the worker notices neither.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from pytest_swarm.checks.release.observers.jobs.brokers.rabbitmq_watch import evaluate
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.stack.database.container_access import Container, read_errors

_CONSUMERS = """
Consumers = fun() ->
  Channels = rabbit_channel:list(),
  [{Get(queue_name), Get(channel_pid), Get(consumer_tag), Get(ack_required), Get(arguments)}
   || Host <- rabbit_vhost:list_names(),
      Consumer <- rabbit_amqqueue:consumers_all(Host),
      Get <- [fun(Key) -> proplists:get_value(Key, Consumer) end],
      lists:member(Get(channel_pid), Channels)]
end,
"""
_REMEMBER = "persistent_term:put(swarm_rollout_earlier, Consumers()), done."
# A channel handles its messages in order, so `flush` returns when it has run the method.
_CANCEL = """
Now = Consumers(),
Copies = Now -- persistent_term:get(swarm_rollout_earlier),
Rivals = [Each || {Queue, _, _, _, _} = Each <- Now -- Copies, lists:keymember(Queue, 1, Copies)],
persistent_term:put(swarm_rollout_cancelled, Rivals),
[begin rabbit_channel_common:do(Channel, {'basic.cancel', Tag, true}), rabbit_channel:flush(Channel) end
 || {_, Channel, Tag, _, _} <- Rivals],
Rivals = Rivals -- Consumers(),
case Copies =:= [] andalso Now =/= [] of true -> no_copy; false -> done end.
"""
_RESTORE = """
[rabbit_channel_common:do(Channel, {'basic.consume', 0, Name, Tag, false, not Acks, false, true, Arguments})
 || {{resource, _, queue, Name}, Channel, Tag, Acks, Arguments}
    <- persistent_term:get(swarm_rollout_cancelled, []) -- Consumers()],
persistent_term:erase(swarm_rollout_cancelled),
done.
"""


class EarlierConsumers:
    """The consumers that a broker has before the copies start. A failure only sets `problem`."""

    def __init__(self, broker: Container) -> None:
        self._broker = broker
        self.service = broker.service
        self.problem = ""

    def remember(self) -> None:
        self._run(_REMEMBER)

    @contextlib.contextmanager
    def suspended(self) -> Iterator[None]:
        """Suspend the earlier consumers that share a queue with a later consumer."""
        if not self.problem:
            self._run(_CANCEL)
        try:
            yield
        finally:
            self._run(_RESTORE)

    def _run(self, program: str) -> None:
        try:
            if "no_copy" in evaluate(self._broker, _CONSUMERS + program).split():
                self.problem = "no copy had subscribed to a queue"
        except read_errors() as error:
            self.problem = self.problem or one_line(error)
