"""`muster supervisor` with the real Collector, against opamp-go and against Muster."""

import hashlib
import json
import os
import pathlib
import signal
import socket
import time
import urllib.error
import urllib.request
import uuid

import peers
from client_harness import Ca, b64, bearer, file_server, run
from muster import Muster
from supervised import NO_METRICS, PORTABLE, Pipeline, Supervised, fixed_port, merged, script, start_supervisor
from test_client_telemetry import Sink, attributes
from world import BIN, check, equal, full_only, starts_first, stays, wait_for

COLLECTOR = BIN / "collector"
OWN_CAPABILITIES = [f"io.muster.supervisor.{name}" for name in ("validate", "metrics", "output", "usage", "drain", "compare", "pair", "sample")]


def faulty_collector(world):
    """The Collector, killed half a second after it starts with the revision crash. With the revision hang it writes hang.pid."""
    return script(world.folder / "otelcol", f"""
[ "$1" = --config ] && case $(cat "$2") in
  *'revision: crash'*) echo 'panic: out of memory' >&2; seq 50; (sleep 0.5; kill -KILL $$) & ;;
  *'revision: hang'*) echo $$ >{world.folder}/hang.pid ;;
esac
exec {COLLECTOR} "$@"
""")


def test_v2_v5_v6_v16_v18_v21_v24_supervisor_forwards_applies_restarts_and_stops(world):
    port = fixed_port()
    agent = Supervised(world, {
        "agent": {"description": {"identifying_attributes": {"service.name": "edge"}}},
        "capabilities": {"accepts_opamp_connection_settings": True},
        "healthcheck": {"endpoint": f"localhost:{port}"},
    })
    described = attributes(agent.latest("agentDescription"), "identifyingAttributes")
    equal((described["service.name"], described["service.version"]), ("edge", "0.167.0"), "description")
    agent.send(flags=2)
    agent.latest("availableComponents", lambda it: "otlp" in it.get("components", {}).get("receivers", {}).get("subComponentMap", {}))
    equal(urllib.request.urlopen(f"http://127.0.0.1:{port}/health").status, 200, "health endpoint")

    agent.runs("one")
    started = agent.latest("health", lambda it: "pipeline:logs" in it.get("componentHealthMap", {}))["startTimeUnixNano"]
    agent.latest("effectiveConfig", lambda it: it.get("configMap"))
    check("revision: one" in (agent.storage / "muster/config/effective.yaml").read_text(), "the file is in the storage directory")
    wait_for("the log in the storage directory", lambda: "Everything is ready" in (agent.storage / "muster/agent.log").read_text())

    processes = agent.processes()
    agent.applies("# equivalent\n" + json.dumps(agent.pipeline.config("one"), indent=1, sort_keys=True))
    agent.send(connectionSettings={"hash": b64("same"), "opamp": {"destinationEndpoint": agent.server.url("ws")}, "ownMetrics": {}})
    agent.latest("connectionSettingsStatus", lambda it: it.get("status", "").endswith("APPLIED"))
    agent.send(remoteConfig={"configHash": b64("no files")})
    wait_for("the offer without files to fail", lambda: any("no configuration" in it.get("errorMessage", "") for it in agent.received("remoteConfigStatus")))
    equal(agent.processes(), processes, "processes after changes that change nothing")

    agent.runs("two")
    started = agent.latest("health", lambda it: it["startTimeUnixNano"] != started)["startTimeUnixNano"]
    agent.server.child.tell("restart")
    agent.latest("health", lambda it: it["startTimeUnixNano"] != started)
    agent.pipeline.delivers("two")

    agent.applies("")
    equal(agent.processes(), {}, "processes with an empty configuration")
    agent.latest("health", lambda it: it["status"] == "no configuration")
    equal([it for it in agent.received("health") if not it.get("healthy")], [], "unhealthy reports")
    equal(agent.child.stop(), 0, "exit code")
    agent.latest("agentDisconnect")


