"""The output of small programs on real libraries, shortened, and lines written after the libraries' formats."""
# ruff: noqa: E501

import time

import pytest

from pytest_swarm.analysis.log_errors import failures_in
from pytest_swarm.analysis.log_templates import Templates, words_in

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

ID = "0b1c2d3e-1111-4222-8333-444455556666"
CLEF = '{"@t":"2026-01-01T00:00:00Z",'
FAILED |= {
    "laravel-no-dots": r"  2026-01-01 00:00:00 App\Notifications\OrderShippedNotification  10.00ms FAIL",
    "laravel-one-dot": r"  2026-01-01 00:00:00 App\Listeners\RecalculateLoyaltyBalances . 1m 5s FAIL",
    "laravel-verbose": r"  2026-01-01 00:00:00 App\Jobs\Ship 81 redis default  7.12ms 24.5MB FAIL",
    "laravel-closure": "  2026-01-01 00:00:00 Closure (web.php:12) ................ 2s FAIL",
    "laravel-8": r"[2026-01-01 00:00:00][81] Failed:     App\Jobs\Ship",
    "clef": CLEF + '"@mt":"Could not ship","@l":"Error","@x":"System.NullReferenceException: Object"}',
    "mongodb": '{"t":{"$date":"2027-01-05T11:38:00Z"},"s":"E","c":"INDEX","ctx":"main","msg":"The index is inconsistent"}',
    "clef-rendered": CLEF + '"@m":"Out of labels","@l":"Fatal"}',
    "clef-warning": CLEF + '"@mt":"Retrying","@l":"Warning","@x":"System.TimeoutException: too slow"}',
    "serilog-json": '{"Level":"Error","MessageTemplate":"No label for {Id}","Properties":{"Level":"Debug"}}',
    "serilog-fatal": "[12:00:00 FTL] Shipping stopped",
    "serilog-file": "2026-01-01 12:00:00.123 +00:00 [FTL] Shipping stopped",
    "zerolog-panic": "3:04PM PNC shipping stopped",
    "zap-lowercase": "1.7e+09\terror\tshop/ship.go:12\tshipping stopped",
    "zap-dpanic": "2026-01-01T00:00:00.000Z\tdpanic\tshipping stopped",
    "monolog-emergency": "[2026-01-01 00:00:00] production.EMERGENCY: Shipping stopped",
    "monolog-behind-fpm": 'WARNING: [pool www] child 7 said into stderr: "[2026-01-01] app.ALERT: Disk is full [] []"',
    "glog": "E0102 15:04:05.000001       1 ship.go:12] shipping stopped",
    "winston": "2026-01-01T00:00:00.000Z error: shipping stopped",
    "nlog": "2026-01-01 00:00:00.1234|Fatal|Shop.Shipping|Shipping stopped",
    "structlog": "2026-01-01 00:00:00 [critical ] shipping stopped",
    "apache": "[Mon Jan 01 10:00:00 2026] [php:error] [pid 8] shipping stopped",
    "logfmt-crit": 't=2026-01-01T00:00:00Z lvl=crit msg="shipping stopped"',
    "logfmt-single-quotes": "event='shipping stopped' level='error'",
    "logfmt-levelname": 'levelname=ERROR message="shipping stopped"',
    "level-after-thread": "[12:00:00] [worker/ERROR]: shipping stopped",
    "logfmt-without-level": 'msg="shipping stopped" err="no route"',
    "dotnet": "info: Shop.Api[0]\n      Shipping\nfail: Shop.Api[0]\n      Shipping stopped",
    "json-with-prefix": '[web] {"level":"error","msg":"shipping stopped"}',
    "json-level-object": '{"text":"shipping stopped","record":{"level":{"name":"CRITICAL","no":50}}}',
    "error-that-quotes-a-level": "12:00:00 ERROR the INFO command is disabled",
    "statement-that-failed": "ALTER TABLE jobs ADD COLUMN error text: permission denied",
}
HEALTHY |= {
    "rails-8-enqueued": f"[{ID}] [ActiveJob] Enqueued ActionMailer::MailDeliveryJob (Job ID: {ID}) to SolidQueue(default)",
    "rails-8-performed": f"[ActiveJob] [{ID}] Performed ActiveStorage::AnalyzeJob (Job ID: {ID}) from SolidQueue(default) in 12.3ms",
    "mongodb-info": '{"s":"I","c":"CONTROL","ctx":"main","msg":"Not set up yet","attr":{"error":"NamespaceNotFound: keys"}}',
    "job-of-any-name": f"[ActiveJob] Performing Billing::Charge (Job ID: {ID}) from Async(default)",
    "job-named-like-an-error": f"[ActiveJob] Enqueued ReportError (Job ID: {ID}) to Async(default)",
    "job-arguments": f'[ActiveJob] Enqueued NotifyJob (Job ID: {ID}) to Async(default) with arguments: "TypeError: my cart is empty"',
    "delayed-job": "[Worker(host:a pid:1)] Job Billing::Charge (id=3) (queue=default) COMPLETED after 0.0123",
    "class-in-a-sentence": f"[{ID}] Loaded Shop::Catalog (412 products)",
    "class-as-a-prefix": f"[{ID}] Billing::SyncService: 3 invoices sent",
    "class-with-a-duration": "  Shop::Search (12.5ms)  tea",
    "request-parameters": f'[{ID}]   Parameters: {{"title" => "KeyError: at checkout", "body" => "FATAL for us"}}',
    "request-without-status": f'[{ID}] Started GET "/login?error=denied" for 10.0.0.2',
    "laravel-done": r"  2026-01-01 00:00:00 App\Notifications\PaymentFailedNotification  10.00ms DONE",
    "clef-information": CLEF + '"@mt":"Login refused: {Error}","Error":"wrong password"}',
    "clef-property": CLEF + '"@mt":"Ticket opened as {Level}","Level":"Critical"}',
    "clef-verbose": CLEF + '"@mt":"Probe","@l":"Verbose","@x":"System.TimeoutException: too slow"}',
    "zerolog-info": '12:00PM INF cache miss error="redis: nil" key=cart',
    "zerolog-trace": '12:00PM TRC probe error="not ready"',
    "zerolog-warning": '12:00PM WRN slow cache error="ERR max clients"',
    "serilog-debug": "[12:00:00 DBG] Handled ValidationException: no name",
    "zap-info": '1.7e+09\tinfo\tshop/cart.go:12\tignored\t{"cause": "ParseError: no cookie"}',
    "glog-info": 'I0102 15:04:05.000001       1 cart.go:12] "cache miss" err="no key"',
    "structlog-info": "2026-01-01 00:00:00 [info     ] cache miss    error=missing",
    "winston-info": "info: login refused error=password",
    "dotnet-info": "info: Microsoft.AspNetCore.Routing.EndpointMiddleware[0]\n      Executing endpoint 'HomeController.Error (Shop)'",
    "logfmt-level-last": 'msg="cache miss" error="no key" level=info',
    "no-error": "job=ship error=None took=3ms",
    "level-as-a-value": "ticket=7 priority=CRITICAL opened",
    "level-in-quotes": "UPDATE tickets SET priority = 'CRITICAL' WHERE id = 7",
    "level-as-an-option": "exec gunicorn --log-level=error shop:app",
    "level-in-a-sentence": "2026-01-01 00:00:00 Booked an FTL shipment, and sent an ALERT to the EMERGENCY contact",
    "level-as-a-subject": "2026-01-01 00:00:00 error reporting is enabled",
    "level-as-a-key": "{\n  alert: 'Saved',\n  fail: 0,\n  last: [Error]\n}\nflash[alert] was set",
    "json-own-severity": '{"level":"info","msg":"opened","severity":"critical","ticket":{"level":"emergency"}}',
    "json-own-level": '{"msg":"scored","risk_level":"critical"}',
    "pino-own-severity": '{"level":30,"msg":"opened","severity":"critical"}',
    "json-trace": '{"level":"trace","msg":"probe","error":"not ready"}',
    "column-named-error": "CREATE TABLE deliveries (id bigint, error text, state text DEFAULT 'failed')",
}


