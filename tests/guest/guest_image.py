"""Builds the guest's disk from Debian's packages, and caches it with its kernel and SSH key."""

import fcntl
import hashlib
import pathlib
import shutil
import uuid

from wire import CLIENT, NET, run
from world import CACHE, Failed

NAME = "guest"
ADDRESS = f"{NET}.100"
SUITE = "trixie"
PACKAGES = """
linux-image-cloud-amd64 systemd-sysv systemd-resolved udev dbus kmod zstd e2fsprogs iproute2 procps
openssh-server curl ca-certificates docker.io docker-cli apparmor nftables iptables ufw firewalld
""".split()
FILES = {
    "etc/fstab": "/dev/vda / ext4 defaults 0 1\n",
    "etc/hostname": f"{NAME}\n",
    "etc/hosts": f"127.0.0.1 localhost {NAME}\n::1 localhost\n",
    "etc/systemd/network/wire.network": f"[Match]\nName=eth0\n[Network]\nAddress={ADDRESS}/24\nGateway={CLIENT}\nDNS={CLIENT}\n",
    # systemd's 90 seconds can expire under emulation.
    "etc/systemd/system.conf.d/slow.conf": "[Manager]\nDefaultTimeoutStartSec=600\nDefaultDeviceTimeoutSec=600\n",
}
# No case uses these, and each costs CPU time.
MASKED = ["apt-daily.timer", "apt-daily-upgrade.timer", "dpkg-db-backup.timer", "e2scrub_reap.service", "getty.target", "user@.service"]


def cached() -> pathlib.Path:
    """A directory with `root.img`, `vmlinuz`, `initrd.img` and `key`. It is rebuilt when this file changes."""
    folder = CACHE / "guest"
    done = folder / ".complete"
    recipe = hashlib.sha256(pathlib.Path(__file__).read_bytes()).hexdigest()
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / "guest.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not done.exists() or done.read_text() != recipe:
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir()
            _build(folder)
            done.write_text(recipe)
    return folder


def _mirror() -> str:
    query = ["apt-get", "indextargets", "--format", "$(REPO_URI)", "Origin: Debian", "Label: Debian"]
    if not run(*query):
        run("apt-get", "-qq", "update")
    if mirrors := run(*query).split():
        return mirrors[0]
    raise Failed("apt's sources name no Debian mirror")


def _build(folder: pathlib.Path) -> None:
    root = folder / "root"
    # mmdebstrap does not read this machine's proxy settings.
    options = [f"--aptopt={line}" for line in run("apt-config", "dump", "--no-empty", "Acquire::http", "Acquire::https").splitlines()]
    # The namespace keeps an interrupted build from leaving /dev and /proc mounted in the cache.
    mmdebstrap = ["unshare", "--mount", "mmdebstrap", "--variant=minbase", f"--include={','.join(PACKAGES)}"]
    run(*mmdebstrap, *options, SUITE, str(root), _mirror())
    run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", NAME, "-f", str(folder / "key"))
    _configure(root, (folder / "key.pub").read_text())
    for name in ("vmlinuz", "initrd.img"):
        [file] = root.glob(f"boot/{name}-*")
        shutil.copy(file, folder / name)
    run("mke2fs", "-q", "-t", "ext4", "-d", str(root), str(folder / "root.img"), "12G")
    shutil.rmtree(root)


def _configure(root: pathlib.Path, public_key: str) -> None:
    for path, text in {**FILES, "etc/machine-id": f"{uuid.uuid4().hex}\n", "root/.ssh/authorized_keys": public_key}.items():
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_text(text)
    resolver = root / "etc/resolv.conf"
    resolver.unlink(missing_ok=True)
    resolver.symlink_to("../run/systemd/resolve/stub-resolv.conf")
    for change in (["enable", "systemd-networkd"], ["disable", "firewalld"], ["mask", *MASKED]):
        run("systemctl", f"--root={root}", *change)