@starts_first
def test_v11_v12_supervisor_fails_bad_configurations_with_the_cause_and_the_old_pipeline_delivers(world):
    agent = Supervised(world, {"agent": {"executable": faulty_collector(world), "config_apply_timeout": "4s", "startup_timeout": "20s"}})
    agent.runs("good")
    config, processes = agent.pipeline.config, agent.processes()
    agent.fails(config("unknown", receivers={"nonesuch": {}}), "validation exited with code 1", "nonesuch")
    agent.fails(config("typo", exporters={"file": {"pth": "x"}}), "invalid keys: pth")
    agent.fails("receivers: [", "invalid YAML")
    equal(agent.processes(), processes, "processes after invalid configurations")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        otlp = {"protocols": {"http": {"endpoint": f"127.0.0.1:{taken.getsockname()[1]}"}}}
        busy = config("busy", receivers={"otlp": otlp}, service={"pipelines": {"logs": {"receivers": ["file_log", "otlp"]}}})
        for bad, causes in (
            (busy, ("exited with code 1", "address already in use")),
            (config("crash"), ("killed by SIGKILL", "panic: out of memory")),
        ):
            agent.fails(bad, *causes)
            agent.pipeline.delivers("good")
    # Frozen between its first message and its first healthy report, the Collector would fail as unhealthy instead.
    offered, digest = time.time_ns(), agent.offer(config("hang"))
    agent.latest("health", lambda it: it.get("healthy") and int(it.get("startTimeUnixNano", 0)) > offered)
    os.kill(int((world.folder / "hang.pid").read_text()), signal.SIGSTOP)
    error = agent.outcome(digest, "FAILED")
    check("did not respond for 20s" in error, error)
    agent.pipeline.delivers("good")
    agent.latest("health", lambda it: it.get("healthy"))


def test_v4_v10_supervisor_restarts_without_the_server_and_remembers_the_failure(world):
    agent = Supervised(world)
    agent.runs("good")
    agent.fails(agent.pipeline.config("bad", receivers={"nonesuch": {}}), "nonesuch")
    before = agent.server.messages()[0]["instanceUid"]
    agent.child.stop()
    agent.server.child.stop()
    # Keeps the server's port, and refuses connections.
    with socket.socket() as reserved:
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", int(agent.server.address.split(":")[1])))
        agent.child = start_supervisor(world, agent.file)
        agent.pipeline.delivers("good")
        agent.server.start()
    status = agent.latest("remoteConfigStatus")
    check(status["status"].endswith("FAILED") and "nonesuch" in status["errorMessage"], f"status after a restart: {status}")
    equal(agent.server.messages()[0]["instanceUid"], before, "instance_uid")


@full_only
@starts_first
def test_v3_supervisor_killed_at_each_step_leaves_no_orphan_and_ends_with_a_working_agent(world):
    agent = Supervised(world)
    agent.runs("first")
    steps = ["trying a change", "the agent exited", "agent started", "remote configuration applied"]
    for number, step in enumerate(steps):
        seen = len(agent.child.lines)
        digest = agent.offer(agent.pipeline.config(f"step{number}"))
        wait_for(step, lambda: any(step in line for line in agent.child.lines[seen:]), pause=0.001)  # noqa: B023
        agent.kill()
        agent.start()
        agent.outcome(digest, "APPLIED")
        agent.pipeline.delivers(f"step{number}")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        extension = {"health_check": {"endpoint": f"127.0.0.1:{taken.getsockname()[1]}"}}
        digest = agent.offer(agent.pipeline.config("busy", extensions=extension, service={"extensions": ["health_check"]}))
        wait_for("the rollback", lambda: any("change rejected" in line for line in agent.child.lines), pause=0.001)
        agent.kill()
        agent.start()
        agent.outcome(digest, "FAILED")
        agent.pipeline.delivers("step3")


@starts_first
def test_v27_supervisor_upgrades_the_collector_and_rolls_back_a_crashing_upgrade(world):
    folder = world.folder / "repository"
    folder.mkdir()
    run(folder, "minisign -G -W -p key.pub -s key")
    url, _ = file_server(world, folder)
    agent = Supervised(world, {
        "capabilities": {"accepts_packages": True},
        "agent": {"package": {"public_keys": [(folder / "key.pub").read_text()]}, "config_apply_timeout": "4s"},
    })
    agent.applies(agent.pipeline.config("${env:BUILD:-local}"))

    def offer(version, body="", signed=True):
        script(folder / "collector", f'export BUILD={version}\n{body}\nexec {COLLECTOR} "$@"')
        run(folder, f"tar -czf {version} collector")
        run(folder, f"minisign -S -s key -m {version}")
        file = {"downloadUrl": f"{url}/{version}", "headers": bearer("download"),
                "contentHash": b64(hashlib.sha256((folder / version).read_bytes()).digest()),
                "signature": b64((folder / f"{version}.minisig").read_bytes() if signed else b"")}
        agent.send(packagesAvailable={"allPackagesHash": b64(version), "packages": {"otelcol": {"version": version, "hash": b64(version), "file": file}}})

    def result(version):
        def finished(it):
            state = it.get("packages", {}).get("otelcol", {}).get("status", "InstallFailed")
            return it.get("serverProvidedAllPackagesHash") == b64(version) and state.endswith("InstallFailed")
        return agent.latest("packageStatuses", finished)["packages"]["otelcol"]

    offer("v2")
    equal(result("v2").get("agentHasVersion"), "v2", "version")
    agent.pipeline.delivers("v2")
    check("Shutdown complete" in (agent.storage / "muster/agent.log").read_text(), "the old Collector stopped gracefully")
    for version, body, signed, cause in (
        ("unsigned", "", False, "no signature"),
        ("broken", "echo 'bad ELF' >&2; exit 126", True, "bad ELF"),
        ("crashing", '[ "$1" = --config ] && grep -q file_log "$2" && { (sleep 0.5; kill -KILL $$) & }', True, "killed by SIGKILL"),
    ):
        offer(version, body, signed)
        status = result(version)
        check(cause in status.get("errorMessage", "") and status["agentHasVersion"] == "v2", f"{version}: {status}")
        agent.pipeline.delivers("v2")

    # This version never reports, so the supervisor is killed in the middle of its trial.
    offer("interrupted", f'[ "$1" = --config ] && grep -q file_log "$2" && touch {folder}/running && exec sleep 600')
    wait_for("the trial", (folder / "running").exists)
    agent.kill()
    agent.start()
    agent.pipeline.delivers("v2")
    agent.send(packagesAvailable={"allPackagesHash": b64("none")})
    agent.latest("packageStatuses", lambda it: it == {"serverProvidedAllPackagesHash": b64("none")})
    agent.pipeline.delivers("local")


