"""Projects and bills are created by one version, and opened by the other."""

import functools
import time
import uuid

from tests.benchmarks.releases.visitor import Server, UnexpectedResponseError, load_assets

TOKEN = "csrf_token"


def log_in(server: Server, project: str = "trip") -> None:
    fields = {"id": project, "password": "correct-horse"}
    try:
        server.submit("/authenticate", TOKEN, fields)
    except UnexpectedResponseError as error:
        if error.status != 200:
            raise
        time.sleep(61)  # each server accepts three logins a minute
        server.submit("/authenticate", TOKEN, fields)


def add_bill(first: Server, second: Server) -> None:
    bill = {"date": "2024-01-01", "what": "Tea", "payer": 1, "payed_for": [1, 2], "amount": 4}
    first.submit("/trip/add", TOKEN, {**bill, "bill_type": "Expense", "original_currency": "XXX"})
    for page in ("", "history", "statistics", "settle_bills", "edit", "export/bills.json"):
        second.get(f"/trip/{page}")


def submit_the_other_form(first: Server, second: Server) -> None:
    """A browser sends only the fields of the page that it has."""
    kind = {"bill_type": "Expense"} if 'name="bill_type"' in first.get("/trip/add").text else {}
    bill = {"date": "2024-01-01", "what": "Tea", "payer": 1, "payed_for": [1, 2], "amount": 4}
    second.submit("/trip/add", TOKEN, {**bill, **kind, "original_currency": "XXX"})


def new_project(server: Server) -> str:
    name = uuid.uuid4().hex
    project = {"id": name, "name": name, "password": "correct-horse", "contact_email": "ann@example.com"}
    server.submit("/create", TOKEN, {**project, "default_currency": "XXX"})
    return name


def create_project(first: Server, second: Server) -> None:
    name = new_project(first.anonymous())
    log_in(second.anonymous(), name)


def keep_the_session(first: Server, second: Server) -> None:
    """Creating a project logs the visitor in to it."""
    second.get(f"/{new_project(first)}/")


FLOWS = (add_bill, submit_the_other_form, create_project, keep_the_session, functools.partial(load_assets, "/trip/"))
