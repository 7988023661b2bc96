//! A temporary PostgreSQL server on loopback, and the key file and blob directory that Muster servers on it share.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, User, geteuid};

use super::server::{Server, temporary_folder};

/// All other settings keep their defaults, including fsync and synchronous commit.
const SETTINGS: [&str; 3] = ["shared_buffers=1GB", "max_wal_size=4GB", "unix_socket_directories="];

/// A temporary PostgreSQL server, stopped and removed on drop.
#[derive(Debug)]
pub(super) struct Postgres {
    server: Server,
    url: String,
    _data: TempDir,
}

#[derive(Debug)]
struct TempDir(PathBuf);

impl Drop for TempDir {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

impl Postgres {
    pub(super) fn start(muster: &Path) -> anyhow::Result<Self> {
        let data = TempDir(temporary_folder()?);
        let password = format!("{:016x}{:016x}", getrandom::u64()?, getrandom::u64()?);
        let password_file = data.0.join("password");
        fs::write(&password_file, &password)?;
        let user = unprivileged_user()?;
        if let Some(user) = &user {
            chown(&data.0, Some(user.uid.as_raw()), None)?;
            chown(&password_file, Some(user.uid.as_raw()), None)?;
        }
        let mut initdb = command("initdb", user.as_ref())?;
        initdb.args([
            "--username=muster",
            "--auth=scram-sha-256",
            "--encoding=UTF8",
            "--locale=C",
            "--no-sync",
        ]);
        run_checked(
            initdb.arg("--pwfile").arg(&password_file).arg(data.0.join("data")).current_dir(&data.0),
        )?;

        let address = free_address(Ipv4Addr::LOCALHOST)?;
        let mut postgres = command("postgres", user.as_ref())?;
        postgres.arg("-D").arg(data.0.join("data")).args([
            "-h",
            "127.0.0.1",
            "-p",
            &address.port().to_string(),
        ]);
        postgres.args(SETTINGS.iter().flat_map(|setting| ["-c", setting]));
        let server = Server::start_until_logged(postgres, "ready to accept connections")?;
        run_checked(
            Command::new(muster).args(["admin", "generate-key"]).arg(server.folder().join("master.key")),
        )?;
        fs::create_dir(server.folder().join("blobs"))?;
        Ok(Self { server, url: format!("postgres://muster:{password}@{address}/postgres"), _data: data })
    }

    /// Makes a `muster server` command use this database.
    pub(super) fn attach(&self, server: &mut Command, cluster_listen: SocketAddr) {
        server.env("MUSTER_DATABASE_URL", &self.url).args(["--cluster-listen", &cluster_listen.to_string()]);
        server.arg("--key-file").arg(self.server.folder().join("master.key"));
        server.arg("--blob-store").arg(self.server.folder().join("blobs"));
    }
}

impl Drop for Postgres {
    /// Requests an immediate shutdown with SIGQUIT. SIGKILL would leave shared memory behind.
    fn drop(&mut self) {
        if let Ok(pid) = i32::try_from(self.server.pid()) {
            let _ = kill(Pid::from_raw(pid), Signal::SIGQUIT);
            self.server.await_exit(Duration::from_secs(10));
        }
    }
}

/// Returns an address with an unused port. The port is not reserved.
pub(super) fn free_address(ip: Ipv4Addr) -> anyhow::Result<SocketAddr> {
    Ok(TcpListener::bind((ip, 0))?.local_addr()?)
}

/// Returns the user `nobody` when running as root, because PostgreSQL refuses to run as root.
fn unprivileged_user() -> anyhow::Result<Option<User>> {
    geteuid().is_root().then(|| User::from_name("nobody")?.context("there is no user nobody")).transpose()
}

/// Builds a command for a PostgreSQL binary, from Debian's newest version or from PATH. The process exits with the
/// benchmark.
fn command(name: &str, user: Option<&User>) -> anyhow::Result<Command> {
    let debian = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let mut folders: Vec<_> = debian.map(|version| version.path().join("bin")).collect();
    folders.sort_unstable_by(|a, b| b.cmp(a));
    folders.extend(std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()));
    let program = folders.into_iter().map(|folder| folder.join(name)).find(|program| program.exists());
    let program = program.with_context(|| format!("{name} not found; install PostgreSQL"))?;
    let mut command = Command::new("setpriv");
    if let Some(user) = user {
        command
            .args([format!("--reuid={}", user.uid), format!("--regid={}", user.gid)])
            .arg("--clear-groups");
    }
    command.arg("--pdeathsig=QUIT").arg(program);
    Ok(command)
}

fn run_checked(command: &mut Command) -> anyhow::Result<()> {
    let output =
        command.output().with_context(|| format!("cannot run {}", command.get_program().display()))?;
    ensure!(output.status.success(), "{command:?} failed: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
