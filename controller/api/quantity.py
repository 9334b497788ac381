"""Exact parsing and formatting of quantities, matching apimachinery's `resource.Quantity`."""

import enum
import re
from typing import Final

import msgspec

INT64_MAX: Final = 2**63 - 1
INT64_MIN: Final = -(2**63)

_QUANTITY: Final = re.compile(r"([+-]?)([0-9]*)(\.[0-9]*)?([eEinumkKMGTP]*)([+-]?[0-9]*)")
_DECIMAL_EXPONENTS: Final = {
    "n": -9,
    "u": -6,
    "m": -3,
    "": 0,
    "k": 3,
    "M": 6,
    "G": 9,
    "T": 12,
    "P": 15,
    "E": 18,
}
_BINARY_SHIFTS: Final = {"Ki": 10, "Mi": 20, "Gi": 30, "Ti": 40, "Pi": 50, "Ei": 60}
_DECIMAL_SUFFIXES: Final = {exponent: suffix for suffix, exponent in _DECIMAL_EXPONENTS.items()}
_BINARY_SUFFIXES: Final = {shift: suffix for suffix, shift in _BINARY_SHIFTS.items()}
_MILLI_FACTORS: Final = {"m": 1, "k": 10**6, "M": 10**9, "G": 10**12} | {
    suffix: 1000 << shift for suffix, shift in _BINARY_SHIFTS.items() if shift <= _BINARY_SHIFTS["Ti"]
}
_MILLI_DIVISORS: Final = {"n": 10**6, "u": 10**3}

_NANO_EXPONENT: Final = -9
_MILLI_EXPONENT: Final = -3
# Beyond this exponent a value saturates, so the power of ten need not be computed.
_EXPONENT_MAX: Final = 40
_BINARY_PRINTED_FROM: Final = 1024
_EXPONENT_LIMIT: Final = 2**31
_FAST_DIGITS_MAX: Final = 18
# Bounds the time spent on malicious input.
_TEXT_MAX: Final = 256


class Format(enum.Enum):
    """The notation of a quantity, which formatting preserves."""

    DECIMAL_SI = "DecimalSI"
    BINARY_SI = "BinarySI"
    DECIMAL_EXPONENT = "DecimalExponent"


class QuantityError(ValueError):
    """A string is not a valid quantity."""


