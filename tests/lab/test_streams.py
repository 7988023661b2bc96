"""`muster exec` and `muster port-forward` on a real engine."""

import concurrent.futures
import hashlib
import json
import pathlib
import random
import shutil
import signal
import socket
import termios
import threading
import time

import sockets
from cluster import Cluster
from grounds import ENGINES, OneHost
from muster import released_binary
from streams import Terminal, Tunnel, abort, start_exec, was_reset
from world import FULL, Shared, check, equal, full_only, stays, starts_first, wait_for

APP = "services: {box: {image: 'lab/busybox:1', command: [sleep, '86400']}}"
MIB = 1 << 20


def with_app(world, engine):
    ground = OneHost(world, engine)
    ground.plane.deployed("app", APP)
    return ground


GROUNDS = {engine: Shared(lambda world, engine=engine: with_app(world, engine)) for engine in ENGINES}


def grounds():
    return [shared.get() for shared in GROUNDS.values()]


def runs(ground, marker):
    return marker in ground.inside("app", "box", "ps")


def listen(ground, port, address="0.0.0.0"):
    [server] = sockets.make(sockets.namespace_of(ground.host, ground.one("app", "box")))
    server.settimeout(120)
    server.bind((address, port))
    server.listen()
    return server


def test_exec_passes_input_output_options_and_the_exit_code(_world):
    for ground in grounds():
        plane = ground.plane
        equal(plane.tool("exec", "app/box", "sh", "-c", "wc -c; echo oops >&2; exit 7", text="12345"), (7, "5\n", "oops\n"), "the result")
        options = ["-e", "WORD=a b=c", "-e", "NO_COLOR", "-u", "1234", "-w", "/bin"]
        equal(plane.must("exec", *options, "app/box", "--", "sh", "-c", 'echo "$WORD" $NO_COLOR; id -u; pwd'), "a b=c 1\n1234\n/bin\n", "the output")
        equal(plane.must("exec", "app/box", text="echo from a shell"), "from a shell\n", "the default command's output")
        code, out, err = plane.tool("exec", "app/box", "no-such-program")
        check(code in (126, 127) and "not found" in out + err, f"{code}: {out}{err}")
        for argv, want, text in [(["app/nothing"], 3, "no service"), (["--replica", "2", "app/box"], 3, "no replica 2"),
                                 (["-w", "bin", "app/box"], 2, "absolute"), (["box"], 2, "PROJECT/SERVICE")]:
            code, _, err = plane.tool("exec", *argv, "true")
            check(code == want and text in err, f"{argv} exited with {code}: {err}")
        audit = plane.api("GET", "/api/v1/audit?action=service.exec&limit=500")["items"]
        [entry] = [it for it in audit if it["after"]["user"] == "1234"]
        equal((entry["object"], entry["after"]["env"], entry["after"]["host"]), ("service/app/box", ["NO_COLOR", "WORD"], "h1"), "the audit entry")
        check("a b=c" not in json.dumps(audit), "a variable's value is in the audit log")


def test_exec_forwards_an_interrupt_and_ends_the_process_with_its_client(_world):
    for ground in grounds():
        process = start_exec(ground.plane, "app/box", "sh", "-c", "trap 'exit 9' INT; echo ready; while sleep 1; do :; done")
        equal(process.stdout.readline(), b"ready\n", "the first line")
        process.send_signal(signal.SIGINT)
        equal(process.wait(60), 9, "the exit code")

        process = start_exec(ground.plane, "app/box", "yes", "closed-pipe")
        process.stdout.read(1)
        process.stdout.close()
        equal(process.wait(60), 141, "the exit code after a closed pipe")
        wait_for("the process to end", lambda ground=ground: not runs(ground, "closed-pipe"))


