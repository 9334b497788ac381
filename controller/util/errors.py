"""The base class of errors in a user's input."""


class InputError(ValueError):
    """A file or a value that the user supplied cannot be used. A command prints the message and exits with code 2."""
