"""Which DNS responses count as stale or wrong, and what counts as a gap."""

import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

from pytest_swarm.analysis.dns_spans import DnsFault
from pytest_swarm.cluster.dns import probe as dns_probe
from pytest_swarm.cluster.dns.ledger import Life, Sample, Serving, Span, Unready, check_responses, read_samples

OLD, NEW = "10.0.1.5", "10.0.1.6"
LIVES = (Life(OLD, "web.1.old", 0.0, stopped=100.0), Life(NEW, "web.1.new", 90.0))


def sample(at: float, *addresses: str, code: int = 0, ttl: int = 1, watcher: str = "n1") -> Sample:
    return Sample(watcher, at, at + 0.01, code, ttl, addresses)


def test_correct_responses_have_no_faults() -> None:
    ledger = check_responses([sample(80, OLD), sample(95, OLD, NEW), sample(98.9, NEW), sample(200, NEW)], LIVES)
    assert (ledger.samples, ledger.changes, ledger.faults) == (4, 2, ())
    assert (ledger.stale_seconds, ledger.wrong_answers) == (0.0, 0)


def test_a_response_is_stale_while_it_may_be_used_after_the_stop() -> None:
    ledger = check_responses([sample(99.5, OLD, NEW)], LIVES)
    assert ledger.stale_answers == 1
    assert ledger.stale_seconds == pytest.approx(0.51)
    assert "web.1.old, which stopped 0.510 s before the TTL expired" in ledger.explain()


def test_overlapping_stale_responses_count_once_per_watcher() -> None:
    samples = [sample(100, OLD), sample(100.5, OLD), sample(100.2, OLD, watcher="n2")]
    assert check_responses(samples, LIVES).stale_seconds == pytest.approx(1.51 + 1.01)


def test_metrics_are_reported_per_watcher_and_in_total() -> None:
    ledger = check_responses([sample(99.5, OLD), sample(80, OLD, watcher="n2")], LIVES)
    assert {name: own.stale_answers for name, own in ledger.by_watcher.items()} == {"n1": 1, "n2": 0}
    assert ledger.explain().splitlines()[1:3] == [
        f"  {name}: {own.summary}" for name, own in sorted(ledger.by_watcher.items())
    ]


def test_the_warning_time_lasts_from_the_last_response_with_a_container_to_its_exit() -> None:
    samples = [sample(80, OLD), sample(95, OLD), sample(99, NEW), sample(90, OLD, watcher="n2")]
    assert check_responses(samples, LIVES).shortest_warning == pytest.approx(4.99)
    late = check_responses([*samples, sample(100.2, OLD)], LIVES)
    assert late.shortest_warning == pytest.approx(-0.21)
    assert "address last returned 0.210 s after a container exit" in late.summary
    # From then on, the address belongs to another container.
    reused = check_responses([*samples, sample(130, OLD)], (*LIVES, Life(OLD, "web.2.next", 120.0)))
    assert reused.shortest_warning == pytest.approx(4.99)
    assert check_responses([sample(95, NEW)], LIVES).shortest_warning is None


def test_the_last_change_is_when_it_reached_the_last_watcher() -> None:
    samples = [sample(80, OLD), sample(95, NEW), sample(96, NEW), sample(81, OLD, watcher="n2")]
    ledger = check_responses([*samples, sample(97, OLD, NEW, watcher="n2")], LIVES)
    assert ledger.changes == 2
    assert ledger.last_change == pytest.approx(97.01)
    assert check_responses([sample(80, OLD)], LIVES).last_change is None


def test_an_address_given_to_another_container_is_not_stale() -> None:
    reused = (*LIVES, Life(OLD, "web.2.next", 100.2))
    assert check_responses([sample(101, OLD)], reused).stale_answers == 0
    # The address was stale until then, while no container had it.
    assert check_responses([sample(99.5, OLD)], reused).stale_seconds == pytest.approx(0.2)


def test_an_unassigned_address_is_wrong() -> None:
    ledger = check_responses([sample(50, "10.0.1.99"), sample(51, NEW)], LIVES)
    assert ledger.wrong_answers == 2
    assert [fault.story for fault in ledger.faults] == ["belongs to no container", "was not assigned yet"]


def test_a_gap_lasts_until_the_next_usable_response() -> None:
    samples = [sample(1, NEW), sample(2, code=3), sample(2.5), sample(3, NEW), sample(4, code=-1)]
    ledger = check_responses(samples, (Life(NEW, "web.1.new", 0.0),))
    assert ledger.outages == 2
    assert ledger.longest_gap == pytest.approx(1.01)


