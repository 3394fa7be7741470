"""The `elacsym` command."""

import signal
import sys

from . import _native
from ._chunks import PROGRAM


def main() -> None:
    # Python's handler would only run once the command has returned.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    sys.exit(_native.main(["elacsym", *sys.argv[1:]], PROGRAM))


if __name__ == "__main__":
    main()
