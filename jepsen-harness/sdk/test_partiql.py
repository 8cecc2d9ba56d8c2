"""ExecuteStatement, BatchExecuteStatement and ExecuteTransaction."""

import pytest
from wire import index, item, typed

pytestmark = pytest.mark.calm

ORDERS = [
    item(
        customer=customer,
        n=n,
        price=10 - n,
        state="new" if n % 2 else "paid",
        note={"lines": [f"{customer}{n}"]},
    )
    for customer in ["ann", "bob", "cy"]
    for n in range(1, 5)
]


class Orders:
    """Statements on a table of ORDERS, which they call `@`."""

    def __init__(self, wire, table):
        self.wire, self.table = wire, table

    def statement(self, text, *parameters, **more):
        bound = {"Parameters": [typed(value) for value in parameters]} if parameters else {}
        return {"Statement": text.replace("@", f'"{self.table}"'), **bound, **more}

    def execute(self, text, *parameters, **more):
        consistent = {} if "by_state" in text else {"ConsistentRead": True}
        return self.wire.send(
            "ExecuteStatement", self.statement(text, *parameters, **consistent, **more)
        )

    def rows(self, text, *parameters, **more):
        page = self.execute(text, *parameters, **more)
        rest = (
            self.rows(text, *parameters, **{**more, "NextToken": page["NextToken"]})
            if "NextToken" in page
            else []
        )
        return page["Items"] + rest

    def keys(self, rest, *parameters, **more):
        rows = self.rows(f"SELECT customer, n FROM {rest}", *parameters, **more)
        return [row["customer"]["S"] + row["n"]["N"] for row in rows]

    def refusal(self, text, *parameters, **more):
        return self.wire.refusal("ExecuteStatement", self.statement(text, *parameters, **more))


@pytest.fixture
def orders(make, wire):
    table = make(
        "customer",
        "n:N",
        attributes={"price": "N", "state": "S"},
        LocalSecondaryIndexes=[index("by_price", "customer", "price", "KEYS_ONLY")],
        GlobalSecondaryIndexes=[index("by_state", "state", "price", "KEYS_ONLY")],
    )
    wire.BatchWriteItem(RequestItems={table: [{"PutRequest": {"Item": order}} for order in ORDERS]})
    return Orders(wire, table)


@pytest.mark.parametrize("paging", [{}, {"Limit": 1}, {"Limit": 5}])
def test_select(orders, paging):
    for clause, expected in [
        ("customer = 'ann' AND n = 2", "ann2"),
        ("customer = 'ann' AND n > 1 AND 4 > n", "ann2 ann3"),
        ("customer = 'ann' AND n <> 2 AND n NOT BETWEEN 4 AND 9", "ann1 ann3"),
        ("customer = 'ann' AND n IN (1, 4) ORDER BY n DESC", "ann4 ann1"),
        (
            "customer IN ['ann', 'cy'] AND n >= 3 ORDER BY customer DESC, n",
            "cy3 cy4 ann3 ann4",
        ),
        ("(customer = 'bob' AND n = 1) OR (customer = 'ann' AND n = 2)", "bob1 ann2"),
        ("customer = 'cy' AND begins_with(state, 'pa') AND note.lines[0] != 'cy2'", "cy4"),
        ("customer = 'ann' AND n < 3 ORDER BY customer DESC", "ann2 ann1"),
        ("customer = 'cy' AND begins_with(state, 'pa') = false AND true <> attribute_exists(gone)", "cy1 cy3"),
        ("n = 1 + 1 AND contains(note['lines'], 'bob2')", "bob2"),
        ("size(customer) = 2 AND n < 2 AND gone IS MISSING AND note IS NOT NULL", "cy1"),
        ("""ATTRIBUTE_TYPE("n", 'S') OR NOT price <= 9 -- nothing""", ""),
    ]:
        assert orders.keys(f"@ WHERE {clause}", **paging) == expected.split(), clause
    assert len(orders.keys("@", **paging)) == len(ORDERS)
    assert orders.keys("@ WHERE customer = ? AND n IN ?", "bob", [2, 3], **paging) == [
        "bob2",
        "bob3",
    ]
    assert sorted(orders.keys('@."by_state" WHERE state = ? AND price < 7', "paid", **paging)) == [
        "ann4",
        "bob4",
        "cy4",
    ]
    assert orders.keys("@.by_price WHERE customer = 'ann' AND price IN [9, 7]", **paging) == [
        "ann3",
        "ann1",
    ]


