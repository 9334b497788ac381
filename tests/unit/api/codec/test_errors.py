"""What decoders raise: one kind of error, which says where."""

import msgspec
import pytest

from controller.api import quantity
from controller.api.codec.errors import (
    MESSAGE_CHARACTERS_MAX,
    DecodeError,
    convert_field,
    convert_items,
    raises_decode_error,
)


def refuse(error: Exception) -> None:
    raise error


@pytest.mark.parametrize(
    ("raised", "message"),
    [
        (ValueError("bad value"), "bad value"),
        (quantity.QuantityError("no quantity"), "no quantity"),
        (OverflowError("too large"), "too large"),
        (msgspec.ValidationError("wrong type"), "wrong type"),
        (msgspec.ValidationError("wrong type - at `$.spec.x[0]`"), "wrong type - at `$.spec.x[0]`"),
        (msgspec.DecodeError("no JSON"), "no JSON"),
        (RecursionError("deep"), "nested too deeply"),
        (DecodeError("known", "spec.metrics[0]"), "known - at `$.spec.metrics[0]`"),
    ],
)
def test_bad_input_is_a_wire_error(raised: Exception, message: str) -> None:
    with pytest.raises(DecodeError) as found:
        raises_decode_error(refuse)(raised)
    assert str(found.value) == message


def test_a_place_that_a_library_tells_is_kept_apart() -> None:
    def outer(error: Exception) -> None:
        convert_field("spec", raises_decode_error(refuse), error)

    with pytest.raises(DecodeError) as found:
        outer(msgspec.ValidationError("wrong type - at `$.metrics[0].type`"))
    assert (found.value.problem, found.value.path) == ("wrong type", "spec.metrics[0].type")
    with pytest.raises(DecodeError) as found:
        outer(msgspec.ValidationError("wrong type"))
    assert (found.value.problem, found.value.path) == ("wrong type", "spec")


@pytest.mark.parametrize("raised", [TypeError("bug"), KeyError("bug"), AttributeError("bug")])
def test_our_own_mistakes_are_not_disguised(raised: Exception) -> None:
    with pytest.raises(type(raised)):
        raises_decode_error(refuse)(raised)


def test_a_good_value_passes() -> None:
    assert convert_field("field", quantity.milli, "5") == 5000
    assert convert_items("field", quantity.milli, ["1", "2"]) == (1000, 2000)
    assert convert_items("field", quantity.milli, []) == ()


def test_places_add_up() -> None:
    def outer(texts: list[str]) -> tuple[int, ...]:
        return convert_items("values", quantity.milli, texts)

    with pytest.raises(DecodeError) as found:
        convert_field("spec", outer, ["1", "2", "x"])
    assert found.value.path == "spec.values[2]"
    assert found.value.problem == "'x' is not a quantity such as 500m, 2 or 1.5Gi"
    assert str(found.value) == "'x' is not a quantity such as 500m, 2 or 1.5Gi - at `$.spec.values[2]`"


def test_messages_are_short_and_of_one_line() -> None:
    error = DecodeError("a\nb\x1b[31m\ud800" + "x" * 10**6, "y" * 10**6)
    assert str(error).startswith(r"a\nb\x1b[31m\ud800xxx")
    assert len(str(error)) < 3 * MESSAGE_CHARACTERS_MAX
    assert str(error).isprintable()
