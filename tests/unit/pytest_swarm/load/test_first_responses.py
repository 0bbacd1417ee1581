"""What is said when a load gets no answer before the change."""

from __future__ import annotations

from typing import Any

import pytest

from pytest_swarm.load.first_responses import diagnose, has_success, warm_up_timeout
from swarm_loadgen.record import ClientRecord


def ended(fate: str, status: int | None = None, **more: Any) -> ClientRecord:
    return ClientRecord("load1-000001", "n1:80", 0.0, 0.0, request_class=fate, status=status, **more)


@pytest.mark.parametrize(
    ("seen", "said"),
    [
        (
            ended("http-error", 307, detail="status 307 to /login/"),
            "/ answers 307 to /login/; use path=, or expect=307 if that is right",
        ),
        (
            ended("http-error", 404, path="/shop"),
            "/shop answers 404; use path=, or url= if a proxy in front goes by the name",
        ),
        (
            ended("http-error", 200, error="without-text", detail="status 200, without 'Welcome to us'"),
            "/ answers 200, without 'Welcome to us'; use path=, or another contains=",
        ),
        (
            ended("truncated", 200, error="without-end", detail="status 200, ended without '[DONE]'"),
            "/ answers 200, ended without '[DONE]'; use path=, or another until=",
        ),
        (ended("timed-out", 200), "/ answers 200, but not to the end: timed-out; use path="),
        (ended("http-error", 422, method="POST"), "POST / answers 422; use headers= and body="),
        (ended("refused", error="ECONNREFUSED", detail="Errno 111"), "nobody listens at n1:80; use port="),
        (ended("refused", error="EHOSTUNREACH", detail="no route"), "n1:80: refused, no route; use port="),
        (ended("reset"), "n1:80: reset, no detail; use port=, or scheme='https' if the service speaks TLS"),
        (
            ended("http-error", error="SSLError", detail="wrong version number"),
            "n1:80: http-error, wrong version number; use scheme='http' if the service speaks no TLS, or port=",
        ),
    ],
)
def test_the_complaint_names_what_came_and_what_would_be_right(seen: ClientRecord, said: str) -> None:
    assert diagnose([ended("timed-out"), seen, seen], is_own=False) == said


def test_of_a_locust_file_of_one_s_own_no_keyword_is_to_blame() -> None:
    assert diagnose([ended("http-error", 401)], is_own=True) == "/ answers 401; see what the locustfile asks for"


def test_what_a_locust_file_of_one_s_own_says_of_an_answer_is_told() -> None:
    judged = ended("http-error", 200, error="AssertionError", detail="AssertionError: back to work")

    assert diagnose([judged], is_own=True) == (
        "/ answers 200: AssertionError: back to work; see what the locustfile asks for"
    )


def test_who_does_not_serve_yet_is_given_more_time_than_who_says_that_the_question_is_wrong() -> None:
    wrong, starting = [ended("http-error", 307)] * 2, [ended("http-error", 307), ended("http-error", 503)]

    assert (
        warm_up_timeout(wrong, is_own=False)
        < warm_up_timeout(starting, is_own=False)
        == warm_up_timeout(wrong, is_own=True)
    )
    assert not has_success(wrong)
    assert has_success([*wrong, ended("answered", 200)])
