"""Generated Dockerfiles against the obvious ones: copy everything, install, build, start. Run by `tests/lab/bench builds`.

Both are built by Debian's `docker build` on Docker 20.10, in alternating order, so that other load affects both alike."""

import dataclasses
import json
import pathlib
import re
import shutil
import statistics
import sys
import time
from collections.abc import Mapping

import bare_apps
import base_images
from grounds import OneHost
from package_store import Store
from world import World, check, equal, wait_for

# Another client on PATH may be newer.
DOCKER = "/usr/bin/docker"


@dataclasses.dataclass(frozen=True)
class App:
    name: str
    files: Mapping[str, str]
    # A source file with the text `v1`, which each round replaces.
    edited: str
    # What follows `COPY . .` in the obvious Dockerfile.
    steps: str


EXPRESS = {
    "package.json": json.dumps({"engines": {"node": "24"}, "scripts": {"start": "node server.js"}, "dependencies": {"express": "5.1.0"}}),
    "server.js": "require('express')().get('/', (_, response) => response.send(process.env.GREETING ?? 'v1')).listen(process.env.PORT);\n",
}
NEXT = {
    "package.json": json.dumps({
        "engines": {"node": "24"}, "scripts": {"build": "next build", "start": "next start"},
        "dependencies": {"next": "16.5.3", "react": "19.3.1", "react-dom": "19.3.1"},
    }),
    "app/layout.js": "export default function Layout({ children }) { return <html><body>{children}</body></html>; }\n",
    "app/page.js": "export default function Page() { return <p>v1</p>; }\n",
}
APPS = (
    App("Express", EXPRESS, "server.js", 'RUN npm ci\nCMD ["npm", "start"]\n'),
    App("Django", bare_apps.DJANGO, "release.txt", 'RUN pip install -r requirements.txt\nCMD ["gunicorn", "notes.wsgi"]\n'),
    App("Next.js", NEXT, "app/page.js", 'RUN npm ci\nRUN npm run build\nCMD ["npm", "start"]\n'),
)


@dataclasses.dataclass(frozen=True)
class Build:
    seconds: float
    # Of the steps that were not cached.
    framework_seconds: float
    installs: int
    # Beyond the base image.
    added_bytes: int


def steps_that_ran(log: str) -> list[tuple[str, float]]:
    """The command and the seconds of each RUN that BuildKit did not take from its cache."""
    commands = dict(re.findall(r"^#(\d+) \[[^]]*\] RUN (.*)", log, re.MULTILINE))
    seconds = dict(re.findall(r"^#(\d+) DONE ([\d.]+)s", log, re.MULTILINE))
    return [(re.sub(r'--mount=\S+|[][",]', "", command), float(seconds[step])) for step, command in commands.items() if step in seconds]


def build(ground: OneHost, directory: pathlib.Path) -> Build:
    began = time.monotonic()
    command = (DOCKER, "build", "--progress=plain", "--tag", directory.name, directory)
    _, log = ground.host.run(*command, env={"DOCKER_BUILDKIT": "1"}, seconds=1200)
    seconds = time.monotonic() - began
    steps = steps_that_ran(log)
    [base] = base_images.named_in((directory / "Dockerfile").read_text())
    built, below = (ground.host.engine.call("GET", f"/images/{tag}/json")["Size"] for tag in (directory.name, base))
    return Build(
        seconds=seconds,
        framework_seconds=sum(took for step, took in steps if "run build" in step),
        installs=sum(bool(re.search(r"\b(npm ci|install|uv sync)\b", step)) for step, _ in steps),
        added_bytes=built - below,
    )


def prepare(ground: OneHost, store: Store, app: App) -> tuple[pathlib.Path, pathlib.Path]:
    """Two copies of the app: with the files of `muster init`, and with the obvious Dockerfile."""
    ours = bare_apps.write(ground.world.folder / f"generated-{app.name.lower()}", app.files)
    if "package.json" in app.files:
        store.add_npm(ours, "install", "--package-lock-only")
    obvious = shutil.copytree(ours, ours.with_name(f"obvious-{app.name.lower()}"))
    ground.plane.must("init", ours)
    dockerfile = (ours / "Dockerfile").read_text()
    [base] = base_images.named_in(dockerfile)
    (obvious / "Dockerfile").write_text(f"FROM {base}\nWORKDIR /app\nCOPY . .\n{app.steps}")
    bare_apps.fill(store, ours, dockerfile)
    base_images.load(ground.lab, base)
    return ours, obvious


