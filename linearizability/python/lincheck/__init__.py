"""Records what concurrent clients saw, and checks it with the `lincheck` program."""

from lincheck.checker import LincheckError, NotLegal, Result, assert_legal, check, merge
from lincheck.recorder import Operation, Recorder

__all__ = [
    "LincheckError",
    "NotLegal",
    "Operation",
    "Recorder",
    "Result",
    "assert_legal",
    "check",
    "merge",
]