class Quantity(msgspec.Struct, frozen=True, eq=False, gc=False):
    """The exact number `mantissa × 10^exponent`. Equality ignores `format`."""

    mantissa: int
    exponent: int = 0
    format: Format = Format.DECIMAL_SI

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Quantity):
            return NotImplemented
        if self.exponent == other.exponent:
            return self.mantissa == other.mantissa
        return _strip_zeros(self.mantissa, self.exponent) == _strip_zeros(other.mantissa, other.exponent)

    def __ne__(self, other: object) -> bool:
        # msgspec's inherited `__ne__` would compare identities.
        return not self == other

    def __hash__(self) -> int:
        return hash(_strip_zeros(self.mantissa, self.exponent))

    def __str__(self) -> str:
        """Format with the largest suffix that leaves no fraction."""
        if self.mantissa == 0:
            return "0"
        if self.format is Format.BINARY_SI:
            binary = self._format_binary()
            if binary is not None:
                return binary
        return self._format_decimal()

    def canonical(self) -> str:
        """Format exactly as Go does, which drops the exponent above exa: `1000E` becomes `1`."""
        printed = str(self)
        if self.format is Format.DECIMAL_SI and "e" in printed:
            return printed.partition("e")[0]
        return printed

    def milli(self) -> int:
        """Return milli-units, rounded away from zero and clamped to int64."""
        if self.mantissa == 0:
            return 0
        if self.exponent > _EXPONENT_MAX:
            return INT64_MAX if self.mantissa > 0 else INT64_MIN
        return saturate(_scale(self.mantissa, self.exponent - _MILLI_EXPONENT))

    def nano(self) -> int:
        """Return exact nano-units. Values with a huge exponent saturate at ±(2^63 - 1) whole units."""
        if self.mantissa == 0:
            return 0  # Avoid computing a huge power of ten.
        if self.exponent > _EXPONENT_MAX:
            return INT64_MAX * 10**9 if self.mantissa > 0 else -INT64_MAX * 10**9
        return _scale(self.mantissa, self.exponent - _NANO_EXPONENT)

    def approximate(self) -> float:
        """Convert to a float with the same rounding as Go's `AsApproximateFloat64`."""
        mantissa = self.mantissa
        exponent = self.exponent
        if mantissa == 0:
            return 0.0
        if exponent > _EXPONENT_MAX:
            return float("inf") if mantissa > 0 else float("-inf")
        return float(mantissa) * float(f"1e{exponent}") if exponent else float(mantissa)

    def sign(self) -> int:
        """Return -1, 0 or 1."""
        return (self.mantissa > 0) - (self.mantissa < 0)

    def _format_decimal(self) -> str:
        mantissa, exponent = _strip_zeros(self.mantissa, self.exponent)
        shift = exponent % 3
        mantissa = mantissa * 10**shift
        exponent = exponent - shift
        if self.format is Format.DECIMAL_EXPONENT:
            return f"{mantissa}e{exponent}" if exponent else str(mantissa)
        if exponent not in _DECIMAL_SUFFIXES:
            # There is no suffix above exa.
            return f"{mantissa}e{exponent}"
        return f"{mantissa}{_DECIMAL_SUFFIXES[exponent]}"

    def _format_binary(self) -> str | None:
        """Return the binary form, or None for fractions and values below 1024, which Go prints as decimal."""
        if self.exponent > _EXPONENT_MAX:
            return None
        mantissa, exponent = _strip_zeros(self.mantissa, self.exponent)
        if exponent < 0:
            return None
        units = mantissa * 10**exponent
        if abs(units) < _BINARY_PRINTED_FROM:
            return None
        shift = 0
        while units % 1024 == 0 and shift + 10 in _BINARY_SUFFIXES:
            units //= 1024
            shift += 10
        return f"{units}{_BINARY_SUFFIXES.get(shift, '')}"


def parse(text: str) -> Quantity:
    """Parse a quantity such as `100m`, `1.5Gi` or `2e3`, rounding away from zero to nano-units.

    Raises:
        QuantityError: The string is invalid.
    """
    matched = _QUANTITY.fullmatch(text)
    if matched is None or not text or len(text) > _TEXT_MAX:
        raise QuantityError(f"{text[:60]!r} is not a quantity such as 500m, 2 or 1.5Gi")
    sign, whole, fraction, letters, digits = matched.groups()
    fraction = fraction[1:] if fraction else ""
    number = int(whole + fraction or "0") * (-1 if sign == "-" else 1)
    if not digits and letters in _BINARY_SHIFTS:
        if not whole and not fraction and _count_fast_binary_digits(letters) < 0:
            raise QuantityError(f"{text!r} is not a quantity: it has no digits before its suffix")
        return _build_binary(number, len(fraction), _BINARY_SHIFTS[letters])
    exponent, quantity_format = _parse_suffix(text, letters, digits)
    exponent -= len(fraction)
    if exponent < _NANO_EXPONENT:
        if not whole and not fraction:
            raise QuantityError(f"{text!r} is not a quantity: it has no digits before its suffix")
        number = _scale(number, exponent - _NANO_EXPONENT)
        exponent = _NANO_EXPONENT
    return Quantity(number, exponent, quantity_format)


def to_stored_form(text: str) -> str:
    """Return a quantity as the API server stores it. Raises `QuantityError` if it is invalid.

    This is usually the canonical form, but Go's fast path preserves some strings, such as `+5`, `007` and `1.500`.
    """
    quantity = parse(text)
    matched = _QUANTITY.fullmatch(text)
    assert matched is not None  # noqa: S101  # `parse` succeeded.
    _, whole, fraction, letters, digits = matched.groups()
    decimals = (fraction or ".")[1:]
    significand = (whole.lstrip("0") or "0") + decimals
    if quantity.format is Format.BINARY_SI:
        is_preserved = (
            not decimals and len(significand) <= _count_fast_binary_digits(letters) and int(significand) & 7 != 0
        )
    else:
        exponent = _parse_suffix(text, letters, digits)[0] - len(decimals)
        is_preserved = (
            significand[0] != "0"
            and len(significand) <= _FAST_DIGITS_MAX
            and exponent >= _NANO_EXPONENT
            and exponent % 3 == 0
            and not significand.endswith("000")
        )
    return text if is_preserved else quantity.canonical()


