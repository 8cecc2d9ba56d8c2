"""The fixtures `ringleader` and `ringleader_cluster`, and the marker that configures them."""

from collections.abc import Iterator
from typing import Any

import pytest

from ringleader.cluster import Cluster, RingleaderError

#: The port of the first server of this test run.
_PORT = pytest.StashKey[int]()


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line(
        "markers",
        "ringleader(nodes, port, index_lag, ttl_delay, throttling, region, arguments): configures Ringleader's fixtures",
    )


def _start(config: pytest.Config, options: dict[str, Any]) -> Cluster:
    """Starts a cluster on the port of the earlier ones, so that a client which the application has cached still works."""
    if _PORT in config.stash and "port" not in options:
        try:
            return Cluster(**options, port=config.stash[_PORT])
        except RingleaderError as error:
            # The test has both fixtures, or another program has taken the port.
            if "already in use" not in str(error):
                raise
    cluster = Cluster(**options)
    config.stash.setdefault(_PORT, int(cluster.endpoint.rpartition(":")[2]))
    return cluster


def _serve(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch, **options: Any) -> Iterator[Cluster]:
    for marker in reversed(list(request.node.iter_markers("ringleader"))):
        if marker.args:
            raise TypeError("the marker `ringleader` takes only keyword arguments")
        options |= marker.kwargs
    with _start(request.config, options) as cluster:
        node = cluster.nodes[0]
        # Code under test that makes its own client then finds the server, and never a real account.
        for name in ["AWS_PROFILE", "AWS_DEFAULT_PROFILE", "AWS_SESSION_TOKEN", "AWS_SECURITY_TOKEN"]:
            monkeypatch.delenv(name, raising=False)
        for name, value in {
            "AWS_ENDPOINT_URL_DYNAMODB": node.endpoint,
            "AWS_ENDPOINT_URL_DYNAMODB_STREAMS": node.endpoint,
            "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS": "false",
            "AWS_ACCESS_KEY_ID": "test",
            "AWS_SECRET_ACCESS_KEY": "test",
            "AWS_REGION": node.region,
            "AWS_DEFAULT_REGION": node.region,
            "AWS_EC2_METADATA_DISABLED": "true",
        }.items():
            monkeypatch.setenv(name, value)
        yield cluster


@pytest.fixture  # type: ignore[untyped-decorator, unused-ignore]
def ringleader(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    """A new, empty server of one node. The AWS variables of the environment point to it."""
    yield from _serve(request, monkeypatch)


@pytest.fixture  # type: ignore[untyped-decorator, unused-ignore]
def ringleader_cluster(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    """A new, empty cluster of three nodes that throttles. The AWS variables of the environment point to node 0."""
    yield from _serve(request, monkeypatch, nodes=3, throttling=True)
