"""Helpers of the tests of the console."""

import os
import pathlib
import subprocess
import time
import uuid

from playwright.sync_api import expect

# A backup runs at a low priority, and takes most of a minute where all processors are busy.
DEADLINE_SECONDS = 120
# Browsers treat this name like any server on plain HTTP, unlike localhost: no crypto.subtle, no clipboard.
PLAIN_HOST = "console.test"
HOSTILE = "<img src=x onerror=alert(1)>'\"$(id)`id`\\ #: &amp;"
BIG = "12345678901234567890123456789012345678"

expect.set_options(timeout=DEADLINE_SECONDS * 1000)


def key(partition, sort="1"):
    return {"pk": {"S": partition}, "sk": {"S": sort}}


def new_name():
    return f"Table_{uuid.uuid4().hex[:8]}"


def visit(page, url, path):
    page.goto(f"{url}/console/#/{path}")


def sign_in_as(page, caller):
    labelled(page, "Access key ID").fill(caller.key)
    labelled(page, "Secret access key").fill(caller.secret)
    labelled(page, "Session token").fill(caller.token or "")
    press(page, "Sign in")


def dialog(page):
    """The one on top."""
    return page.locator("dialog[open]").last


def press(scope, name):
    scope.get_by_role("button", name=name, exact=True).click()


def labelled(scope, label):
    return scope.get_by_label(label, exact=True)


def submit(page, name):
    """Presses the button of the only dialog, and waits until that has done its work and closed."""
    press(dialog(page), name)
    expect(page.locator("dialog")).to_have_count(0)


def code(scope, kind):
    scope.get_by_role("radio", name=kind, exact=True).check()
    return scope.get_by_role("region", name="Code", exact=True).text_content()


def column(page, number):
    """The cells of a column of the results, counted from 1 behind the check boxes."""
    return page.locator(f".results tbody td:nth-child({number + 1})")


def until(page, condition):
    """Repeats `condition`, which may also make the traffic that it waits to see."""
    deadline = time.monotonic() + DEADLINE_SECONDS
    while not condition():
        assert time.monotonic() < deadline, page.locator("body").inner_text()
        page.wait_for_timeout(50)


def screenshot(page, name):
    if folder := os.environ.get("STATOR_CONSOLE_SCREENSHOTS"):
        page.screenshot(path=pathlib.Path(folder) / f"{name}.png")


def shell(script):
    """Runs what the page offers to copy, with no settings of the user's."""
    variables = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
    variables |= {"AWS_ACCESS_KEY_ID": "local", "AWS_SECRET_ACCESS_KEY": "local", "AWS_CONFIG_FILE": os.devnull}
    done = subprocess.run(["sh", "-ec", script], env=variables, capture_output=True, text=True, timeout=180)
    assert done.returncode == 0, script + done.stderr
    return done.stdout
