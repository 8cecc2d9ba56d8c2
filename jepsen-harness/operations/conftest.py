"""Lets the tests import the module that starts Ringleader's processes."""

import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tooling" / "python"))
