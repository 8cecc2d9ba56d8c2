"""Fixtures: one cluster for all tests, clients of its nodes, tables with names of their own."""

import itertools
import os
import pathlib

import boto3
import pytest
from botocore.config import Config
from cluster import Cluster, Killer
from splitting import split
from wire import INDEX_WAIT, Wire

ROUNDS = 6
STREAMS = "dynamodbstreams"

# What an application would have that knows that nodes fail.
RETRIES = Config(
    retries={"mode": "standard", "total_max_attempts": 12}, connect_timeout=2, read_timeout=15
)

ROOT = pathlib.Path(__file__).resolve().parents[2]
TARGET = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))

# No client may look for credentials outside this machine.
os.environ["AWS_EC2_METADATA_DISABLED"] = "true"


def pytest_addoption(parser):
    parser.addoption("--kill-every", type=float, help="kill a node every so many seconds")
    parser.addoption("--split-bytes", type=int, help="split tables at this size, and before use")
    parser.addoption("--thorough", action="store_true", help="let Terraform change tables, too")


def pytest_configure(config):
    config.addinivalue_line(
        "markers", "calm: an SDK that repeats a call may change its result, so no node is killed"
    )
    config.addinivalue_line("markers", "unsplit: its tables are not split before use")


def pytest_runtest_setup(item):
    is_split = item.config.getoption("--split-bytes") and "unsplit" not in item.keywords
    INDEX_WAIT.seconds = 0.5 if is_split else 0


def pytest_collection_modifyitems(config, items):
    if config.getoption("--kill-every") is None:
        return
    skip = pytest.mark.skip(reason="a call repeated by the SDK may answer otherwise")
    for item in items:
        if "calm" in item.keywords:
            item.add_marker(skip)


def installed(name):
    """A directory that .ci/install-sdks makes. Without it the test is skipped, or fails in CI."""
    directory = TARGET / name
    if not directory.exists():
        stop = pytest.fail if os.environ.get("RINGLEADER_SDK_REQUIRED") else pytest.skip
        stop(f"{directory} is missing: run .ci/install-sdks")
    return directory


@pytest.fixture(scope="session")
def server():
    target = os.environ.get("CARGO_TARGET_DIR", ROOT / "target")
    return os.environ.get("RINGLEADER", str(pathlib.Path(target) / "debug" / "ringleader"))


def pytest_generate_tests(metafunc):
    """While nodes are killed, every test runs often enough to meet some of it."""
    is_skipped = metafunc.definition.get_closest_marker("calm") is not None
    if metafunc.config.getoption("--kill-every") is not None and not is_skipped:
        metafunc.fixturenames.append("round")
        metafunc.parametrize("round", range(ROUNDS))


@pytest.fixture(scope="session")
def cluster(server, tmp_path_factory, request):
    size = request.config.getoption("--split-bytes")
    arguments = ["--split-bytes", str(size)] if size else []
    cluster = Cluster(server, tmp_path_factory.mktemp("cluster") / "data", *arguments)
    seconds = request.config.getoption("--kill-every")
    killer = Killer(cluster, seconds) if seconds else None
    try:
        yield cluster
        if killer:
            kills = killer.stop()
            print(f"\n{kills} nodes were killed")
            assert kills > 3, "too few to mean anything"
    finally:
        if killer:
            killer.stop()
        cluster.stop()


@pytest.fixture(scope="session")
def secured(server, tmp_path_factory):
    """A second cluster, which checks signatures."""
    # That module imports this one.
    from securing import SPLIT_BYTES, SecuredCluster

    flags = ["--split-bytes", str(SPLIT_BYTES)]
    cluster = SecuredCluster(server, tmp_path_factory.mktemp("secured"), *flags)
    yield cluster
    cluster.stop()


@pytest.fixture(scope="session")
def root(secured):
    return secured.root


def client_of(endpoint, service="dynamodb", **options):
    """A client with the retries that an application would have."""
    client = boto3.client(
        service,
        endpoint_url=endpoint,
        region_name=options.get("region", "local"),
        aws_access_key_id=options.get("key", "any"),
        aws_secret_access_key=options.get("secret", "any"),
        config=RETRIES,
    )
    client.meta.events.register(
        "before-call", lambda model, params, **_: INDEX_WAIT.before(model.name, params["body"])
    )
    return client


@pytest.fixture(scope="session")
def clients(cluster):
    """A client for each node."""
    return [client_of(cluster.endpoint(node)) for node in range(3)]


TURNS = itertools.count()


@pytest.fixture
def db(clients):
    """A client of one of the nodes, each in its turn."""
    return clients[next(TURNS) % len(clients)]


@pytest.fixture
def wire(db):
    """Raw requests to the node of `db`."""
    return Wire(db.meta.endpoint_url)


NAMES = itertools.count(1)


@pytest.fixture
def make(db, request):
    """Makes tables and returns their names: make("id") or make("id", "n:N", more options)."""

    def make(*keys, **options):
        name = f"table-{next(NAMES)}"
        attributes = [(key + ":S").split(":")[:2] for key in keys]
        more = options.pop("attributes", {})
        definition = {
            "TableName": name,
            "BillingMode": "PAY_PER_REQUEST",
            "AttributeDefinitions": [
                {"AttributeName": attribute, "AttributeType": kind}
                for attribute, kind in [*attributes, *more.items()]
            ],
            "KeySchema": [
                {"AttributeName": attribute, "KeyType": role}
                for (attribute, _), role in zip(attributes, ["HASH", "RANGE"])
            ],
            **options,
        }
        db.create_table(**definition)
        db.get_waiter("table_exists").wait(TableName=name, WaiterConfig={"Delay": 1})
        size = request.config.getoption("--split-bytes")
        if size and "unsplit" not in request.keywords:
            split(db, name, size)
        return name

    return make


@pytest.fixture
def fails(db):
    """fails("ValidationException", db.put_item, ...) returns the whole answer."""

    def fails(code, call, *arguments, **parameters):
        with pytest.raises(db.exceptions.ClientError) as raised:
            call(*arguments, **parameters)
        assert raised.value.response["Error"]["Code"] == code, raised.value
        return raised.value.response

    return fails