def errors_of(log):
    return [(failure.text, failure.is_exception) for failure in failures_in(log.split("\n"))]


@pytest.mark.parametrize("name", FAILED)
def test_a_failed_job_is_found(name):
    assert errors_of(FAILED[name])


@pytest.mark.parametrize("name", HEALTHY)
def test_a_healthy_line_is_no_error(name):
    assert not errors_of(HEALTHY[name])


@pytest.mark.parametrize(
    "before",
    [
        f"[{ID}] ",
        f"[ActiveJob] Error performing Billing::ChargeJob (Job ID: {ID}) from Async(default) in 3.1ms: ",
        f"[ActiveJob] Retrying Billing::Charge (Job ID: {ID}) after 1 attempts in 3 seconds, due to a ",
        "[Worker(host:a pid:1)] Job Billing::Charge (id=3) FAILED (0 prior attempts) with ",
        "12:00:00 WARN gave up on ",
    ],
)
@pytest.mark.parametrize("exception", ["Shop::OutOfStock (no tea):", "Shop::UnknownCustomer: Ann", "KeyError (total)"])
def test_the_exception_is_quoted_and_not_the_class_of_its_job(before, exception):
    assert errors_of(before + exception) == [(exception, True)]


def test_a_compact_entry_has_its_message_and_its_exception():
    assert set(errors_of(FAILED["clef"])) == {
        ("Could not ship", False),
        ("System.NullReferenceException: Object", True),
    }


def test_the_dots_before_a_duration_make_no_other_kind_of_line():
    lines = [f"  2026-01-01 00:00:00 Ship {dots} 4ms FAIL" for dots in ("", ".", "....")]

    assert {failure.text for failure in failures_in(lines)} == {"Ship 4ms FAIL"}


@pytest.mark.parametrize("part", ["error ", "[alert] ", "A::B (", "A ", "1 ", "[", "SELECT "])
def test_a_repetitive_line_costs_little(part):
    began = time.process_time()
    errors_of(part * 2000)
    assert time.process_time() - began < 0.5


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