def measure(ground: OneHost, store: Store, app: App, rounds: int) -> list[tuple[Build, Build]]:
    """The first builds, and then the rebuilds, as pairs of the generated and the obvious file's."""
    directories = prepare(ground, store, app)
    pairs = []
    for number in range(rounds + 1):
        builds = {}
        for directory in reversed(directories) if number % 2 else directories:
            (directory / app.edited).write_text(app.files[app.edited].replace("v1", f"round {number}"))
            builds[directory] = build(ground, directory)
        pairs.append((builds[directories[0]], builds[directories[1]]))
        # The obvious file leaves all dependencies behind in each round.
        ground.host.run(DOCKER, "image", "prune", "--force")
    check(pairs[0][0].installs and all(obvious.installs for _, obvious in pairs), "the logs show no installation where there is one")
    return pairs


def builds_for_a_variable(ground: OneHost) -> int:
    """How many builds a new value of a run-time variable causes, in a project without a Dockerfile."""
    plane = ground.plane
    directory = bare_apps.write(ground.world.folder / "greeter", EXPRESS)
    plane.must("deploy", "--yes", seconds=600, cwd=directory)
    before = len(plane.table("builds", "list"))
    equal(before, 1, "the builds of the first deployment")
    plane.must("env", "set", "greeter", "GREETING=hello", "--yes", seconds=600)
    plane.must("deploy", "--yes", seconds=600, cwd=directory)
    [port] = plane.services("greeter")["web"]["ports"]
    wait_for("the new value", lambda: ground.page(int(port.partition("/")[0])) == "hello")
    return len(plane.table("builds", "list")) - before


def verdict(target: str, *, is_met: bool) -> str:
    return f"{target}: {'met' if is_met else 'MISSED'}"


def report(app: App, pairs: list[tuple[Build, Build]]) -> None:
    def row(what: str, ours: float, obvious: float, ratio: float, target: str = "") -> None:
        print(f"| {app.name}: {what} | {ours:.1f} | {obvious:.1f} | {ratio:.2f} | {target} |")

    (ours, obvious), *rebuilds = pairs
    row("first build, s", ours.seconds, obvious.seconds, ours.seconds / obvious.seconds)

    ratio = statistics.median(a.seconds / b.seconds for a, b in rebuilds)
    target, is_met = "<= 0.5", ratio <= 0.5
    if obvious.framework_seconds:
        # The faster of the two, so that a slow build step of ours does not raise its own limit.
        beyond = statistics.median(a.seconds - min(a.framework_seconds, b.framework_seconds) for a, b in rebuilds)
        target, is_met = f"{target}, or <= 5 s beyond the framework's build ({beyond:.1f} s)", is_met or beyond <= 5
    medians = (statistics.median(it.seconds for it in side) for side in zip(*rebuilds, strict=True))
    row("rebuild, s", next(medians), next(medians), ratio, verdict(target, is_met=is_met))

    installs = [sum(it.installs for it in side) for side in zip(*rebuilds, strict=True)]
    print(f"| {app.name}: installations in rebuilds | {installs[0]} | {installs[1]} | | {verdict('0', is_met=not installs[0])} |")

    ratio = ours.added_bytes / obvious.added_bytes
    target = verdict("<= 0.5", is_met=ratio <= 0.5) if app.files is NEXT else ""
    row("MB added to the base image", ours.added_bytes / 1e6, obvious.added_bytes / 1e6, ratio, target)


def main() -> None:
    if reason := base_images.unready():
        print(f"skipped: builds: {reason}")
        return
    rounds = 1 if "--quick" in sys.argv else 3
    with World("bench") as world:
        ground = OneHost(world, "20")
        store = Store(world.folder / "store")
        store.serve(world, ground.lab)
        print(f"| {rounds} paired rounds | generated | obvious | ratio | target |\n|---|--:|--:|--:|---|")
        for app in APPS:
            report(app, measure(ground, store, app, rounds))
        count = builds_for_a_variable(ground)
        print(f"| builds for a run-time variable | {count} | | | {verdict('0', is_met=not count)} |")


if __name__ == "__main__":
    main()