def test_rows_limits_and_capacity(orders):
    ann = "WHERE customer = 'ann' AND n = 1"
    assert orders.rows(f"select * from @ {ann};") == ORDERS[:1]
    found = orders.rows(f"SELECT note.lines[0], absent, size(state), price - n FROM @ {ann}")
    assert found == [item(**{"lines[0]": "ann1", "_3": 3, "_4": 8})]
    assert orders.rows(f"SELECT state FROM @.by_price {ann}") == [item(state="new")]
    assert orders.rows(f"SELECT * FROM @.by_price {ann}") == [
        item(customer="ann", n=1, price=9)
    ]
    orders.execute(f"UPDATE @ SET note.n = 7 {ann}")
    assert orders.rows(f"SELECT n, note.n FROM @ {ann}") == [item(n=1, _2=7)]
    # A limit counts the items that are looked at.
    page = orders.execute("SELECT * FROM @ WHERE customer = 'ann' AND price = 6", Limit=3)
    assert (page["Items"], page["LastEvaluatedKey"]) == ([], item(customer="ann", n=3))
    assert (
        "NextToken does not match"
        in orders.refusal("SELECT * FROM @", NextToken=page["NextToken"]).message
    )
    both = orders.execute(
        "SELECT * FROM @ WHERE customer IN ['ann', 'bob']", ReturnConsumedCapacity="TOTAL"
    )
    assert both["ConsumedCapacity"] == {"TableName": orders.table, "CapacityUnits": 2}


def test_each_listed_key_or_range_is_a_read(orders):
    def page(test, **more):
        found = orders.execute(
            f"SELECT n FROM @ WHERE customer = 'ann' AND {test}", ReturnConsumedCapacity="TOTAL", **more
        )
        numbers = [int(it["n"]["N"]) for it in found["Items"]]
        return numbers, found["ConsumedCapacity"]["CapacityUnits"], "NextToken" in found

    assert page("n IN [4, 0, 1]") == ([1, 4], 3, False)
    assert page("(n < 2 OR n > 2) ORDER BY n DESC") == ([4, 3, 1], 2, False)
    assert page("n IN [0, 1, 4]", Limit=1) == ([1], 2, True)
    assert page("n IN [0, 1, 4]", Limit=2.5) == ([1, 4], 3, False)
    assert page("n <= 2", Limit=2) == ([1, 2], 1, False)
    assert page("n < 3", Limit=2**40) == ([1, 2], 1, False)
    many = orders.keys("@ WHERE customer IN ['ann', 'bob', 'cy'] AND n IN ?", list(range(-95, 5)))
    assert many == [it["customer"]["S"] + it["n"]["N"] for it in ORDERS]


def test_a_filter_sees_only_what_an_index_holds(orders):
    assert orders.rows("SELECT state FROM @.by_price WHERE state = 'new'") == []
    assert orders.keys("@.by_state WHERE (state = 'new' AND note IS NOT MISSING) OR (state = 'paid' AND price = 6)")
    for index_and_key in ["by_price WHERE customer = 'ann'", "by_state WHERE state = 'new'"]:
        refusal = orders.refusal(f"SELECT n FROM @.{index_and_key} AND note <> 1 AND note <> 2")
        assert refusal.message.endswith("does not project one or more filter attributes: [note]")


def test_a_page_over_several_partitions_is_a_megabyte(orders):
    for customer in "ab":
        for n in range(2):
            orders.execute(
                "INSERT INTO @ VALUE ?", {"customer": customer, "n": n, "v": "x" * 400_000}
            )
    both = "@ WHERE customer IN ['a', 'b']"
    assert len(orders.execute(f"SELECT n FROM {both}")["Items"]) == 2
    assert orders.keys(both) == ["a0", "a1", "b0", "b1"]