def test_v30_v31_supervisor_hands_a_port_over_between_changes_and_follows_no_link_when_it_cleans_up(world):
    agent, port, outside = Supervised(world), fixed_port(), world.folder / "outside"
    outside.mkdir()
    (outside / "effective.yaml").write_text("precious")
    for name in ("config", "candidate"):
        (agent.storage / "muster" / name).symlink_to(outside)
    for revision in ("one", "two", "three"):
        extension = {"health_check": {"endpoint": f"127.0.0.1:{port}"}}
        agent.applies(agent.pipeline.config(revision, extensions=extension, service={"extensions": ["health_check"]}))
    equal((outside / "effective.yaml").read_text(), "precious", "the file behind the link")
    # The Collector reads its file again on SIGHUP, after it got the first copy through a FIFO.
    log = agent.storage / "muster/agent.log"
    starts = log.read_text().count("Everything is ready")
    (pid,) = (pid for pid in agent.processes() if pathlib.Path(f"/proc/{pid}/comm").read_text() == "collector\n")
    os.kill(pid, signal.SIGHUP)
    wait_for("the reload", lambda: log.read_text().count("Everything is ready") > starts)
    check(pid in agent.processes(), "the Collector survived")
    agent.pipeline.delivers("three")


def test_supervisor_takes_over_from_the_upstream_supervisor(world):
    agent = Supervised(world, PORTABLE, start=False)
    # For the upstream supervisor this is a deadline: it reports FAILED unless the Collector has become healthy by then.
    agent.file.write_text(json.dumps(merged(agent.settings, {"agent": {"config_apply_timeout": "15s"}})))
    upstream = world.start("upstream", [BIN / "opampsupervisor", "--config", agent.file], stop=signal.SIGINT)
    agent.latest("health", lambda it: it.get("healthy"))
    agent.applies(agent.pipeline.config("inherited"))
    uid = agent.server.messages()[0]["instanceUid"]
    upstream.stop(30)
    agent.server.child.stop()
    agent.server = peers.GoServer(world)
    agent.file.write_text(json.dumps(agent.settings | {"server": {"endpoint": agent.server.url("ws")}}))
    equal(agent.start()["instanceUid"], uid, "instance_uid")
    agent.pipeline.delivers("inherited")
    processes = agent.processes()
    agent.applies(agent.pipeline.config("inherited"))
    equal(agent.processes(), processes, "processes after the same configuration")


