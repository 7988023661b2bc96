"""Checks the simulator's models: real hosts and Collectors repeat what `simulator export` recorded, and reach the same outcomes."""

import collections
import functools
import json
import os
import re
import subprocess
from collections.abc import Callable

from cluster import Cluster, Json
from engine import Refused
from muster import binary
from replay_agents import Agents, as_simulated, translate
from replay_hosts import Hosts
from world import Failed, World, check, equal, full_only, wait_for

SEEDS = range(1, 21)
SIMULATOR = os.environ.get("SIMULATOR_BIN", binary().with_name("simulator"))
ROUND_SECONDS = 150
PASSWORD = "correct horse battery"


def neutral(line: str) -> str:
    """Without times and what a server chooses at random, and with the models' exporters and addresses."""
    line = re.sub(r"\d{4}-\d\d-\d\dT[\d:]+Z|\bbak_\w+", "_", line)
    return as_simulated(re.sub(r"\b(muster-[\w-]+)-\w+", r"\1", line))


def problems(item: Json) -> str:
    """A round also waits until delivery is measured, because the gates of the next one compare with that."""
    listed = (it for it in item.get("conditions", ()) if it["status"] != "true" or it["type"] == "Delivering")
    return " ".join(sorted(f"{it['type']}={it['status']}" for it in listed))


VIEWS: dict[str, Callable[[Json], object]] = {
    "/services": lambda it: f"{it['project']}/{it['name']} {it['state']} {it['wanted']} {problems(it)}",
    "/deployments": lambda it: f"{it['id']} {it['project']} {it['state']}",
    # An anonymous volume is named after its mount point.
    "/volumes": lambda it: ":" not in it["name"] and f"{it['host']} {it['docker_name']} {it['state']} {problems(it)}",
    "/backups": lambda it: f"{it['volume']} {it['state']}",
    "/agents": lambda it: f"{it['instance_uid'][:8]} {it['state']} {(it['config'] or {}).get('state')} {problems(it)}",
    "/assignments": lambda it: f"{it['config']} {it['revision']} {it['state']} {problems(it)}",
    "/holds": lambda it: f"{it['kind']} {sorted(it['effects'])}",
}


def outcome(views: Json, truth: Json) -> collections.Counter[str]:
    shown = {path: filter(None, map(describe, views[path])) for path, describe in VIEWS.items()}
    truth = truth | {"delivered": [line.replace("otlp/renamed", "otlp/backend") for line in truth["delivered"]]}
    return collections.Counter(neutral(f"{kind}: {line}".strip()) for kind, lines in (shown | truth).items() for line in lines)


def warnings(answer: Json | None) -> list[str]:
    """The lines of a plan that need a confirmation, or refuse the change."""
    plan = (answer or {}).get("impact") or answer or {}
    lines = [*plan.get("destructive", ()), *plan.get("refusals", ()), *(f"{it['detail']} {it['agents']}" for it in plan.get("effects", ()))]
    return sorted(neutral(line) for line in lines if "anonymous volume" not in line)


