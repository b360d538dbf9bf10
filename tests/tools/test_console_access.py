"""The console for callers with few rights, on a node that requires TLS."""

import pytest
from access_support import allow
from console_support import HOSTILE, column, dialog, labelled, press, screenshot, sign_in_as, visit
from playwright.sync_api import Page, Route, expect
from tls_only import TlsNode, own_items

pytestmark = pytest.mark.extended

pytest_plugins = ["console_fixtures", "tls_only"]


def follow(page: Page, name: str) -> None:
    page.get_by_role("link", name=name, exact=True).last.click()


def test_a_reader_of_one_table_works_and_repeats_no_refused_call(page: Page, tls_node: TlsNode, relay: str) -> None:
    table, arn = tls_node.table()
    reader = tls_node.session(allow(["dynamodb:DescribeTable", "dynamodb:Scan"], arn))
    page.clock.install()
    visit(page, relay, "overview")
    sign_in_as(page, reader)
    expect(page.locator(".who")).to_contain_text(f"{reader.name}/visit")
    expect(page.locator("main")).to_contain_text(tls_node.root.url)
    expect(page.locator(".charts, [role=alert]")).to_have_count(0)
    labelled(page, "Table name").fill(table)
    screenshot(page, "reader")
    press(page, "Open")
    expect(column(page, 1)).to_have_text(["alice"])
    expect(page.get_by_role("navigation", name="Tables")).to_have_text(table)
    follow(page, "Settings")
    expect(page.get_by_text("No access")).to_have_count(2)
    follow(page, "Backups")
    expect(page.get_by_role("alert")).to_have_count(2)

    page.evaluate("() => { const real = fetch; window.calls = 0; fetch = (...all) => (calls++, real(...all)); }")
    page.clock.fast_forward("05:00")
    assert page.evaluate("calls") == 0
    press(page.get_by_role("alert").last, "Why?")
    expect(dialog(page)).to_contain_text("An administrator can open this link")
    press(dialog(page), "Close")

    iam = tls_node.client("iam")
    iam.delete_role_policy(RoleName=reader.name, PolicyName="rights")
    iam.delete_role(RoleName=reader.name)
    press(page, "Retry")
    expect(page.get_by_role("button", name="Sign in again")).to_be_visible()


@pytest.mark.long
def test_a_denial_leads_to_its_explanation_over_https(page: Page, tls_node: TlsNode) -> None:
    table, arn = tls_node.table()
    reader = tls_node.session(
        allow(["dynamodb:DescribeTable", "iam:SimulatePrincipalPolicy"]),
        allow("dynamodb:Scan", Effect="Deny", Sid="NoScans"),
        own_items("dynamodb:Query", arn, HOSTILE),
    )
    # The browser does not know the CA of the test.
    page.context.new_cdp_session(page).send("Security.setIgnoreCertificateErrors", {"ignore": True})
    visit(page, f"https://127.0.0.1:{tls_node.admin_port}", f"tables/{table}/items")
    sign_in_as(page, reader)
    press(page, "Why?")
    expect(dialog(page).get_by_role("row").filter(has_text="Decides")).to_contain_text("2 (NoScans)")
    screenshot(page, "denial")
    follow(page, "Edit the request")
    labelled(page, "Action").fill("dynamodb:Query")
    press(page, "Explain")
    main = page.locator("main")
    expect(main).to_contain_text("may change the decision: dynamodb:LeadingKeys")
    labelled(page, "Condition keys").fill("dynamodb:LeadingKeys=a=b")
    press(page, "Explain")
    for text in ("Missing: an Allow in the identity-based policy", "<img src=x", '&amp;"]: the request has ["a=b"]'):
        expect(main).to_contain_text(text)

    press(page, "Sign out")
    sign_in_as(page, tls_node.root)
    expect(main).to_contain_text("This explains the role")
    expect(main).to_contain_text('the request has ["a=b"]')
    screenshot(page, "access")


@pytest.mark.long
def test_encryption_and_a_closed_table_are_shown(page: Page, tls_node: TlsNode, relay: str) -> None:
    table, _ = tls_node.table()

    def close_table(route: Route) -> None:
        answer = route.fetch()
        route.fulfill(response=answer, body=answer.text().replace('"ACTIVE"', '"INACCESSIBLE_ENCRYPTION_CREDENTIALS"'))

    status = {"encryption": {"state": "On", "message": "all tables are encrypted", "mayHoldPlainRemnants": True}}
    page.route(f"{relay}/v1/cluster", lambda route: route.fulfill(json=status))
    page.route(f"{relay}/", close_table)
    visit(page, relay, f"tables/{table}/settings")
    sign_in_as(page, tls_node.root)
    expect(page.get_by_text("This table is closed")).to_be_visible()
    visit(page, relay, "cluster")
    expect(page.get_by_role("group", name="Encryption at rest")).to_contain_text("On")
    expect(page.get_by_text("Older files may contain plain text")).to_be_visible()
    page.unroute_all(behavior="ignoreErrors")
