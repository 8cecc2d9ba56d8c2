"""Transfers between accounts, and the check of a restored table against their history.

Each account lists the transfers that changed it. No request is retried, and clients and nodes share one clock.
"""

import itertools
import math
import random
import threading
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any, Literal

from local_nodes import Node

TABLE = "bank"
ACCOUNTS = [f"account-{number}" for number in range(96)]
OPENING_BALANCE = 100
# With this setting and this padding, the table has at least 16 partitions.
SPLIT_SETTING = "split_bytes = 16384"
PADDING = "x" * 2800
CLIENTS = 4
# The server counts whole milliseconds, and dates a write just after a seal to the next one.
RESOLUTION = 0.002

Item = dict[str, Any]


@dataclass
class Transfer:
    changes: dict[str, int]
    begun: float
    ended: float = math.inf
    outcome: Literal["acknowledged", "refused", "unknown"] = "unknown"


def opening(account: str) -> Item:
    return {"id": {"S": account}, "balance": {"N": str(OPENING_BALANCE)}, "log": {"L": []}, "filler": {"S": PADDING}}


def log_of(item: Item) -> list[int]:
    return [int(it["N"]) for it in item["log"]["L"]]


def posting(number: int, account: str, amount: int) -> Item:
    return {
        "TableName": TABLE,
        "Key": {"id": {"S": account}},
        "ConditionExpression": "balance >= :needed",
        "UpdateExpression": "SET balance = balance + :amount, #log = list_append(#log, :entry), filler = :filler",
        "ExpressionAttributeNames": {"#log": "log"},
        "ExpressionAttributeValues": {
            ":needed": {"N": str(-amount)},
            ":amount": {"N": str(amount)},
            # Accounts grow to twice their size, so that partitions go on splitting.
            ":filler": {"S": PADDING + PADDING[:number]},
            ":entry": {"L": [{"N": str(number)}]},
        },
    }


class Transfers:
    """Use it with `contextlib.closing`."""

    def __init__(self, nodes: list[Node]) -> None:
        self.history: dict[int, Transfer] = {}
        self._numbers = itertools.count()
        self._stopping = threading.Event()
        self._pool = ThreadPoolExecutor(CLIENTS)
        # Each client keeps to one node, so that a paused node does not catch them all.
        self._clients = [self._pool.submit(self._run, nodes[it % len(nodes)]) for it in range(CLIENTS)]

    def _run(self, node: Node) -> None:
        while not self._stopping.wait(0.02):
            number, amount = next(self._numbers), random.randint(1, 60)
            payer, payee = random.sample(ACCOUNTS, 2)
            transfer = self.history[number] = Transfer({payer: -amount, payee: amount}, time.time())
            parts = [{"Update": posting(number, *change)} for change in transfer.changes.items()]
            status, body = node.dynamodb("TransactWriteItems", TransactItems=parts)
            transfer.ended = time.time()
            assert "ValidationException" not in str(body), body
            if status == 200:
                transfer.outcome = "acknowledged"
            elif status == 400 or "ConnectionRefusedError" in body:
                transfer.outcome = "refused"

    def acknowledged(self) -> list[Transfer]:
        return [it for it in self.history.copy().values() if it.outcome == "acknowledged"]

    def close(self) -> None:
        self._stopping.set()
        self._pool.shutdown()
        for client in self._clients:
            client.result()


def violations(history: dict[int, Transfer], when: float, items: dict[str, Item], final: dict[str, Item]) -> list[str]:
    """Why `items` cannot be the state at the time `when` of a table that ended as `final`."""
    if set(items) != set(ACCOUNTS):
        return [f"missing or unknown accounts: {set(items) ^ set(ACCOUNTS)}"]
    found, holders = [], defaultdict(list)
    if (total := sum(int(it["balance"]["N"]) for it in items.values())) != OPENING_BALANCE * len(ACCOUNTS):
        found.append(f"the sum is {total}")
    for account, item in items.items():
        log = log_of(item)
        if log != log_of(final[account])[: len(log)]:
            found.append(f"{account} never had the log {log}")
        if int(item["balance"]["N"]) != OPENING_BALANCE + sum(history[it].changes[account] for it in log):
            found.append(f"the balance of {account} does not follow from its log")
        for number in log:
            holders[number].append(account)
    for number, transfer in history.items():
        if number not in holders:
            if transfer.outcome == "acknowledged" and transfer.ended + RESOLUTION < when:
                found.append(f"lost: {transfer}")
        elif sorted(holders[number]) != sorted(transfer.changes):
            found.append(f"torn, being in {holders[number]}: {transfer}")
        elif transfer.outcome == "refused" or transfer.begun - RESOLUTION > when:
            found.append(f"refused or too late: {transfer}")
    return found