class Replay:
    def __init__(self, world: World) -> None:
        cluster = Cluster(world, 3, joined=False)
        self.plane, self.hosts, self.agents = cluster.plane, Hosts(cluster), Agents(cluster)
        self.link = self.plane.link()
        world.later(self.link.close)
        self.tokens: dict[str, str] = {}
        # This server's IDs and tokens, by the simulated server's.
        self.names: dict[str, str] = {}

    def translate(self, value):
        # A health check starts a process in a container, which is most of the lab's CPU time.
        text = translate(json.dumps(value)).replace(r'\"interval\": \"2s', r'\"interval\": \"5s')
        for simulated, real in self.names.items():
            text = text.replace(simulated, real)
        return json.loads(text)

    def learn(self, simulated: object, real: object) -> None:
        if isinstance(simulated, dict) and isinstance(real, dict):
            for key in simulated.keys() & real.keys():
                # Short IDs are sequence numbers, which must be the same.
                if key in ("id", "token") and len(str(simulated[key])) > 10:
                    self.names[simulated[key]] = real[key]
                self.learn(simulated[key], real[key])
        elif isinstance(simulated, list) and isinstance(real, list):
            for pair in zip(simulated, real, strict=False):
                self.learn(*pair)

    def send(self, user: str, method: str, path: str, body: object, etag: str = "") -> tuple[int, str, Json | None]:
        if user not in self.tokens:
            login = {"username": user, "password": self.plane.first["admin_password"] if user == "admin" else PASSWORD, "want_token": True}
            self.tokens[user] = self.plane.call("POST", "/api/v1/session", login)[1]["token"]
        headers = {"authorization": f"Bearer {self.tokens[user]}", "content-type": body is not None and "application/json", "if-match": etag}
        self.link.request(method, f"/api/v1{path}", None if body is None else json.dumps(body), {key: it for key, it in headers.items() if it})
        answer = self.link.getresponse()
        return answer.status, answer.headers.get("etag", ""), json.loads(answer.read() or "null")

    def repeat(self, call: Json) -> None:
        user, method, path, body = call["user"], call["method"], self.translate(call["path"]), self.translate(call["body"])
        if path == "/alert-channels":  # The chat service is not part of the replay.
            return

        def attempt() -> list[Json | None]:
            status, _, answer = self.send(user, method, path, body)
            if status == 428:
                status, _, answer = self.send(user, method, path, body, self.send(user, "GET", path.partition("?")[0], None)[1])
            equal((status, warnings(answer)), (call["status"], warnings(call["answer"])), f"{method} {path} ({answer if status > 299 else ''})")
            return [answer]

        # A round ends sooner than in the simulation, so the server may not have seen every agent's queue yet.
        [answer] = wait_for("the simulated preview", attempt, pause=2.5) if path.endswith("/preview") else attempt()
        self.learn(call["answer"], answer)
        if path == "/join-tokens":
            self.hosts.join(body["host_name"], answer["command"])

    def compare(self, expected: collections.Counter[str]) -> bool:
        try:
            views = {path: self.send("admin", "GET", path, None)[2]["items"] for path in VIEWS}
            truth = {"containers": self.hosts.containers(), "rows": self.hosts.rows()}
        except (OSError, Refused) as error:
            self.link.close()
            raise Failed(repr(error)) from error
        found = outcome(views, truth | {"releases": self.agents.releases(), "delivered": self.agents.delivered()})
        check(found == expected, f"only in the lab: {sorted(found - expected)}; only simulated: {sorted(expected - found)}")
        return True

    def until_same(self, what: str, expected: collections.Counter[str]) -> None:
        """One look could match a state that is only passed through."""
        matches = collections.deque(maxlen=2)

        def probe() -> bool:
            matches.append(False)
            matches[-1] = self.compare(expected)
            return sum(matches) == matches.maxlen

        wait_for(f"the simulated outcome of {what}", probe, ROUND_SECONDS, pause=2.5)


def replay(world: World, seed: int) -> None:
    record = json.loads(subprocess.check_output([SIMULATOR, "export", str(seed)]))
    equal(record["violation"], None, "the simulation's violation")
    lab, played = Replay(world), []
    for number, expected in enumerate(record["rounds"]):
        for step in expected["steps"]:
            played.append(" ".join(step["words"]))
            lab.hosts.act(step["words"])
            lab.agents.act(step["words"])
            # The server may have restarted. The next request connects again.
            lab.link.close()
            for call in step["calls"]:
                lab.repeat(call)
        for agent in record["agents"] if number == 0 else ():
            lab.agents.install(lab.translate(agent))
        lab.until_same("; ".join(played), outcome(expected["views"], expected["truth"]))
        lab.learn(expected["views"]["/holds"], lab.send("admin", "GET", "/holds", None)[2]["items"])
        lab.hosts.write_row(number)


@full_only
def test_a_seed_has_the_same_outcome_in_the_lab(world: World) -> None:
    """Runs once for each seed."""


def variant(seed: int) -> Callable[[World], None]:
    run = functools.wraps(test_a_seed_has_the_same_outcome_in_the_lab)(lambda world: replay(world, seed))
    run.__name__ += f" (seed {seed:02})"
    return run


test_a_seed_has_the_same_outcome_in_the_lab.variants = [variant(seed) for seed in SEEDS]
