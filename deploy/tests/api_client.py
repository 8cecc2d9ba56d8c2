"""A client of both APIs that remembers what it has written."""

import json
from typing import Any

from host import Host, run


def signing(credentials: str) -> list[str]:
    """The options with which curl signs by the key in the text of a credentials file."""
    key, secret = (line.split(" = ")[1] for line in credentials.splitlines()[1:])
    return ["--aws-sigv4", "aws:amz:local:dynamodb", "--user", f"{key}:{secret}"]


class Client:
    def __init__(self, host: Host, url: str, *options: str) -> None:
        self.host, self.url, self.options = host, url, options
        self.keys: list[str] = []

    def call(self, path: str, *options: str) -> Any:
        """The document of a successful answer, or None."""
        try:
            text = run("curl", "-sS", "--fail-with-body", "--max-time", "15", *self.options, *options, self.url + path)
        except RuntimeError as error:
            (self.host.root / "client.log").write_text(str(error))
            return None
        return json.loads(text or "{}")

    def dynamodb(self, operation: str, **body: Any) -> Any:
        target, kind = f"X-Amz-Target: DynamoDB_20120810.{operation}", "Content-Type: application/x-amz-json-1.0"
        return self.call("/", "-H", target, "-H", kind, "-d", json.dumps({"TableName": "items", **body}))

    def write_and_check(self, key: str) -> None:
        """Writes a key through both APIs, and expects all earlier ones."""
        if not self.keys:
            self.host.until("the tables exist", self.create_tables)
        self.keys.append(key)
        self.host.until(f"{key}: written", lambda: None not in (
            self.dynamodb("PutItem", Item={"id": {"S": key}}), self.call(f"/kv/items/{key}", "-X", "PUT", "-d", "1"),
        ))
        self.host.until(f"{key}: nothing is lost", lambda: all(map(self.finds, self.keys)))

    def create_tables(self) -> bool:
        self.dynamodb(
            "CreateTable",
            BillingMode="PAY_PER_REQUEST",
            AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
            KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
        )
        self.call("/kv/items", "-X", "PUT")
        return bool(self.dynamodb("DescribeTable") and self.call("/kv/items"))

    def finds(self, key: str) -> bool:
        item = self.dynamodb("GetItem", Key={"id": {"S": key}}, ConsistentRead=True) or {}
        return "Item" in item and bool((self.call(f"/kv/items/{key}") or {}).get("values"))

    def voters(self) -> dict[int, str]:
        """The live nodes of the control group, with their zones. None count while it has other members."""
        cluster = self.call("/ringleader/cluster") or {"nodes": [], "control": []}
        live = {it["id"]: it["zone"] for it in cluster["nodes"] if it["health"] == "live"}
        return {it: live[it] for it in cluster["control"]} if live.keys() >= set(cluster["control"]) else {}