def test_writes(orders):
    dee = "WHERE customer = 'dee' AND n = 1"
    insert = "INSERT INTO @ VALUE {'customer': ?, 'n': 1, 'it''s': [-1.5, NULL, TRUE, {}], 'hues': <<'a', 'b'>>}"
    assert orders.execute(insert, "dee") == {"Items": []}
    assert orders.refusal(insert, "dee").code == "DuplicateItemException"
    stored = item(customer="dee", n=1, hues={"a", "b"}, **{"it's": [-1.5, None, True, {}]})
    assert orders.rows(f"SELECT * FROM @ {dee}") == [stored]
    for change, returned in [
        (
            "SET qty = 1, l = [1] SET hues = set_add(hues, <<'c'>>)",
            item(qty=1, l=[1], hues={"a", "b", "c"}),
        ),
        ('SET qty = qty + 3 - 1 SET l = list_append(l, [2]) REMOVE "it\'s"', item(qty=3, l=[1, 2])),
        (
            "SET hues = set_delete(hues, <<'a'>>), m = if_not_exists(m, {'k': 0})",
            item(hues={"b", "c"}, m={"k": 0}),
        ),
    ]:
        assert orders.rows(f"UPDATE @ {change} {dee} RETURNING MODIFIED NEW *") == [returned]
    assert orders.rows(f"UPDATE @ SET m.k = 1 {dee} AND qty = 3 RETURNING MODIFIED OLD *") == [
        item(m={"k": 0})
    ]
    assert orders.rows(f"FROM @ {dee} SET qty = ? REMOVE gone RETURNING MODIFIED NEW *", 3) == [item(qty=3)]
    [now] = orders.rows(f"UPDATE @ REMOVE l[0] {dee} RETURNING ALL NEW *")
    for statement in [
        f"UPDATE @ SET qty = 0 {dee} AND qty = 9",
        f"DELETE FROM @ {dee} AND qty = 9",
    ]:
        failed = orders.refusal(statement, ReturnValuesOnConditionCheckFailure="ALL_OLD")
        assert (failed.code, failed.body["Item"]) == ("ConditionalCheckFailedException", now)
    assert orders.rows(f"DELETE FROM @ {dee} RETURNING ALL OLD *") == [now]
    assert orders.rows(f"DELETE FROM @ {dee} AND qty = 9 RETURNING ALL OLD *") == []
    assert orders.refusal(f"UPDATE @ SET qty = 0 {dee}").code == "ConditionalCheckFailedException"


def test_wrong_statements(orders):
    ann = "WHERE customer = 'ann' AND n = 1"
    assert orders.refusal("SELECT * FROM absent").code == "ResourceNotFoundException"
    for statement, message in [
        (
            "SELEKT * FROM @",
            "Statement wasn't well formed, can't be processed: Expected data manipulation",
        ),
        ("SELECT * FROM @ WHERE n = 'open", "Unterminated quotation"),
        (
            "SELECT * FROM @ WHERE n = ?",
            "Number of parameters in request and statement don't match.",
        ),
        ("SELECT * FROM @ WHERE customer = 'ann' AND n > '1'", "data type should match"),
        (
            "SELECT * FROM @ WHERE customer = 'ann' AND begins_with(n, '1')",
            "data type should match",
        ),
        ("SELECT * FROM @ WHERE customer = 1", "data type should match"),
        ("SELECT * FROM @ WHERE upper(state) = 'NEW'", "Unrecognized function: upper at 1:"),
        ("SELECT * FROM @ WHERE customer = 'a' OR (customer = 'a' AND n = 1)", "Overlapping conditions"),
        ("SELECT * FROM @.by_price WHERE customer IN ['a', 'a']", "Overlapping conditions"),
        ("SELECT n, max(price) FROM @", "Unexpected path component at 1:11:3"),
        ("SELECT * FROM @ WHERE set_add(s, <<1>>) = 1", "whole value of a SET clause at 1:"),
        ("UPDATE @ SET s = set_add(s, <<1>>) + 1 WHERE n = 1", "whole value of a SET clause at 1:"),
        ("UPDATE @ SET s = set_add(t, <<1>>) WHERE n = 1", "as its first argument at 1:"),
        ("UPDATE @ SET s = (set_delete(s, 1)) WHERE n = 1", "a set as its second argument at 1:"),
        ("SELECT note.inner FROM @", "processed: Invalid path dot component"),
        ("SELECT * FROM @ WHERE n = LIKE", "processed: Unexpected operator"),
        ("SELECT * FROM @ WHERE value = 1", "processed: Unexpected keyword"),
        ("SELECT * FROM @ WHERE", "processed: Unexpected term"),
        ("SELECT * FROM @ WHERE n = 1 AND", "processed: Missing right-hand side expression"),
        ("SELECT * FROM @ WHERE n = 1 2", "processed: Unexpected token after expression"),
        ("SELECT * FROM @ WHERE n IS odd", "processed: Expected type name"),
        ("DELETE FROM", "processed: Expected identifier for simple path"),
        ("SELECT * FROM @ o WHERE o.n = 1", "Aliasing is not supported"),
        ("SELECT n,\n  attribute_exists(n) FROM @", "Unexpected path component at 2:3:16"),
        ("SELECT * FROM absent WHERE n < TRUE", "Incorrect operand type"),
        ("INSERT INTO @ VALUE {'a': [], 'x': [1, 1e200]}", "supported range under root.x[1]"),
        ("INSERT INTO @.by_price VALUE {}", "FROM clause may only contain a single table name"),
        ("SELECT * FROM @ WHERE n = 1 ORDER BY n", "at least one non-optional hash key condition"),
        (
            "SELECT * FROM @ WHERE customer IN ['a', 'b'] ORDER BY n",
            "Must have hash key in ORDER BY",
        ),
        (f"SELECT * FROM @ {ann} ORDER BY price", "must be part of the primary key"),
        (
            f"SELECT * FROM @ WHERE customer IN {[str(n) for n in range(51)]}",
            "Too many decomposed read",
        ),
        ("SELECT * FROM @.absent", "does not have the specified index"),
        ("SELECT note FROM @.by_state", "does not project [note]"),
        ("UPDATE @ SET a = 1 WHERE customer = 'ann'", "mandatory equality on all key attributes"),
        (f"UPDATE @ SET n = 2 {ann}", "This attribute is part of the key"),
        (f"UPDATE @ SET a = 1 REMOVE a.b {ann}", "overlap"),
        (f"DELETE FROM @ {ann} RETURNING ALL NEW *", "Only RETURNING ALL OLD * is allowed"),
        ("INSERT INTO @ VALUE {'customer': 'x'}", "Missing the key n"),
        (
            "INSERT INTO @ VALUE {'customer': 'x', 'n': 1, 's': <<1, 'a'>>}",
            "Unsupported data type in Bag",
        ),
        (f"EXISTS(SELECT * FROM @ {ann})", "EXISTS can only be used in ExecuteTransaction"),
    ]:
        refusal = orders.refusal(statement)
        assert (refusal.code, message in refusal.message) == ("ValidationException", True), refusal