def milli(text: str) -> int:
    """Parse a quantity into milli-units, like Go's `MilliValue`. Raises `QuantityError` if it is invalid."""
    if len(text) <= _FAST_DIGITS_MAX:
        if text.isascii() and text.isdigit():
            return min(int(text) * 1000, INT64_MAX)
        # Fast path for the forms in every PodMetrics item, such as "1234567n" and "12345Ki".
        end = -2 if text[-1:] == "i" else -1
        digits = text[:end]
        suffix = text[end:]
        if digits.isascii() and digits.isdigit():
            if suffix in _MILLI_DIVISORS:
                return -(-int(digits) // _MILLI_DIVISORS[suffix])
            if suffix in _MILLI_FACTORS:
                return min(int(digits) * _MILLI_FACTORS[suffix], INT64_MAX)
    return parse(text).milli()


def from_milli(value_milli: int, quantity_format: Format = Format.DECIMAL_SI) -> Quantity:
    """Build a quantity from milli-units."""
    return Quantity(value_milli, _MILLI_EXPONENT, quantity_format)


def nano_to_milli(value_nano: int) -> int:
    """Convert nano-units to milli-units, rounded away from zero and clamped to int64."""
    return saturate(_scale(value_nano, _NANO_EXPONENT - _MILLI_EXPONENT))


def saturate(value: int) -> int:
    """Clamp to the int64 range."""
    return INT64_MAX if value > INT64_MAX else max(value, INT64_MIN)


def _parse_suffix(text: str, letters: str, digits: str) -> tuple[int, Format]:
    if not digits and letters in _DECIMAL_EXPONENTS:
        return _DECIMAL_EXPONENTS[letters], Format.DECIMAL_SI
    # Before Kubernetes 1.38, an exponent beyond int32 wrapped around instead of being rejected.
    if letters in ("e", "E") and digits.lstrip("+-") and -_EXPONENT_LIMIT <= int(digits) < _EXPONENT_LIMIT:
        return int(digits), Format.DECIMAL_EXPONENT
    raise QuantityError(
        f"{text!r} is not a quantity: unknown suffix {letters + digits!r}, expected one of "
        "n u m k M G T P E Ki Mi Gi Ti Pi Ei e<number>"
    )


def _build_binary(number: int, fraction_digits: int, shift: int) -> Quantity:
    mantissa = number << shift
    exponent = -fraction_digits
    if exponent < _NANO_EXPONENT:
        mantissa = _scale(mantissa, exponent - _NANO_EXPONENT)
        exponent = _NANO_EXPONENT
    # Go clamps only binary quantities during parsing.
    if abs(mantissa) > INT64_MAX * 10**-exponent:
        mantissa = INT64_MAX if number > 0 else -INT64_MAX
        exponent = 0
    return Quantity(mantissa, exponent, Format.BINARY_SI)


def _count_fast_binary_digits(letters: str) -> int:
    """Return the maximum number of digits that Go's fast path handles for a binary suffix."""
    return 14 - int(_BINARY_SHIFTS[letters] * 3 / 10)


def _scale(mantissa: int, exponent: int) -> int:
    """Return `mantissa × 10^exponent`, rounded away from zero."""
    if exponent >= 0:
        return mantissa * int(10**exponent)
    if -exponent > _EXPONENT_MAX + len(str(abs(mantissa))):
        return (mantissa > 0) - (mantissa < 0)
    divisor = int(10**-exponent)
    return -(-mantissa // divisor) if mantissa > 0 else mantissa // divisor


def _strip_zeros(mantissa: int, exponent: int) -> tuple[int, int]:
    """Move trailing zeros from the mantissa to the exponent."""
    if mantissa == 0:
        return 0, 0
    while mantissa % 10 == 0:
        mantissa //= 10
        exponent += 1
    return mantissa, exponent
