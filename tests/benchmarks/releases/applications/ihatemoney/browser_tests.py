"""Browser tests of I Hate Money 7.2. They need pytest-playwright: `pytest browser_tests.py --base-url URL`."""

import json
import re
import shutil
import uuid

import pytest
from playwright.sync_api import Page, expect

CODE = "correct-horse"


@pytest.fixture(scope="session")
def browser_type_launch_args(browser_type_launch_args):
    """Prefer the system's Chromium to the one that Playwright downloads."""
    return {**browser_type_launch_args, "executable_path": shutil.which("chromium")}


@pytest.fixture
def project(page: Page) -> str:
    """A new project, to which the browser is logged in."""
    name = f"holiday-{uuid.uuid4().hex[:8]}"
    page.goto("/")
    form = page.locator("#creation-form")
    form.locator("[name=name]").fill(name)
    form.locator("[name=password]").fill(CODE)
    form.locator("[name=contact_email]").fill("ann@example.com")
    form.get_by_role("button", name="Create").click()
    expect(page).to_have_url(f"/{name}/")
    return name


@pytest.fixture
def members(page: Page, project):
    add_member(page, "Ann")
    add_member(page, "Bob")


@pytest.fixture
def dinner(page: Page, members):
    add_bill(page, "Dinner", "30")


def add_member(page: Page, name):
    page.get_by_placeholder("Add participant").fill(name)
    page.get_by_role("button", name="Add", exact=True).press("Enter")  # the filter may cover it
    expect(member(page, name)).to_be_visible()


def add_bill(page: Page, what, amount, payer="Ann"):
    page.get_by_role("link", name="Add a new bill").click()
    expect(page.get_by_label("What?", exact=True)).to_be_focused()
    page.get_by_label("What?", exact=True).fill(what)
    page.locator("#bill-form [name=payer]").select_option(label=payer)
    page.get_by_label("How much?").fill(amount)
    page.get_by_role("button", name="Submit", exact=True).click()
    expect(bill(page, what)).to_be_visible()


def log_in(page: Page, project, code):
    page.goto("/authenticate")
    page.get_by_label("Project identifier").fill(project)
    page.get_by_label("Private code").fill(code)
    page.locator("main button[type=submit]").click()


def member(page: Page, name):
    return page.locator("table.balance tr", has_text=name)


def bill(page: Page, what):
    return page.locator("#bill_table tbody tr", has_text=what)


def choose_from_menu(page: Page, item):
    page.locator("#navbarProjectsLinks").click()
    page.locator(".projects-item").get_by_text(item, exact=True).click()


def test_a_new_project_is_empty(page: Page, project):
    expect(page).to_have_title(re.compile(project))
    expect(page.get_by_role("heading", name="No bills")).to_be_visible()


def test_log_out_and_in(page: Page, project):
    choose_from_menu(page, "Logout")
    expect(page).to_have_url("/")
    page.goto(f"/{project}/")
    expect(page.get_by_role("heading", name="Authentication")).to_be_visible()
    log_in(page, project, CODE)
    expect(page).to_have_url(f"/{project}/")


def test_a_wrong_code_is_refused(page: Page, project):
    page.context.clear_cookies()
    log_in(page, project, "wrong")
    expect(page.get_by_text("This private code is not the right one")).to_be_visible()


def test_an_invitation_logs_in(page: Page, project):
    page.get_by_role("link", name="Invite people").click()
    invitation = page.locator("a[href*='/join/']").first.get_attribute("href")
    page.context.clear_cookies()
    page.goto(invitation)
    expect(page).to_have_url(f"/{project}/")


def test_a_participant_is_added_only_once(page: Page, project):
    add_member(page, "Ann")
    page.get_by_placeholder("Add participant").fill("Ann")
    page.get_by_role("button", name="Add", exact=True).press("Enter")  # the filter may cover it
    expect(page.get_by_text("This project already have this participant")).to_be_visible()


