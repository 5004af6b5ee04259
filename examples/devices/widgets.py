"""The make-believe hardware of both device drivers: widgets, which are copies of /dev/zero."""

import argparse
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

HOST_DEVICE = "/dev/zero"
POLL_SECONDS = 0.1
# A node takes a device's health for unknown after 30 seconds without a report.
REPEAT_SECONDS = 10


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--devices", type=int, default=4, help="how many widgets the node has (default 4)")
    parser.add_argument("--unhealthy", type=Path, help="a file with the names of broken widgets, such as widget-0; it may be missing")


@dataclass
class Widgets:
    count: int
    unhealthy_file: Path | None

    def names(self) -> list[str]:
        return [f"widget-{number}" for number in range(self.count)]

    def health(self) -> dict[str, bool]:
        try:
            broken = self.unhealthy_file.read_text().split() if self.unhealthy_file else []
        except FileNotFoundError:
            broken = []
        return {name: name not in broken for name in self.names()}

    def watch_health(self, is_wanted: Callable[[], bool]) -> Iterator[dict[str, bool]]:
        """Reports at once, at each change, and every REPEAT_SECONDS."""
        reported = None
        due = 0.0
        while is_wanted():
            health = self.health()
            if health != reported or time.monotonic() > due:
                yield health
                reported = health
                due = time.monotonic() + REPEAT_SECONDS
            time.sleep(POLL_SECONDS)
