"""A journey is one test whose steps share their set-up. The runner prints each step's name and duration."""

import time
from collections.abc import Callable
from typing import TypeVar

from world import World

State = TypeVar("State")


def follow(world: World, state: State, *steps: Callable[[State], object]) -> None:
    """Runs the steps in order. Each builds on those before it, so the first failure ends the journey."""
    for step in steps:
        begun, outcome = time.monotonic(), "FAILED: "
        try:
            step(state)
            outcome = ""
        finally:
            world.steps.append((outcome + step.__name__.replace("_", " "), time.monotonic() - begun))
