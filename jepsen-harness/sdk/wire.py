"""Requests without an SDK, so that nothing is validated, completed or retried on the way."""

import http.client
import json
import time
import urllib.parse


class RefusalError(Exception):
    """An error answer."""

    def __init__(self, body):
        self.body = body
        self.code = body["__type"].rpartition("#")[2]
        self.message = body.get("message", body.get("Message", ""))
        super().__init__(f"{self.code}: {self.message}")


class IndexWait:
    """Delays a read of an index after a write, because the indexes of a partitioned table lag."""

    WRITES = ("Put", "Update", "Delete", "BatchWrite", "TransactWrite", "Execute", "BatchExecute")

    def __init__(self):
        self.seconds = 0
        self.last_write = 0

    def before(self, operation, request):
        text = request if isinstance(request, bytes) else json.dumps(request).encode()
        reads_index = b"IndexName" in text or (b"SELECT" in text.upper() and b"." in text)
        if self.seconds and reads_index:
            time.sleep(max(0, self.last_write + self.seconds - time.monotonic()))
        if operation.startswith(self.WRITES):
            self.last_write = time.monotonic()


INDEX_WAIT = IndexWait()


class Wire:
    """One node. `wire.PutItem(TableName=...)` returns the answer or raises RefusalError."""

    def __init__(self, endpoint):
        self.address = urllib.parse.urlsplit(endpoint).netloc

    def send(self, operation, body, headers=None):
        INDEX_WAIT.before(operation, body)
        connection = http.client.HTTPConnection(self.address, timeout=30)
        sent = {
            "Content-Type": "application/x-amz-json-1.0",
            "X-Amz-Target": f"DynamoDB_20120810.{operation}",
            **(headers or {}),
        }
        try:
            connection.request(
                "POST", "/", body if isinstance(body, bytes) else json.dumps(body), sent
            )
            response = connection.getresponse()
            answer = json.loads(response.read() or "{}")
        finally:
            connection.close()
        if response.status != http.HTTPStatus.OK:
            raise RefusalError(answer)
        return answer

    def __getattr__(self, operation):
        return lambda **body: self.send(operation, body)

    def refusal(self, operation, body):
        try:
            answer = self.send(operation, body)
        except RefusalError as refusal:
            return refusal
        raise AssertionError(f"{operation} {body} was answered {answer}")

    def settle(self, table):
        """Waits until a table and its indexes are ACTIVE, and returns its description."""
        deadline = time.monotonic() + 30
        while time.monotonic() < deadline:
            described = self.DescribeTable(TableName=table)["Table"]
            indexes = described.get("GlobalSecondaryIndexes", [])
            if {described["TableStatus"], *(it["IndexStatus"] for it in indexes)} == {"ACTIVE"}:
                return described
            time.sleep(0.02)
        raise AssertionError(f"{table} does not become ACTIVE")


def typed(value):
    """A Python value as an attribute value."""
    if value is None:
        return {"NULL": True}
    if isinstance(value, dict):
        return {"M": item(**value)}
    if isinstance(value, list):
        return {"L": [typed(element) for element in value]}
    if isinstance(value, set):
        kind = "SS" if isinstance(next(iter(value)), str) else "NS"
        return {kind: [str(member) for member in sorted(value)]}
    if isinstance(value, bool):
        return {"BOOL": value}
    return {"S" if isinstance(value, str) else "N": str(value)}


def item(**attributes):
    return {name: typed(value) for name, value in attributes.items()}


def values(**placeholders):
    return {"ExpressionAttributeValues": {f":{k}": typed(v) for k, v in placeholders.items()}}


def key_schema(partition, sort=""):
    """key_schema("a b", "c") has two partition attributes and one sort attribute."""
    roles = [(name, "HASH") for name in partition.split()] + [
        (name, "RANGE") for name in sort.split()
    ]
    return [{"AttributeName": name, "KeyType": role} for name, role in roles]


def index(name, partition, sort="", projection="ALL", **more):
    schema = key_schema(partition, sort)
    return {
        "IndexName": name,
        "KeySchema": schema,
        "Projection": {"ProjectionType": projection},
        **more,
    }


def definitions(**kinds):
    return [{"AttributeName": name, "AttributeType": kind} for name, kind in kinds.items()]


def assert_contains(found, expected, path="answer"):
    """Members that `expected` does not name may be there. One that it gives as None must not."""
    if isinstance(expected, dict) and isinstance(found, dict):
        for name, member in expected.items():
            assert_contains(found.get(name), member, f"{path}.{name}")
    elif isinstance(expected, list) and isinstance(found, list) and len(expected) == len(found):
        for at, element in enumerate(expected):
            assert_contains(found[at], element, f"{path}[{at}]")
    else:
        assert found == expected, path