def test_rename_a_participant(page: Page, members):
    member(page, "Bob").hover()
    member(page, "Bob").get_by_role("button", name="edit").click()
    page.get_by_label("Name").fill("Robert")
    page.get_by_role("button", name="Save").click()
    expect(page.locator(".balance-name")).to_contain_text(["Ann", "Robert"])


def test_remove_a_participant(page: Page, members):
    member(page, "Bob").hover()
    member(page, "Bob").get_by_role("button", name="deactivate").click()
    page.get_by_role("button", name="you sure?").click()
    expect(page.get_by_text("Participant 'Bob' has been removed")).to_be_visible()
    expect(member(page, "Bob")).to_have_count(0)


def test_a_bill_is_split(page: Page, members):
    add_bill(page, "Taxi", "18+6")
    expect(bill(page, "Taxi")).to_contain_text("24.00")
    expect(member(page, "Ann")).to_contain_text("+12.00")
    expect(member(page, "Bob")).to_contain_text("-12.00")


def test_edit_a_bill(page: Page, dinner):
    bill(page, "Dinner").get_by_title("edit").click()
    page.get_by_label("How much?").fill("50")
    page.get_by_role("button", name="Submit", exact=True).click()
    expect(bill(page, "Dinner")).to_contain_text("50.00")


def test_delete_a_bill(page: Page, dinner):
    bill(page, "Dinner").get_by_title("delete").click()
    bill(page, "Dinner").get_by_text("Are you sure?").click()
    expect(page.get_by_role("heading", name="No bills")).to_be_visible()


def test_search_the_bills(page: Page, dinner):
    add_bill(page, "Museum", "12", payer="Bob")
    page.get_by_role("button", name="Close").click()  # the confirmation covers the toolbar
    page.get_by_role("button", name="Toggle filters").click()
    page.get_by_placeholder("Search in For what?").fill("muse")
    page.get_by_role("button", name="Filter", exact=True).click()
    expect(page.locator("#bill_table tbody tr")).to_have_text([re.compile("Museum")])


def test_settle_a_debt(page: Page, dinner):
    page.get_by_role("link", name="Settle").click()
    expect(bill(page, "Bob")).to_contain_text("15.00")
    page.get_by_text("Register settlement").click()
    expect(page.get_by_text("Settlement bill has been successfully added")).to_be_visible()
    expect(bill(page, "Bob")).to_have_count(0)


def test_statistics_show_who_paid(page: Page, dinner):
    page.get_by_role("link", name="Statistics").click()
    expect(bill(page, "Ann").locator("td")).to_contain_text(["Ann", "30.00", "15.00"])


def test_the_history_lists_changes(page: Page, members):
    choose_from_menu(page, "History")
    expect(page.get_by_text("Participant Bob added")).to_be_visible()


def test_export_the_bills(page: Page, dinner):
    choose_from_menu(page, "Settings")
    with page.expect_download() as download:
        page.get_by_role("link", name="JSON").first.click()
    bills = json.loads(download.value.path().read_text())
    assert [(each["what"], each["amount"], each["payer_name"]) for each in bills] == [("Dinner", 30, "Ann")]


def test_rename_the_project(page: Page, project):
    choose_from_menu(page, "Settings")
    page.get_by_label("Project name").fill("Summer in Rome")
    page.get_by_label("Current private code").fill(CODE)
    page.get_by_role("button", name="Save changes").click()
    expect(page.locator("#navbarProjectsLinks")).to_have_text("Summer in Rome")


def test_delete_the_project(page: Page, project):
    choose_from_menu(page, "Settings")
    form = page.locator("#delete-project")
    form.locator("[name=password]").fill(CODE)
    form.get_by_role("button", name="Delete project").click()
    form.get_by_text("Are you sure?").click()
    expect(page.get_by_text("Project successfully deleted")).to_be_visible()
    page.goto(f"/{project}/")
    expect(page).to_have_url(re.compile("/create"))
