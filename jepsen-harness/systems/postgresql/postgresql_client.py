"""Runs list-append transactions in PostgreSQL, at the isolation level that ISOLATION names."""

import json
import os
import sys
from typing import Any

import psycopg2  # type: ignore[import-untyped, unused-ignore]

APPEND = """INSERT INTO lists VALUES (%s, ARRAY[%s::bigint])
    ON CONFLICT (key) DO UPDATE SET elements = lists.elements || excluded.elements"""
READ = "SELECT elements FROM lists WHERE key = %s"


def connect() -> Any:
    connection = psycopg2.connect(
        host="127.0.0.1",
        port=os.environ["PORT"],
        user="postgres",
        connect_timeout=2,
        options=f"-c statement_timeout={os.environ['TIMEOUT_MS']}",
    )
    connection.set_session(isolation_level=os.environ["ISOLATION"])
    return connection


def perform(cursor: Any, f: str, key: str, value: Any) -> list[Any]:
    if f == "append":
        cursor.execute(APPEND, (key, value))
        return [f, key, value]
    cursor.execute(READ, (key,))
    row = cursor.fetchone()
    return [f, key, row[0] if row else []]


connection = None
for line in sys.stdin:
    request = json.loads(line)
    is_committing = False
    reply: dict[str, Any]
    try:
        connection = connection or connect()
        with connection.cursor() as cursor:
            steps = [perform(cursor, *step) for step in request["value"]]
        is_committing = True
        connection.commit()
        reply = {"type": "ok", "value": steps}
    except psycopg2.Error as error:
        # Class 40 is a rollback. After any other error, a commit may have taken effect.
        is_rollback = (error.pgcode or "").startswith("40")
        reply = {"type": "info" if is_committing and not is_rollback else "fail", "error": str(error)}
        try:
            if connection:
                connection.rollback()
        except psycopg2.Error:
            connection = None
    print(json.dumps({"id": request["id"], **reply}), flush=True)
