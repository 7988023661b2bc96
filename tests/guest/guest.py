"""A Debian machine under QEMU's software emulation. Its only network is a lab's wire."""

import shlex
import subprocess

import guest_image
import wire
from labs import Lab
from world import World, check, wait_for

# The limit of one command or one wait. Starting a process can take seconds here.
PATIENCE = 600
# With norandmaps, a program has the same addresses at each start, so QEMU reuses the code that it translated.
KERNEL_LINE = "root=/dev/vda ro console=ttyS0 quiet net.ifnames=0 mitigations=off no_timer_check tsc=reliable norandmaps init_on_alloc=0"


class Guest:
    name = guest_image.NAME
    ip = guest_image.ADDRESS

    def __init__(self, world: World, lab: Lab) -> None:
        self.world, self.lab = world, lab
        self.image = guest_image.cached()
        self.disk = world.folder / "guest.qcow2"
        self.control = world.folder / "ssh"
        wire.run("qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", str(self.image / "root.img"), str(self.disk))
        lab.wire.ip("tuntap add guest mode tap\nlink set guest master bridge up\n")
        self.boot()

    def boot(self) -> None:
        self.qemu = self.world.start("qemu", self.lab.client(
            "qemu-system-x86_64", "-accel", "tcg", "-cpu", "Nehalem", "-smp", "1", "-m", "1536",
            "-nodefaults", "-display", "none", "-no-reboot", "-serial", "stdio",
            "-kernel", self.image / "vmlinuz", "-initrd", self.image / "initrd.img", "-append", KERNEL_LINE,
            "-drive", f"file={self.disk},if=virtio", "-device", "virtio-rng-pci",
            "-netdev", "tap,id=wire,ifname=guest,script=no,downscript=no", "-device", "virtio-net-pci,netdev=wire,romfile=",
        ))
        wait_for("the guest's SSH server", lambda: not self.qemu.alive() or self._connect(), PATIENCE, pause=3)
        check(self.qemu.alive(), f"QEMU exited:\n{self.qemu.tail()}")
        self.attempt("systemctl is-system-running --wait")
        self.run("systemctl is-active docker")

    def shut_down(self) -> None:
        # With -no-reboot, QEMU exits where the machine would reset.
        self.attempt("systemctl reboot")
        wait_for("the guest to shut down", lambda: not self.qemu.alive(), PATIENCE, pause=1)
        self.master.kill()

    def cut_power(self) -> None:
        self.qemu.kill()
        self.master.kill()

    def attempt(self, script: str, stdin: bytes = b"") -> tuple[int, str]:
        """Runs a shell script as root: exit code and output."""
        done = subprocess.run(self._ssh(script), input=stdin, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=PATIENCE, check=False)
        return done.returncode, done.stdout.decode(errors="replace").strip()

    def run(self, script: str, stdin: bytes = b"") -> str:
        """The output of a script that must succeed."""
        code, output = self.attempt(script, stdin)
        check(code == 0, f"`{script}` on the guest exited with {code}: {output[-3000:]}")
        return output

    def write(self, path: str, content: bytes, mode: str = "644") -> None:
        self.run(f"install -D -m {mode} /dev/stdin {shlex.quote(path)}", content)

    def _connect(self) -> bool:
        """Opens the connection that all commands share, because a login takes seconds."""
        self.control.unlink(missing_ok=True)
        self.master = self.world.start("ssh", self._ssh("-M", "-N"))
        wait_for("the login", lambda: self.control.exists() or not self.master.alive(), PATIENCE, pause=0.5)
        return self.master.alive()

    def _ssh(self, *argv: str) -> list[str]:
        options = ["BatchMode=yes", "IdentitiesOnly=yes", "StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "LogLevel=ERROR", "ConnectTimeout=60"]
        return self.lab.client("ssh", "-F", "none", "-i", self.image / "key", "-S", self.control, *(f"-o{it}" for it in options), f"root@{self.ip}", *argv)