def test_a_watcher_that_falls_silent_has_a_gap() -> None:
    lives = (Life(NEW, "web.1.new", 0.0),)
    ledger = check_responses([sample(1, NEW), sample(60, NEW)], lives)
    assert ledger.outages == 1
    assert ledger.longest_gap == pytest.approx(59.0)
    span = Span(("n1", "n2", "n3"), 1.0, 61.0)
    samples = [sample(at, NEW, watcher="n1") for at in range(1, 61)] + [sample(2, NEW, watcher="n2")]
    ledger = check_responses(samples, lives, span=span)
    # n2 ended at 2 s, and n3 never sent a query.
    assert ledger.outages == 2
    assert ledger.longest_gap == pytest.approx(60.0)


def test_a_response_without_a_task_that_was_named_before_and_after_is_incomplete() -> None:
    samples = [sample(92, NEW), sample(95, NEW, OLD), sample(96, OLD), sample(97, NEW), sample(120, NEW)]
    ledger = check_responses(samples, LIVES)
    # OLD may be absent before its first and after its last appearance.
    assert [str(fault) for fault in ledger.faults] == [
        "n1 at 96.000, TTL 1 s: 10.0.1.6 is missing, but web.1.new was returned before and after"
    ]
    assert ledger.incomplete_answers == 1


def test_the_last_response_of_each_watcher_names_all_serving_tasks() -> None:
    serving = (Serving(NEW, "web.1.new", 90.0), Serving("10.0.1.7", "web.2.late", 199.5))
    samples = [sample(200, NEW), sample(200, OLD, watcher="n2")]
    ledger = check_responses(samples, (*LIVES, Life(OLD, "web.3.x", 101.0)), serving)
    assert [str(fault) for fault in ledger.faults] == [
        "n2 at 200.000, TTL 1 s: 10.0.1.6 is missing at the end, but web.1.new is running"
    ]


def test_the_output_of_the_probe_is_parsed() -> None:
    text = "1.5 1.6 0 1 10.0.1.5,10.0.1.6\n2.5 2.6 3 0 \n3.5 3."
    assert read_samples("n1", text) == (Sample("n1", 1.5, 1.6, 0, 1, (OLD, NEW)), Sample("n1", 2.5, 2.6, 3, 0, ()))


def test_the_probe_speaks_dns() -> None:
    import dns.message

    query = dns.message.from_wire(dns_probe.encode_query(7, "tasks.web"))
    assert query.question[0].to_text() == "tasks.web. IN A"
    reply = dns.message.make_response(query)
    reply.answer.append(dns.rrset.from_text("tasks.web.", 1, "IN", "A", OLD, NEW))
    code, ttl, addresses = dns_probe.parse_response(reply.to_wire())
    assert (code, ttl, sorted(addresses)) == (0, 1, [OLD, NEW])


@pytest.mark.integration
def test_the_probe_retries_a_truncated_response_over_tcp(monkeypatch: pytest.MonkeyPatch) -> None:
    import dns.flags
    import dns.message

    many = [f"10.0.1.{number}" for number in range(2, 102)]

    def serve(datagrams: socket.socket, streams: socket.socket) -> None:
        data, client = datagrams.recvfrom(4096)
        short = dns.message.make_response(dns.message.from_wire(data))
        short.flags |= dns.flags.TC
        datagrams.sendto(short.to_wire(), client)
        with streams.accept()[0] as stream:
            whole = dns.message.make_response(dns.message.from_wire(stream.recv(4096)[2:]))
            whole.answer.append(dns.rrset.from_text("tasks.web.", 1, "IN", "A", *many))
            stream.sendall(whole.to_wire(prepend_length=True))

    with socket.create_server(("127.0.0.1", 0)) as streams, socket.socket(type=socket.SOCK_DGRAM) as datagrams:
        datagrams.bind(streams.getsockname())
        for server in (datagrams, streams):
            server.settimeout(10)
        monkeypatch.setattr(dns_probe, "PORT", streams.getsockname()[1])
        with ThreadPoolExecutor(1) as pool:
            serving = pool.submit(serve, datagrams, streams)
            code, _, addresses = dns_probe.ask("127.0.0.1", 7, "tasks.web")
            serving.result()
    assert (code, sorted(addresses)) == (0, sorted(many))


def test_a_watcher_whose_first_queries_are_missing_has_a_gap() -> None:
    after_restart = Sample("n4", 114.0, 114.5, 0, 1, ("10.0.1.5",))

    ledger = check_responses([after_restart], [Life("10.0.1.5", "web.1", 0.0)], span=Span(("n4",), 100.0, 115.0))

    assert (ledger.outages, ledger.longest_gap) == (1, 14.5)


