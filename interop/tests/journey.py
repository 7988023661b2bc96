"""A journey is one test whose steps share their set-up. The runner prints each step's name and duration."""

import time
from collections.abc import Callable
from typing import TypeVar

from world import FULL, World

State = TypeVar("State")


def is_due(step: object) -> bool:
    return FULL or not getattr(step, "full_only", False)


def follow(world: World, state: State, *steps: Callable[[State], object]) -> None:
    """Runs the steps in order. Each builds on those before it, so the first failure ends the journey.

    Only `make test-full` runs a step that is marked `@full_only`, so no other step may need what it leaves behind.
    """
    for step in filter(is_due, steps):
        begun, outcome = time.monotonic(), "FAILED: "
        try:
            step(state)
            outcome = ""
        finally:
            world.steps.append((outcome + step.__name__.replace("_", " "), time.monotonic() - begun))