def test_supervisor_exports_the_collectors_own_metrics_and_keeps_doing_so_after_a_restart(world):
    ca = Ca(world)
    sink = Sink(world, "sink", ca)
    pipeline = Pipeline(world.folder)
    local = world.folder / "local.yaml"
    # This reader keeps the Collector off port 8888 until the offer replaces it.
    readers = [{"periodic": {"exporter": {"console": {}}}}]
    local.write_text(json.dumps(pipeline.config("local", service={"telemetry": {"metrics": {"readers": readers}}})))
    agent = Supervised(world, {"agent": {"config_files": [str(local), "$OWN_TELEMETRY_CONFIG"], "own_metrics_interval": "200ms"}})
    offer = {"destinationEndpoint": f"{sink.url}/v1/metrics", "headers": bearer("sink"), "certificate": ca.issue(2),
             "tls": {"caPemContents": ca.file.read_text()}}
    agent.send(connectionSettings={"hash": b64("1"), "ownMetrics": offer})
    agent.latest("connectionSettingsStatus", lambda it: it.get("status", "").endswith("APPLIED"))
    pipeline.delivers("local")
    wait_for("delivery counters", lambda: "otelcol_exporter_sent_log_records" in sink.output.read_text())
    sink.receive("Metrics", uuid.UUID(agent.server.child.of("message")[0]["uid"]))
    agent.child.stop()
    agent.start()
    agent.server.child.tell("newuid")
    agent.server.child.tell("restart")
    sink.receive("Metrics", uuid.UUID(agent.server.child.event("new_uid_given")["new"]))


def test_sec_11_supervisor_refuses_what_its_allow_lists_exclude(world):
    allow = {"paths": [str(world.folder)], "components": {"receivers": ["filelog"], "exporters": ["file"]}, "executables": []}
    agent = Supervised(world, {"allow": allow})
    agent.runs("allowed")
    outside = {"file_log": {"include": [f"{world.folder}-other/*"]}}
    agent.fails(agent.pipeline.config("outside", receivers=outside), "receivers.file_log.include", "outside allow.paths")
    agent.fails(agent.pipeline.config("other", exporters={"debug": {}}), "debug is not in allow.components.exporters")
    (world.folder / "link").symlink_to(f"{world.folder}/..")
    agent.fails(agent.pipeline.config("link", receivers={"file_log": {"include": [f"{world.folder}/link/none.log"]}}), "outside allow.paths")
    agent.fails(agent.pipeline.config("widen", receivers=outside, allow={"paths": ["/"]}), "outside allow.paths")
    command = {"file_log": {"command": f"{world.folder}/script"}}
    agent.fails(agent.pipeline.config("run", receivers=command), "outside allow.executables")
    agent.fails(agent.pipeline.config("provider", receivers={"file_log": f"${{file:{world.folder}/hidden.yaml}}"}), "only ${env:NAME}")
    agent.pipeline.delivers("allowed")
    agent.applies(agent.pipeline.config("again"))
    agent.child.stop()
    agent.file.write_text(json.dumps(agent.settings | {"allow": {"paths": []}}))
    agent.start()
    agent.latest("remoteConfigStatus", lambda it: "outside allow.paths" in it.get("errorMessage", ""))
    equal(agent.processes(), {}, "processes after the list was narrowed")
    # A wider list, and then a lost copy, each make the server offer the configuration again.
    agent.file.write_text(json.dumps(agent.settings))
    for lost in (False, True):
        agent.child.stop()
        if lost:
            (agent.storage / "muster/remote-config").unlink()
        agent.start()
        agent.latest("remoteConfigStatus", lambda it: it.get("status", "").endswith("APPLIED"))
        agent.pipeline.delivers("again")


def test_v7_v19_v26_supervisor_explains_a_collector_that_never_reports_and_holds_its_port(world):
    agent = Supervised(world, {"agent": {"executable": script(world.folder / "otelcol", "echo 'unknown type: opamp'; exit 3")}})
    error = agent.latest("health")["lastError"]
    check("exited with code 3" in error and "unknown type: opamp" in error, error)
    port = int(error.partition("127.0.0.1:")[2].partition(";")[0])
    check(f"127.0.0.1:{port}/" in (agent.storage / "muster/probe/effective.yaml").read_text(), "the port in the Collector's file")
    request = urllib.request.Request(f"http://127.0.0.1:{port}/v1/opamp", b"", {"Content-Type": "application/x-protobuf"})
    try:
        status = urllib.request.urlopen(request).status
    except urllib.error.HTTPError as refused:
        status = refused.code
    equal(status, 401, "the answer to a client without the token")


def test_supervisor_forwards_custom_messages_in_both_directions(world):
    name = "com.example.echo/v2"
    stub = script(world.folder / "otelcol", f"""[ "$1" = validate ] && exit
exec {peers.our_agent_binary()} "$(grep -o 'ws://[^"]*' "$2")" --token "$MUSTER_SUPERVISOR_TOKEN" \\
  --custom-capability {name} --component receivers/otlp""")
    agent = Supervised(world, {"agent": {"executable": stub}})
    agent.applies("receivers: {otlp: }")
    equal(agent.latest("customCapabilities", lambda it: name in it["capabilities"]), {"capabilities": [name, *OWN_CAPABILITIES]}, "capabilities")
    message = {"capability": name, "type": "echo", "data": b64("hello")}
    agent.send(customMessage=message)
    equal(agent.latest("customMessage"), message, "the echo")


