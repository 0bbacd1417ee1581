"""The output of small programs on real libraries, shortened."""
# ruff: noqa: E501

import pytest

from pytest_swarm.analysis.log_errors import failures_in
from pytest_swarm.checks.sweeps.log_templates import Templates, words_in

GO = "json: cannot unmarshal string into Go struct field Order.total of type int"
FAILED = {
    "celery-autoretry": "[2027-01-01 17:47:25,504: INFO/ForkPoolWorker-1] Task tasks.job[44f006f8] retry: Retry in 180s: KeyError('total')",
    "sidekiq-8": 'INFO  2027-01-01T17:53:26.787Z pid=9 tid=7mo context=Job raised exception job={"class"=>"OrderJob"}: undefined method `round\' for nil (NoMethodError)',
    "sidekiq-8-json": '{"lvl":"INFO","msg":"undefined method `round\' for nil (NoMethodError)","ctx":{"context":"Job raised exception"}}',
    "laravel": "  2027-01-01 18:00:50 Ship ....................................... 4.90ms FAIL",
    "symfony": '{"message":"Error thrown while handling message Ship.","context":{"exception":{"class":"HandlerFailedException","message":"Handling \\"Ship\\" failed: Warning: Undefined property: Ship::$total"}},"level":300,"level_name":"WARNING"}',
    "slog-default": f'2027/01/01 17:53:02 ERROR job failed err="{GO}"',
    "slog-text": f'time=2027-01-01T17:53:02.060Z level=ERROR msg="job failed" err="{GO}"',
    "logrus": f'time="2027-01-01T17:53:02Z" level=error msg="job failed" error="{GO}"',
    "zap-console": f'2027-01-01T17:53:02.276Z\tERROR\tgo/main.go:10\tjob failed\t{{"error": "{GO}"}}',
    "tracing": "2027-01-01T18:01:51.247252Z ERROR shop: job failed error=invalid digit found in string",
    "rust-panic": "thread 'main' (7) panicked at src/main.rs:2:17:\ncalled `Result::unwrap()` on an `Err` value: ParseIntError { kind: InvalidDigit }",
    "elixir": "17:46:32.984 [error] Task #PID<0.96.0> started from #PID<0.95.0> terminating\n** (KeyError) key :total not found in: %{}",
    "python-without-traceback": "ERROR:root:Failed to process order 17: 'total'",
    "deprecated-field": "ValueError: the field address is deprecated",
    "structlog-logfmt": 'event="job failed" level=error exception="Traceback (most recent call last):\\n  File \\"a.py\\", line 2\\nKeyError: \'total\'"',
}
HEALTHY = {
    "deliver-later": 'I, [2027-01-01T17:46:12.270894 #1]  INFO -- : [ActiveJob] Enqueued ActionMailer::MailDeliveryJob (Job ID: 66917073) to Async(default) with arguments: "OrderMailer", "receipt"',
    "sidekiq-8-namespace": "INFO  2027-01-01T17:53:26.787Z pid=9 tid=7mo jid=c439e132 class=Billing::InvoiceJob: start",
    "error-in-a-query": '10.0.0.2 - - [01/Jan/2027:17:46:12 +0000] "GET /login?error=denied HTTP/1.1" 200 17',
    "handled-at-info": '{"level":"INFO","msg":"cache miss","err":"redis: nil"}',
}


def errors_of(log):
    return list(failures_in(log.split("\n")))


@pytest.mark.parametrize("name", FAILED)
def test_a_failed_job_is_found(name):
    assert errors_of(FAILED[name])


@pytest.mark.parametrize("name", HEALTHY)
def test_a_healthy_line_is_no_error(name):
    assert not errors_of(HEALTHY[name])


@pytest.mark.parametrize(
    ("first", "second", "is_same"),
    [
        ("ValueError: no profile for maria@example.com", "ValueError: no profile for tom@example.com", True),
        ("ValueError: unknown customer 'Ann Lee'", "ValueError: unknown customer 'Tom'", True),
        ("17:53:02 ERROR no stock of tea", "17:53:09 ERROR no stock of rice", True),
        ("17:53:02 ERROR no stock of tea", "17:53:09 ERROR the mail was refused", False),
        ("KeyError: 'total'", "TypeError: 'total'", False),
    ],
)
def test_lines_of_one_kind_differ_only_in_their_values(first, second, is_same):
    templates = Templates()

    assert (templates.add(words_in(first)) == templates.add(words_in(second))) is is_same
