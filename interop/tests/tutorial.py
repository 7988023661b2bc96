"""Runs the `sh` blocks of a tutorial in order, and compares their output with the `text` block that follows each."""

import os
import pathlib
import re
import shutil
import subprocess
from collections.abc import Mapping, Sequence

from muster import binary
from world import ROOT, World, check, wait_for


def shows(output: str, expected: str) -> bool:
    """Whether the output has the expected lines, in order. `…` stands for any text, and spacing is ignored."""
    lines = iter(" ".join(line.split()) for line in output.splitlines())
    patterns = (".*".join(re.escape(" ".join(part.split())) for part in line.split("…")) for line in expected.splitlines())
    return all(any(re.fullmatch(pattern, line) for line in lines) for pattern in patterns)


class Tutorial:
    """`replace` adapts the page's addresses and images to the test. `prefix` is a command that wraps each shell."""

    def __init__(self, world: World, page: str, replace: Mapping[str, str], prefix: Sequence[str] = ()) -> None:
        text = (ROOT / "docs/guide" / page).read_text()
        for old, new in replace.items():
            check(old in text, f"{page} does not contain {old}")
            text = text.replace(old, new)
        self.steps: list[tuple[str, str]] = re.findall(r"```sh\n(.*?)```\n(?:\n```text\n(.*?)```)?", text, re.DOTALL)
        self.prefix = prefix
        self.home = world.folder / "home"
        (self.home / "bin").mkdir(parents=True)
        (self.home / "bin/muster").symlink_to(binary().resolve())
        self.env = {"HOME": str(self.home), "PATH": f"{self.home}/bin:{os.defpath}"}

    def install(self, name: str, program: pathlib.Path) -> None:
        """Copies a program into PATH, where other users can run it even if they cannot read the repository."""
        shutil.copy(program, self.home / "bin" / name)

    def take(self, command: str) -> tuple[list[str], str]:
        """The command line and expected output of the next block, which must contain `command`."""
        script, expected = self.steps.pop(0)
        check(command in script, f"the next block does not run {command}:\n{script}")
        variables = [f"{name}={value}" for name, value in self.env.items()]
        return [*self.prefix, "env", "-i", "-C", str(self.home), *variables, "bash", "-euo", "pipefail", "-c", script], expected

    def run(self, command: str) -> str:
        """Runs the next block once and returns its output."""
        return _execute(*self.take(command))

    def repeat(self, command: str) -> None:
        """Runs the next block until it prints what the page shows."""
        argv, expected = self.take(command)
        check(expected, f"the page shows no output for {command}")
        wait_for(f"the output of {command}", lambda: _execute(argv, expected), 120, pause=0.5)

    def finish(self) -> None:
        check(not self.steps, f"blocks that did not run: {self.steps}")


def _execute(argv: list[str], expected: str) -> str:
    done = subprocess.run(argv, input="", stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=240, check=False)
    check(done.returncode == 0, f"{argv[-1]}exited with {done.returncode}:\n{done.stdout}")
    check(shows(done.stdout, expected), f"{argv[-1]}printed:\n{done.stdout}but the page shows:\n{expected}")
    return done.stdout