def test_supervisor_rereads_local_files_on_restart_sighup_and_a_remote_configuration(world):
    local = world.folder / "local.yaml"
    agent = Supervised(world, {"agent": {"config_files": [NO_METRICS, str(local)]}}, start=False)
    local.write_text(json.dumps(agent.pipeline.config("first")))
    agent.start()
    agent.pipeline.delivers("first")
    for revision, trigger in [
        ("restart", lambda: agent.send(command={})),
        ("hangup", lambda: agent.child.signal(signal.SIGHUP)),
        ("remote", lambda: agent.applies("exporters: {nop: }")),
    ]:
        local.write_text(json.dumps(agent.pipeline.config(revision)))
        trigger()
        agent.pipeline.delivers(revision)
    local.write_text("receivers: [")
    agent.applies("exporters: {nop/other: }")
    agent.pipeline.delivers("remote")


def test_supervisor_points_an_exporter_at_its_other_connection_and_reverts_a_bad_one(world):
    agent = Supervised(world, {"capabilities": {"accepts_other_connection_settings": True}})
    sink = Sink(world, "offered")
    exporter = {"endpoint": "http://127.0.0.1:1", "compression": "none"}
    pipelines = {"pipelines": {"logs": {"exporters": ["file", "otlp_http/out"]}}}
    agent.applies(agent.pipeline.config("one", exporters={"otlp_http/out": exporter}, service=pipelines))

    def offer(name, want, **settings):
        agent.send(connectionSettings={"hash": b64(name), "otherConnections": {"otlp_http/out": settings}})
        return agent.latest("connectionSettingsStatus", lambda it: it.get("lastConnectionSettingsHash") == b64(name) and want in it["status"])

    offer("good", "APPLIED", destinationEndpoint=sink.url, headers=bearer("offered"))
    agent.pipeline.delivers("one")
    wait_for("an export with the offered token", lambda: "marker-" in sink.output.read_text())
    check("qeue_size" in offer("bad", "FAILED", otherSettings={"sending_queue::qeue_size": "5"})["errorMessage"], "the cause")
    agent.child.stop()
    agent.start()
    agent.pipeline.delivers("one")
    equal((agent.storage / "muster/config/connections/otlp_http%2Fout/endpoint").read_text(), sink.url, "the file after a restart")


def test_supervisor_runs_its_fallback_until_the_server_answers_and_reloads_with_hup(world):
    fallback = world.folder / "fallback.yaml"
    agent = Supervised(world, {"agent": {"startup_fallback_configs": [NO_METRICS, str(fallback)], "use_hup_config_reload": True}}, start=False)
    fallback.write_text(json.dumps(agent.pipeline.config("fallback")))
    agent.server.child.stop()
    with socket.socket() as reserved:
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", int(agent.server.address.split(":")[1])))
        agent.child = start_supervisor(world, agent.file)
        agent.pipeline.delivers("fallback")
        agent.server.start()
    agent.runs("one")
    processes = agent.processes()
    agent.runs("two")
    equal(agent.processes(), processes, "processes after a reload")


def test_supervisor_is_in_sync_on_muster_over_tls(world):
    server, pipeline = Muster(world, tls=True), Pipeline(world.folder)
    config = world.folder / "supervisor.yaml"
    config.write_text(peers.SUPERVISOR.format(
        url=server.url("ws"), token=server.enrolment, name="edge", collector=COLLECTOR, storage=world.folder / "storage",
        tls=f"ca_file: {server.ca}", args='["--set=service.telemetry.metrics.level=none"]'))
    start_supervisor(world, config)
    server.api("POST", "/api/v1/configs", {"name": "edge", "files": [{"name": "a.yaml", "body": json.dumps(pipeline.config("one"))}]})
    server.api("POST", "/api/v1/assignments", {"config": "edge", "selector": "service.name=edge"})
    server.until("edge", "healthy and in sync", lambda it: it["healthy"] and it["config"]["state"] == "in sync", 60)
    pipeline.delivers("one")
    stays("in sync", lambda: server.named("edge")["config"]["state"] == "in sync", 2)
    output = server.api("GET", f"/api/v1/agents/{server.named('edge')['instance_uid']}/output")["text"]
    check("Everything is ready" in output, f"the Collector's output: {output}")
    link = server.link()
    link.request("GET", "/api/v1/ca.pem", headers={"authorization": f"Bearer {server.token}"})
    equal(link.getresponse().read().decode(), pathlib.Path(server.ca).read_text(), "the CA certificate")
