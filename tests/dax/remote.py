"""The DAX clients for JavaScript and Java, each in a process that is told what to ask, line by line.

    NUMBER CALL PARTITION-KEY [VALUE]      an order
    NUMBER ANSWER                          the number in `v`, `none`, `done`, or `error NAME`
"""

import itertools
import pathlib
import queue
import subprocess
import threading

# The client for JavaScript gives out a connection that its node has closed while it was not in use, and never settles the
# call that it sends there.
ANSWER_SECONDS = 15


class NoAnswer(Exception):
    """What the client says of a call that failed."""


class Hangs(NoAnswer):
    """The client has not ended the call."""


class Remote:
    """Has as much of a boto3 client as the soak uses."""

    def __init__(self, command, log):
        self.name = pathlib.Path(command[0]).name
        with open(log, "wb") as output:
            self.process = subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=output, text=True, bufsize=1
            )
        self.lock = threading.Lock()
        self.numbers = itertools.count()
        self.waiting = {}
        threading.Thread(target=self.listen, daemon=True).start()

    def listen(self):
        for line in self.process.stdout:
            number, _, answer = line.strip().partition(" ")
            # A client's library may have something to say as well.
            if number.isdecimal() and int(number) in self.waiting:
                self.waiting.pop(int(number)).put(answer)

    def ask(self, call, key, *value):
        answer = queue.SimpleQueue()
        with self.lock:
            number = next(self.numbers)
            self.waiting[number] = answer
            print(number, call, key["pk"]["S"], *value, file=self.process.stdin)
        try:
            said = answer.get(timeout=ANSWER_SECONDS)
        except queue.Empty:
            raise Hangs(f"{self.name}: {call} took more than {ANSWER_SECONDS} s") from None
        if said.startswith("error "):
            raise NoAnswer(said)
        return said

    def item(self, call, key):
        value = self.ask(call, key)
        return None if value == "none" else {"pk": key["pk"], "v": {"N": value}}

    def get_item(self, TableName, Key):
        item = self.item("get", Key)
        return {"Item": item} if item else {}

    def batch_get_item(self, RequestItems):
        ((table, wanted),) = RequestItems.items()
        items = [self.item("batch", key) for key in wanted["Keys"]]
        return {"Responses": {table: [item for item in items if item]}}

    def put_item(self, TableName, Item):
        self.ask("put", Item, Item["v"]["N"])
        return {}

    def update_item(self, TableName, Key, ExpressionAttributeValues, **the_same_expressions):
        self.ask("update", Key, ExpressionAttributeValues[":v"]["N"])
        return {}

    def end(self):
        self.process.kill()
        self.process.wait()
