"""Runs `python -m outbox_client`."""

import sys

from ._cli import main

if __name__ == "__main__":
    sys.exit(main())
