"""Check that an action does not cost a workload any ready pod."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import aclosing, asynccontextmanager

from tests.support.cluster.api_client import ApiClient

_TIMEOUT_S = 60


@asynccontextmanager
async def keeps_ready_pods(admin: ApiClient, path: str) -> AsyncIterator[None]:
    """Fail if the replicas or ready pods of the workload at `path` ever fall below its ready pods at the start."""
    collection, _, name = path.rpartition("/")
    query = {"fieldSelector": f"metadata.name={name}"}
    listing = await admin.get(f"{collection}?fieldSelector={query['fieldSelector']}")
    [first] = listing["items"]
    yield
    last = await admin.get(path)
    # A watch from the first version replays every change, so no short dip can be missed.
    states = [first]
    query = query | {"resourceVersion": listing["metadata"]["resourceVersion"]}
    async with asyncio.timeout(_TIMEOUT_S), aclosing(admin.watch(collection, query)) as events:
        while states[-1]["metadata"]["resourceVersion"] != last["metadata"]["resourceVersion"]:
            states.append((await anext(events))["object"])
    counts = [(state["spec"]["replicas"], state["status"].get("readyReplicas", 0)) for state in states]
    assert min(map(min, counts)) >= counts[0][1], f"replicas, ready: {counts}"
