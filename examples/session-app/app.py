"""A web application with sessions that expire, and a handler that records their end. `kubernetes.yaml` runs it.

Port 8080 is for users:
    POST /login/USER      returns a token
    GET  /whoami/TOKEN    returns the user, and whether the cache knew the session
    GET  /visits/USER     returns the user's sessions that have ended
    GET  /todo            returns a page that keeps a to-do list through the REST gateway
Port 8081 is for the trigger, which posts Lambda's events.
"""

import hashlib
import json
import os
import secrets
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import boto3

LIFETIME_SECONDS = int(os.environ["SESSION_SECONDS"])

# The pod's annotations provide Region, role and token, and point this variable at the cache in the pod.
dynamodb = boto3.client("dynamodb", endpoint_url=os.environ["AWS_ENDPOINT_URL_DYNAMODB"])


def key_of(token: str) -> dict[str, dict[str, str]]:
    """The table and its stream hold only a hash, so neither lets anybody log in."""
    return {"id": {"S": hashlib.sha256(token.encode()).hexdigest()}}


def log_in(user: str) -> dict[str, str]:
    token = secrets.token_urlsafe(32)
    expires_at = int(time.time()) + LIFETIME_SECONDS
    item = {**key_of(token), "user": {"S": user}, "expiresAt": {"N": str(expires_at)}}
    dynamodb.put_item(TableName="sessions", Item=item)
    return {"token": token}


def who_is(token: str) -> dict[str, str | None]:
    answer = dynamodb.get_item(TableName="sessions", Key=key_of(token))
    item = answer.get("Item")
    # TTL deletes a session some time after it has expired, and the cache may keep it longer still.
    is_valid = item is not None and int(item["expiresAt"]["N"]) > time.time()
    cache = answer["ResponseMetadata"]["HTTPHeaders"].get("x-stator-cache")
    return {"user": item["user"]["S"] if is_valid else None, "cache": cache}


def visits_of(user: str) -> list[dict[str, int]]:
    pages = dynamodb.get_paginator("query").paginate(
        TableName="visits",
        KeyConditionExpression="#user = :user",
        ExpressionAttributeNames={"#user": "user"},
        ExpressionAttributeValues={":user": {"S": user}},
        ConsistentRead=True,
    )
    return [{"endedAt": int(item["endedAt"]["N"])} for page in pages for item in page["Items"]]


def on_sessions_ended(event: dict[str, Any]) -> None:
    """A record may arrive twice. The session's id is part of the key, so the second write changes nothing."""
    for record in event["Records"]:
        session = record["dynamodb"]["OldImage"]
        visit = {"user": session["user"], "session": session["id"], "endedAt": session["expiresAt"]}
        dynamodb.put_item(TableName="visits", Item=visit)


class JsonHandler(BaseHTTPRequestHandler):
    def answer(self, status: int, value: object) -> None:
        self.send(status, "application/json", json.dumps(value).encode())

    def send(self, status: int, content_type: str, body: bytes) -> None:
        self.send_response(status)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_request(self, code: int | str = "-", size: int | str = "-") -> None:
        """Paths contain tokens, so they stay out of the log."""


class Users(JsonHandler):
    def do_POST(self) -> None:
        match self.path.split("/"):
            case ["", "login", user] if user:
                self.answer(200, log_in(user))
            case _:
                self.answer(404, None)

    def do_GET(self) -> None:
        match self.path.split("/"):
            case ["", "whoami", token]:
                self.answer(200, who_is(token))
            case ["", "visits", user] if user:
                self.answer(200, visits_of(user))
            case ["", "todo"]:
                self.send(200, "text/html", (Path(__file__).parent / "todo/index.html").read_bytes())
            case _:
                self.answer(404, None)


class Events(JsonHandler):
    def do_POST(self) -> None:
        """An exception closes the connection without an answer, and the trigger sends the batch again."""
        on_sessions_ended(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        self.answer(200, None)


if __name__ == "__main__":
    threading.Thread(target=ThreadingHTTPServer(("", 8081), Events).serve_forever, daemon=True).start()
    ThreadingHTTPServer(("", 8080), Users).serve_forever()
