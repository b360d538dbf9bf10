"""The console on the admin port of three nodes of `serve`, over plain HTTP."""

import pytest
from conftest import conformance
from console_support import PLAIN_HOST, column, dialog, key, labelled, press, screenshot, submit, visit
from playwright.sync_api import expect

pytestmark = pytest.mark.extended

pytest_plugins = ["console_fixtures"]


def sign_in(page, key_id=conformance.ACCESS_KEY, secret=conformance.SECRET_KEY):
    labelled(page, "Access key ID").fill(key_id)
    labelled(page, "Secret access key").fill(secret)
    press(page, "Sign in")


def admin_url(cluster):
    return f"http://{PLAIN_HOST}:{cluster.ports[0][2]}"


def kill(cluster, number):
    cluster.nodes[number].kill()


def test_only_the_right_key_gets_in_and_it_stays_in_memory(page, cluster):
    client = conformance.make_client(cluster.url, retries={"total_max_attempts": 10})
    name = conformance.create_table(client, sort_key="S")
    visit(page, admin_url(cluster), f"tables/{name}/items")
    assert page.evaluate("crypto.subtle") is None
    sign_in(page, secret="wrong")
    expect(page.get_by_role("alert")).to_have_text("The secret does not belong to this access key ID.")
    screenshot(page, "sign-in")
    sign_in(page, key_id="nobody")
    expect(page.get_by_role("alert")).to_contain_text("does not know this access key ID")
    labelled(page, "Session token").fill("token")
    with page.expect_response(f"{admin_url(cluster)}/") as answer:
        sign_in(page, key_id="nobody-else")
    assert answer.value.request.headers["x-amz-security-token"] == "token"
    expect(page.get_by_role("button", name="Sign in")).to_have_attribute("aria-busy", "false")
    labelled(page, "Session token").fill("")
    sign_in(page)

    press(page, "Create item")
    labelled(page, "Value of pk").fill("größe 😀")
    press(dialog(page), "Copy")
    labelled(page, "Value of sk").press("Control+V")
    expect(labelled(page, "Value of sk")).to_have_value('{\n  "pk": "größe 😀",\n  "sk": ""\n}')
    labelled(page, "Value of sk").fill("1")
    submit(page, "Create")
    expect(column(page, 1)).to_have_text(["größe 😀"])
    assert client.scan(TableName=name, ConsistentRead=True)["Items"] == [key("größe 😀")]

    assert page.evaluate("localStorage.length + sessionStorage.length + document.cookie.length") == 0
    press(page, "Sign out")
    expect(labelled(page, "Secret access key")).to_have_value("")


def test_calls_are_signed_for_the_host_that_they_are_forwarded_to(page, cluster):
    host = cluster.url.removeprefix("http://")
    settings = {"region": conformance.REGION, "needsKey": True, "hasAdminApi": False, "signedHost": host}

    def forward(route):
        headers = {name: value for name, value in route.request.headers.items() if name != "origin"}
        route.fulfill(response=route.fetch(url=cluster.url, headers=headers))

    page.route("**/settings.json", lambda route: route.fulfill(json=settings))
    page.route(f"{admin_url(cluster)}/", forward)
    visit(page, admin_url(cluster), "live")
    sign_in(page)
    expect(page.get_by_text("This endpoint does not report metrics")).to_be_visible()
    page.get_by_role("link", name="Cluster").click()
    expect(page.get_by_text("This endpoint does not report a cluster")).to_be_visible()
    page.unroute_all(behavior="ignoreErrors")


def test_the_page_tells_of_a_node_that_dies_and_comes_back(page, cluster):
    visit(page, admin_url(cluster), "cluster")
    sign_in(page)
    health = page.get_by_role("region", name="Health")
    ready = page.get_by_role("group", name="Nodes ready")
    expect(ready).to_contain_text("3 of 3")
    expect(page.get_by_role("heading", name="Rack rack-2")).to_be_visible()

    kill(cluster, 2)
    try:
        expect(health).to_contain_text("node-2 does not answer")
        expect(health).to_contain_text("start it with its volume")
        expect(page.get_by_role("region", name="node-2")).to_contain_text("No answer")
        assert "18,446" not in page.locator("main").text_content()
        screenshot(page, "cluster")
        page.get_by_role("link", name="Live").click()
        expect(page.get_by_text("The graphs lack node-2")).to_be_visible()
        expect(page.get_by_role("link", name="Cluster")).to_contain_text("1 down")
        expect(page.get_by_text("--cache-metrics")).to_be_visible()
    finally:
        cluster.nodes[2].start()
    page.get_by_role("link", name="Cluster").click()
    expect(ready).to_contain_text("3 of 3")
    expect(page.get_by_role("link", name="Cluster")).not_to_contain_text("down")

    kill(cluster, 0)
    try:
        expect(page.get_by_role("alert")).to_contain_text("cannot be reached")
    finally:
        cluster.nodes[0].start()
    expect(page.get_by_role("alert")).to_have_count(0)
