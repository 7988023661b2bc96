"""The commands of docs/guide/tutorial-collector.md, with a real Collector."""

from peers import free_port
from tutorial import Tutorial
from world import BIN, check, wait_for


def test_tutorial_a_collector_from_nothing_to_a_rolled_back_revision(world):
    opamp, otlp = (f"127.0.0.1:{free_port()}" for _ in range(2))
    page = Tutorial(world, "tutorial-collector.md", {"127.0.0.1:4320": opamp, "127.0.0.1:4318": otlp})
    page.install("otelcol-contrib", BIN / "collector")
    ready = world.folder / "ready.json"
    page.env |= {"MUSTER_OPAMP_LISTEN": opamp, "MUSTER_LISTEN": "127.0.0.1:0", "MUSTER_READY_FILE": str(ready)}
    # Started as root, the supervisor switches to the user nobody.
    world.folder.chmod(0o755)

    world.start("dev", page.take("muster dev")[0])
    wait_for("the server and its login", lambda: ready.exists() and (page.home / ".config/muster/contexts.json").exists())
    supervisor = world.start("supervisor", page.take("muster supervisor")[0])
    page.repeat("muster agents list")
    page.run("muster rollouts create")
    page.run("curl")
    page.run("muster configs rollout")
    page.run("muster rollouts show")
    page.repeat("curl")
    page.finish()
    check(supervisor.alive(), "the supervisor exited")
