"""The algorithm accepts arbitrary input, so a malformed HPA cannot affect other HPAs."""

from hypothesis import given

from controller.algorithm.decision import conclude, decide
from controller.algorithm.result import Path, Write, Written
from controller.api.observed import Scale
from tests.support.builders import now
from tests.unit.algorithm.strategies import WRITES, World, profile, wild_worlds


def test_decide_and_conclude_never_raise() -> None:
    reached = set()

    @profile(220)
    @given(wild_worlds(), WRITES)
    def any_sync(world: World, write: Write) -> None:
        decision = decide(world.autoscaler, world.observation, world.history, now())
        previous = world.observation.status
        conclusion = conclude(world.autoscaler, previous, decision, write if decision.rescales else None, now(1))
        reached.add(decision.path)
        if isinstance(world.observation.scale, Scale):
            assert conclusion.history.recommendations is not None
        assert conclusion.status_changed == (conclusion.status != previous)
        assert (conclusion.scaled_to is not None) == (decision.rescales and isinstance(write, Written))
        assert conclusion.cause == "none" or conclusion.error is not None

    any_sync()
    assert reached == set(Path)


@profile(15)
@given(wild_worlds(), WRITES)
def test_algorithm_is_pure(world: World, write: Write) -> None:

    def decided() -> str:
        decision = decide(world.autoscaler, world.observation, world.history, now())
        answer = write if decision.rescales else None
        return repr((decision, conclude(world.autoscaler, world.observation.status, decision, answer, now())))

    # Compare reprs, because NaN is not equal to itself.
    before = repr(world)
    assert decided() == decided()
    assert repr(world) == before
