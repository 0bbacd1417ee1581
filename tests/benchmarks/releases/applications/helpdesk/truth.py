"""An agent's work on everything that the migrations touch: tickets, follow-ups, users and their settings."""

import uuid

from tests.benchmarks.releases.visitor import Flow, Server, load_assets

TOKEN = "csrfmiddlewaretoken"
PAGES = (
    *("dashboard/", "tickets/", "tickets/1/", "tickets/1/edit/", "tickets/submit/", "kanban/", "reports/"),
    *("reports/queuestatus/", "settings/", "system_settings/", "admin/helpdesk/queue/1/change/"),
)


def log_in(server: Server, user: str = "ann") -> None:
    server.submit("/login/", TOKEN, {"username": user, "password": "correct-horse"})


def view(page: str) -> Flow:
    """The second server must serve the page, and the scripts and styles that the first one refers to."""

    def flow(first: Server, second: Server) -> None:
        second.get(f"/{page}")
        load_assets(f"/{page}", first, second)

    return flow


def answer_ticket(first: Server, second: Server) -> None:
    fields = {"queue": 1, "title": uuid.uuid4().hex, "priority": 3}
    ticket = first.submit("/tickets/submit/", TOKEN, {**fields, "body": "Help", "submitter_email": "bob@example.com"})
    second.submit(ticket, TOKEN, {**fields, "comment": "Done", "new_status": 3, "public": 1}, f"{ticket}update/")
    first.get(ticket)
    second.get("/api/tickets/")


def submit_the_other_settings(first: Server, second: Server) -> None:
    """A browser sends only the fields of the page that it has."""
    layout = {"ticket_respond_layout": "tabs"} if "ticket_respond_layout" in first.get("/settings/").text else {}
    second.submit("/settings/", TOKEN, {"tickets_per_page": 25, "login_view_ticketlist": "on", **layout})


def add_user(first: Server, second: Server) -> None:
    """Creating a user also creates the user's settings."""
    name = uuid.uuid4().hex
    passwords = {"password1": "correct-horse", "password2": "correct-horse", "usable_password": "true"}
    second.get(first.submit("/admin/auth/user/add/", TOKEN, {"username": name, **passwords}))
    log_in(second.anonymous(), name)


FLOWS = (*map(view, PAGES), answer_ticket, submit_the_other_settings, add_user)