def instant(at: float, *addresses: str, code: int = 0) -> Sample:
    """A query that takes no time, so that a test can hit a limit exactly."""
    return Sample("n1", at, at, code, 1, addresses)


def test_each_fault_has_its_kind_and_its_address_in_the_order_of_time() -> None:
    samples = [instant(91, OLD, NEW), instant(92, OLD), instant(93, OLD, NEW), instant(94, NEW, "x"), instant(101, OLD)]
    unready = [Unready(NEW, "web.1.new", "web.1.old", 90.0, 91.5)]

    ledger = check_responses(samples, LIVES, [Serving(NEW, "web.1.new", 90.0)], unready=unready)

    assert [(fault.sample.asked, fault.kind, fault.address) for fault in ledger.faults] == [
        (91, DnsFault.WRONG, NEW),
        (92, DnsFault.INCOMPLETE, NEW),
        (94, DnsFault.WRONG, "x"),
        (101, DnsFault.STALE, OLD),
        (101, DnsFault.INCOMPLETE, NEW),
    ]


def test_a_response_that_expires_with_its_container_is_not_stale() -> None:
    assert check_responses([instant(99, OLD)], LIVES).stale_answers == 0


def test_a_container_whose_exit_was_missed_does_not_hide_the_next_one() -> None:
    lives = [Life(OLD, "web.1.missed", 0.0), Life(OLD, "web.1.next", 50.0, stopped=100.0)]

    assert check_responses([instant(101, OLD)], lives).stale_answers == 1


@pytest.mark.parametrize(("at", "wrong"), [(94.9, 0), (95, 1), (97, 1), (97.1, 0)])
def test_an_unready_period_includes_both_its_ends(at: float, wrong: int) -> None:
    unready = [Unready(NEW, "web.1.new", "web.1.old", 95.0, 97.0)]

    assert check_responses([instant(at, NEW)], LIVES, unready=unready).wrong_answers == wrong


@pytest.mark.parametrize(("first", "last", "incomplete"), [(10, 19, 1), (9, 19, 0), (10, 20, 0)])
def test_an_omission_counts_only_between_responses_of_one_container(first: int, last: int, incomplete: int) -> None:
    samples = [instant(first, OLD), instant(15, NEW), instant(last, OLD)]

    assert check_responses(samples, [Life(OLD, "web.1", 10.0, stopped=20.0)]).incomplete_answers == incomplete


@pytest.mark.parametrize(("since", "incomplete"), [(90.0, 1), (95.0, 1), (95.5, 0)])
def test_only_the_last_response_must_name_a_task_a_second_after_it_serves(since: float, incomplete: int) -> None:
    ledger = check_responses([instant(95, OLD), instant(96, OLD)], LIVES, [Serving(NEW, "web.1.new", since)])

    assert ledger.incomplete_answers == incomplete


@pytest.mark.parametrize(("pause", "gaps", "longest"), [(2.0, 0, 0.0), (2.5, 3, 2.5)])
def test_a_pause_over_two_seconds_is_a_gap_at_the_start_the_middle_and_the_end(
    pause: float, gaps: int, longest: float
) -> None:
    samples = [instant(pause, OLD), instant(2 * pause, OLD)]

    ledger = check_responses(samples, LIVES, span=Span(("n1",), 0.0, 3 * pause))

    assert (ledger.outages, ledger.longest_gap) == (gaps, longest)


def test_a_gap_at_the_end_begins_with_its_first_failure() -> None:
    assert check_responses([instant(1, OLD), instant(2, code=3), instant(3.5, code=3)], LIVES).longest_gap == 1.5


def test_a_watch_without_queries_has_no_figures() -> None:
    ledger = check_responses([], LIVES)

    assert (ledger.samples, ledger.longest_gap) == (0, 0.0)
    assert "no container" in ledger.summary


@pytest.mark.parametrize(("at", "warning"), [(10, 10), (20, 0), (19.5, 0.5), (30, None)])
def test_the_warning_time_counts_until_the_address_is_reassigned(at: float, warning: float | None) -> None:
    lives = [Life(OLD, "web.1", 10.0, stopped=20.0), Life(OLD, "web.2", 30.0)]

    ledger = check_responses([instant(at, OLD)], lives)

    assert ledger.shortest_warning == warning
    assert (" before " in ledger.summary) == (warning is not None)
