import pytest

from controller.lab.clock import LabClock
from controller.lab.cluster import Cluster
from tests.unit.lab.hands import Hands


@pytest.fixture
def hands() -> Hands:
    return Hands()


@pytest.fixture
def cluster(hands: Hands) -> Cluster:
    """A cluster whose time advances only through the `clock` fixture."""
    return Cluster(LabClock(hands))
