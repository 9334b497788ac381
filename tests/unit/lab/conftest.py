import pytest

from lab.clock import LabClock
from lab.cluster import Cluster
from tests.support.lab.clock import ManualClock


@pytest.fixture
def clock() -> ManualClock:
    return ManualClock()


@pytest.fixture
def cluster(clock: ManualClock) -> Cluster:
    """A cluster whose time advances only through the `clock` fixture."""
    return Cluster(LabClock(clock))