def test_exec_loses_no_output_when_the_reader_is_slower_than_the_process(_world):
    """The engine gives a process's last output two seconds after its exit."""
    for ground in grounds():
        size = 24 * MIB
        process = start_exec(ground.plane, "app/box", "dd", "if=/dev/zero", "bs=65536", f"count={size // 65536}")
        received = 0
        while runs(ground, "dd if=/dev/zero") or not received:
            received += len(process.stdout.read(MIB // 4))
        stays("the client waits for its reader", lambda process=process: process.poll() is None, 4)
        equal((received + len(process.stdout.read()), process.wait(60)), (size, 0), "bytes and exit code")


def test_h29_h30_a_terminal_has_its_size_from_the_start_and_follows_resizes(_world):
    for ground in grounds():
        for rows in range(30, 130 if FULL else 35):
            with Terminal(ground.plane, rows, 133, "app/box", "stty", "size") as terminal:
                terminal.expect(f"{rows} 133".encode())
        with Terminal(ground.plane, 24, 80, "app/box") as terminal:
            terminal.expect(b"# ")
            terminal.resize(50, 200)
            wait_for("the new size", lambda terminal=terminal: terminal.type(b"stty size\n") or terminal.shows(b"50 200"), pause=0.3)
            terminal.type(b"printf '\\1\\2'; sleep 4001\n")
            terminal.expect(b"\1\2")
            wait_for("the job", lambda ground=ground: runs(ground, "sleep 4001"))
            terminal.type(b"\3")
            wait_for("Ctrl-C to end the job", lambda ground=ground: not runs(ground, "sleep 4001"))
            wait_for("the shell to exit", lambda terminal=terminal: terminal.type(b"exit 3\n") or terminal.process.poll(), pause=0.5)
            equal(terminal.process.returncode, 3, "the exit code")
            equal(termios.tcgetattr(terminal.slave), terminal.modes, "the terminal's modes afterwards")


def test_h24_tunnel_connections_are_independent_and_keep_half_close_and_reset(_world):
    for ground in grounds():
        tunnel = Tunnel(ground.plane, "app/box", 7001)
        check(was_reset(tunnel.connect()), "a refused connection was not reset")
        tunnel.child.line("nothing listens on port 7001")
        with listen(ground, 7001, "127.0.0.1") as server:
            lasting, lasting_peer = tunnel.connect(), server.accept()[0]
            for _ in range(3):
                with tunnel.connect() as client, server.accept()[0] as peer:
                    client.sendall(b"question")
                    client.shutdown(socket.SHUT_WR)
                    equal(peer.makefile("rb").read(), b"question", "what the replica read")
                    peer.sendall(b"answer")
                    peer.shutdown(socket.SHUT_WR)
                    equal(client.makefile("rb").read(), b"answer", "what the client read")
            for aborting in (0, 1):
                ends = [tunnel.connect(), server.accept()[0]]
                ends[0].sendall(b"x")
                ends[1].recv(1)
                abort(ends.pop(aborting))
                check(was_reset(ends[0]), f"the reset of end {aborting} did not arrive as one")
            with lasting, lasting_peer:
                lasting_peer.sendall(b"!")
                equal(lasting.recv(1), b"!", "a byte on the first connection")
        code, _, err = ground.plane.tool("port-forward", "app/box", f"{tunnel.port}:7001")
        check(code == 1 and "another local port" in err, f"{code}: {err}")


def test_streams_need_an_operator_and_the_same_origin_and_end_with_the_token(_world):
    ground = grounds()[0]
    plane = ground.plane
    viewer, operator = (plane.api("POST", "/api/v1/api-tokens", {"label": role, "role": role}) for role in ("viewer", "operator"))
    equal(start_exec(plane, "app/box", "true", env={"MUSTER_TOKEN": viewer["token"]}).wait(60), 4, "a viewer's exit code")

    def request(method, path, body, headers):
        link = plane.link()
        link.request(method, f"/api/v1{path}", body, headers)
        answer = link.getresponse()
        link.close()
        return answer

    login = json.dumps({"username": "admin", "password": plane.first["admin_password"]})
    cookie = request("POST", "/session", login, {"content-type": "application/json"}).getheader("set-cookie").split(";")[0]
    handshake = {"cookie": cookie, "connection": "upgrade", "upgrade": "websocket", "sec-websocket-version": "13",
                 "sec-websocket-key": "MDEyMzQ1Njc4OWFiY2RlZg=="}
    for origin, status in [(f"https://{plane.console.netloc}", 101), ("https://other.example", 403)]:
        equal(request("GET", "/services/app/box/stream", None, {**handshake, "origin": origin}).status, status, f"the status from {origin}")

    process = start_exec(plane, "app/box", "sleep", "4002", env={"MUSTER_TOKEN": operator["token"]})
    wait_for("the process", lambda: runs(ground, "sleep 4002"))
    plane.api("DELETE", f"/api/v1/api-tokens/{operator['id']}")
    check(process.wait(60) == 4 and b"revoked" in process.stderr.read(), "the session outlived its token")
    wait_for("the process to end", lambda: not runs(ground, "sleep 4002"))


def test_entering_a_service_with_host_access_needs_the_flag_and_the_hosts_permission(_world):
    ground = grounds()[0]
    plane = ground.plane
    ground.host.run("muster", "agent", "host-access", "allow")
    file = plane.files("root", "services: {box: {image: 'lab/busybox:1', command: [sleep, '86400'], volumes: ['/etc:/host:ro']}}", None)
    wait_for("the deployment", lambda: plane.tool("deploy", "--file", file, "--yes", "--wait", "--allow-host-access")[0] == 0, 120, pause=1)
    for argv in (["exec", "root/box", "true"], ["port-forward", "root/box", ":80"]):
        code, _, err = plane.tool(*argv)
        check(code == 4 and "--allow-host-access" in err, f"{argv} exited with {code}: {err}")
    equal(plane.must("exec", "--allow-host-access", "root/box", "ls", "/host/machine-id"), "/host/machine-id\n", "the output")
    ground.host.run("muster", "agent", "host-access", "deny")
    code, _, err = plane.tool("exec", "--allow-host-access", "root/box", "true")
    check(code == 4 and "host-access allow" in err, f"{code}: {err}")


def anonymous_memory(status):
    return int(pathlib.Path(status).read_text().split("RssAnon:")[1].split()[0]) << 10


def echo_through(write, close, read, size):
    """Writes random bytes while it reads them back."""
    sent, received, block = hashlib.sha256(), hashlib.sha256(), random.randbytes(MIB)

    def produce():
        for number in range(size // MIB):
            data = number.to_bytes(4) + block[4:]
            sent.update(data)
            write(data)
        close()

    with concurrent.futures.ThreadPoolExecutor() as pool:
        producing = pool.submit(produce)
        while data := read(MIB):
            received.update(data)
        producing.result()
    equal(received.hexdigest(), sent.hexdigest(), "the hash of what came back")


def serve_echo(server):
    with server.accept()[0] as peer:
        while data := peer.recv(MIB):
            peer.sendall(data)


def fill(connection):
    """Sends until nothing more is taken for a second, and returns how much was."""
    connection.settimeout(1)
    total = 0
    try:
        while total < 256 * MIB:
            total += connection.send(bytes(MIB))
    except TimeoutError:
        return total
    raise AssertionError("a stalled stream took 256 MiB")


@full_only
@starts_first
def test_req_4_req_13_h25_h26_h28_bulk_data_beside_stalled_streams_then_a_lost_link(world):
    size = 1024 * MIB if FULL else 48 * MIB
    # Pings are due every 5 s, and the host is degraded or dropped after three are missed.
    ground = Cluster(world, 1, flags=["--host-offline-after", "15s"])
    plane, [host] = ground.plane, ground.hosts
    plane.deployed("app", APP)
    tunnel, server = Tunnel(plane, "app/box", 7002), sockets.listen(ground.namespace("app", "box"), 7002)
    cat = start_exec(plane, "app/box", "cat", bufsize=0)
    cat.stdin.write(b"x")
    equal(cat.stdout.read(1), b"x", "the first echo")
    processes = {"server": plane.child.pid, "agent": f"{host.pid}/root/proc/{host.unit_pid('muster-agent')}", "port-forward": tunnel.child.pid}
    before = {name: anonymous_memory(f"/proc/{pid}/status") for name, pid in processes.items()}
    growth, done, connected = dict.fromkeys(before, 0), threading.Event(), plane.host("h1")["since"]
    world.later(done.set)

    def watch():
        while not done.wait(0.2):
            for name, pid in processes.items():
                growth[name] = max(growth[name], anonymous_memory(f"/proc/{pid}/status") - before[name])
            shown = plane.host("h1")
            equal((shown["state"], shown["since"], shown["problems"]), ("online", connected, []), "the host during the transfer")

    with concurrent.futures.ThreadPoolExecutor() as pool:
        watching = pool.submit(watch)
        try:
            flood = start_exec(plane, "app/box", "sh", "-c", "trap '' TERM; yes flood & wait")
            flood.stdout.read(1)
            stalled = [tunnel.connect(), server.accept()[0]]
            held = [fill(end) for end in stalled]
            began = time.monotonic()
            echo_through(cat.stdin.write, cat.stdin.close, cat.stdout.read, size)
            equal(cat.wait(60), 0, "cat's exit code")
            middle, echoing = time.monotonic(), pool.submit(serve_echo, server)
            with tunnel.connect() as client:
                echo_through(client.sendall, lambda: client.shutdown(socket.SHUT_WR), client.recv, size)
            echoing.result()
        finally:
            done.set()
        watching.result()
    if FULL:
        print(f"exec {middle - began:.0f} s, tunnel {time.monotonic() - middle:.0f} s, growth in KiB", {k: v >> 10 for k, v in growth.items()})
    check(max(growth.values()) < 32 * MIB, f"memory growth in bytes: {growth}")
    # The stalled connection lost nothing.
    for end, count in zip(reversed(stalled), held, strict=True):
        end.settimeout(120)
        equal(len(end.makefile("rb").read(count)), count, "bytes after the stall")

    plane.kill()
    check(all(was_reset(end) for end in stalled), "a tunnel connection outlived the link")
    flood.stdout.read()
    check(flood.wait(60) == 1 and b"connection was lost" in flood.stderr.read(), "the client did not report the loss")
    wait_for("the process group to be killed", lambda: "flood" not in ground.inside("app", "box", "ps"), pause=0.5)


@full_only
def test_an_outdated_agent_keeps_its_containers_and_is_asked_to_be_upgraded(world):
    ground = with_app(world, "20")
    host, plane, since = ground.host, ground.plane, ground.plane.host("h1")["since"]
    container = ground.one("app", "box")["Id"]
    old = shutil.copy(released_binary(), world.folder / "released")
    host.run("sh", "-c", f"install {old} /usr/local/bin/muster && systemctl restart muster-agent")
    wait_for("the old agent", lambda: plane.host("h1")["since"] != since and plane.host("h1")["address"])
    code, said = plane.deploy("other", APP)
    check(code != 0 and "muster hosts upgrade" in said, f"the deployment exited with {code}: {said}")
    for argv in (["exec", "app/box", "true"], ["port-forward", "app/box", ":80"]):
        code, _, err = plane.tool(*argv)
        check(code == 1 and "upgrade this host" in err, f"{argv} exited with {code}: {err}")
    equal(ground.one("app", "box")["Id"], container, "the container")