def test_batches(orders, db, fails):
    def batch(*texts):
        return db.batch_execute_statement(
            Statements=[orders.statement(it, ConsistentRead=True) for it in texts]
        )

    def summary(answer):
        return [
            response.get("Error", {}).get("Code", response.get("Item"))
            for response in answer["Responses"]
        ]

    where = "WHERE customer = 'ann' AND n ="
    written = batch(
        "INSERT INTO @ VALUE {'customer': 'ann', 'n': 1}",
        f"UPDATE @ SET price = 0 {where} 2 RETURNING MODIFIED OLD *",
        f"UPDATE @ SET price = 0 {where} 9",
        f"DELETE FROM @ {where} 3",
        f"DELETE FROM absent {where} 3",
        "DELETE",
    )
    codes = [
        "DuplicateItem",
        item(price=8),
        "ConditionalCheckFailed",
        None,
        "ResourceNotFound",
        "ValidationError",
    ]
    assert summary(written) == codes
    assert written["Responses"][1]["TableName"] == orders.table
    read = batch(
        *(f"SELECT price FROM @ {where} {rest}" for rest in ["2", "3", "4 AND price = 0", "1 AND attribute_exists(price)"]),
        "SELECT * FROM @",
    )
    assert summary(read) == [item(price=0), None, None, "ValidationError", "ValidationError"]
    fails("ValidationException", batch, f"SELECT * FROM @ {where} 1", f"DELETE FROM @ {where} 2")
    fails("ValidationException", batch, f"DELETE FROM @ {where} 1", f"DELETE FROM @ {where} 1")


def test_transactions(orders, db, fails):
    def transaction(*texts, **more):
        return db.execute_transaction(
            TransactStatements=[orders.statement(text) for text in texts], **more
        )

    where = "WHERE customer = 'ann' AND n ="
    add = f"UPDATE @ SET price = price + 1 {where} 1"
    insert = "INSERT INTO @ VALUE {'customer': 'ann', 'n': 5}"
    for _ in range(2):
        transaction(
            add,
            insert,
            f"EXISTS(SELECT * FROM @ {where} 2 AND price = 8)",
            ClientRequestToken=orders.table,
        )
    cancelled = fails(
        "TransactionCanceledException",
        transaction,
        add,
        insert,
        f"EXISTS(SELECT * FROM @ {where} 9 AND price = 8)",
    )
    assert [it["Code"] for it in cancelled["CancellationReasons"]] == [
        "None",
        "DuplicateItem",
        "ConditionalCheckFailed",
    ]
    read = transaction(f"SELECT price FROM @ {where} 1", f"SELECT * FROM @ {where} 9")
    assert read["Responses"] == [{"Item": item(price=10)}, {}]
    for wrong in [
        (add, add),
        (add, f"SELECT * FROM @ {where} 2"),
        (add + " RETURNING ALL NEW *",),
        ("SELECT * FROM @",),
    ]:
        fails("ValidationException", transaction, *wrong)
