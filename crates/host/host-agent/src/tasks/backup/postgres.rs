//! Loads a PostgreSQL dump. Its statements go through the engine to `psql`. The rows of its large tables go through
//! named pipes in the container, which the server reads itself.

use std::fs::{File, OpenOptions, Permissions};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::time::Duration;

use host_drivers::postgres_dump::{Pipes, adapt};
use host_proto::Secret;
use host_proto::id::ReplicaId;
use host_proto::task::backup::{ADAPTS_VARIABLE, RestoreItem};
use rustix::fs::{AtFlags, FileType, Mode, OFlags};
use rustix::io::Errno;
use tokio::io::{AsyncBufReadExt, AsyncReadExt};
use tokio_util::io::SyncIoBridge;
use tokio_util::sync::CancellationToken;

use super::{PIPE_CAPACITY, command, join_transfer, transfer, unless_closed};
use crate::tasks::Task;

const MAX_PATH_BYTES: u64 = 256;
/// A pipe cannot announce its reader, and a blocking open could not notice the end of the command.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
const NO_LINKS: OFlags = OFlags::PATH.union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);

pub(super) async fn load(
    task: &Task,
    item: &RestoreItem,
    replica: &ReplicaId,
    command: &Secret,
) -> Result<(), String> {
    let variables = [(ADAPTS_VARIABLE.to_owned(), Secret::new("1"))].into();
    let exec = command::start(task, replica, command, variables).await?;
    let pid = exec.process.pid();
    let (stdin, script) = tokio::io::duplex(PIPE_CAPACITY / 4);
    let (output, stdout) = tokio::io::duplex(4096);
    let ended = CancellationToken::new();
    let run = async {
        let _ends = ended.drop_guard_ref();
        command::finish(task, exec, stdin, stdout).await?.error.map_or(Ok(()), Err)
    };
    let feed = async {
        let mut output = tokio::io::BufReader::new(output);
        let mut line = String::new();
        // Without that line, the command has failed and says why.
        if !matches!((&mut output).take(MAX_PATH_BYTES).read_line(&mut line).await, Ok(1..)) {
            return Ok(());
        }
        let mut pipes = ContainerPipes::new(pid, line.trim_end(), ended.clone());
        if pipes.directory.is_none() {
            task.log.line("The database cannot read pipes from this host, so all rows pass through psql");
        }
        let mut psql = io::BufWriter::with_capacity(64 << 10, SyncIoBridge::new(script));
        let download = transfer::download(&task.context.options.identity, item, move |dump| {
            unless_closed(adapt(io::BufReader::with_capacity(PIPE_CAPACITY / 4, dump), &mut psql, &mut pipes))
        });
        let mut ignored = tokio::io::sink();
        let (downloaded, _) = tokio::join!(download, tokio::io::copy(&mut output, &mut ignored));
        downloaded
    };
    join_transfer(feed, run).await.map(drop)
}

/// Pipes in a directory that the container controls, so no path in it is ever followed through a link.
struct ContainerPipes {
    /// `None` if the command offers none, or the runtime hides the container's files.
    directory: Option<OwnedFd>,
    /// Its path in the container.
    path: String,
    /// Names the pipes. With one name, the server could take the next table's rows for the previous one's.
    count: u32,
    last: Option<OwnedFd>,
    ended: CancellationToken,
}

impl ContainerPipes {
    fn new(pid: Option<i32>, path: &str, ended: CancellationToken) -> Self {
        let directory = pid.and_then(|pid| open_directory(&format!("/proc/{pid}/root"), path));
        Self { directory, path: path.to_owned(), count: 0, last: None, ended }
    }
}

fn open_directory(root: &str, path: &str) -> Option<OwnedFd> {
    let is_plain = |part: &str| {
        !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    let mut directory = rustix::fs::open(root, OFlags::PATH | OFlags::CLOEXEC, Mode::empty()).ok()?;
    for part in path.strip_prefix('/')?.split('/') {
        if !is_plain(part) {
            return None;
        }
        directory = rustix::fs::openat(&directory, part, NO_LINKS | OFlags::DIRECTORY, Mode::empty()).ok()?;
    }
    Some(directory)
}

/// The path that reaches exactly this file.
fn path_of(file: &OwnedFd) -> String {
    format!("/proc/self/fd/{}", file.as_raw_fd())
}

impl Pipes for ContainerPipes {
    type Writer = File;

    fn create(&mut self) -> Option<String> {
        let directory = self.directory.as_ref()?;
        self.count += 1;
        let name = self.count.to_string();
        rustix::fs::mknodat(directory, &name, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0).ok()?;
        let pipe = rustix::fs::openat(directory, &name, NO_LINKS, Mode::empty()).ok()?;
        if FileType::from_raw_mode(rustix::fs::fstat(&pipe).ok()?.st_mode) != FileType::Fifo {
            return None;
        }
        // The server runs as a user of the image.
        std::fs::set_permissions(path_of(&pipe), Permissions::from_mode(0o644)).ok()?;
        self.last = Some(pipe);
        Some(format!("{}/{name}", self.path))
    }

    fn connect(&mut self) -> io::Result<File> {
        let (pipe, directory) =
            self.last.take().zip(self.directory.as_ref()).ok_or(io::ErrorKind::NotFound)?;
        let without_waiting = OFlags::NONBLOCK.bits().cast_signed();
        while !self.ended.is_cancelled() {
            match OpenOptions::new().write(true).custom_flags(without_waiting).open(path_of(&pipe)) {
                Ok(writer) => {
                    let _ = rustix::fs::unlinkat(directory, self.count.to_string(), AtFlags::empty());
                    rustix::fs::fcntl_setfl(&writer, OFlags::empty())?;
                    let _ = nix::fcntl::fcntl(&writer, nix::fcntl::FcntlArg::F_SETPIPE_SZ(1 << 20));
                    return Ok(writer);
                }
                Err(error) if Errno::from_io_error(&error) == Some(Errno::NXIO) => {
                    std::thread::sleep(POLL_INTERVAL);
                }
                Err(error) => return Err(error),
            }
        }
        Err(io::ErrorKind::BrokenPipe.into())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    fn pipes_in(root: &std::path::Path, path: &str) -> ContainerPipes {
        let directory = open_directory(root.to_str().unwrap(), path);
        ContainerPipes { directory, ..ContainerPipes::new(None, path, CancellationToken::new()) }
    }

    #[test]
    fn a_pipe_waits_for_its_reader_until_the_command_ends() {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir(root.path().join("pipes")).unwrap();
        let mut pipes = pipes_in(root.path(), "/pipes");
        assert_eq!(pipes.create().unwrap(), "/pipes/1");
        let path = root.path().join("pipes/1");
        let reader = std::thread::spawn(move || std::fs::read(path).unwrap());
        pipes.connect().unwrap().write_all(b"row\n").unwrap();
        assert_eq!(reader.join().unwrap(), b"row\n");

        assert_eq!(pipes.create().unwrap(), "/pipes/2");
        pipes.ended.cancel();
        assert_eq!(pipes.connect().unwrap_err().kind(), io::ErrorKind::BrokenPipe);
    }

    #[test]
    fn no_pipe_is_made_outside_the_container() {
        let root = tempfile::tempdir().unwrap();
        let outside = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink(outside.path(), root.path().join("link")).unwrap();
        for path in ["", "/", "/link", "/..", "/missing"] {
            assert_eq!(pipes_in(root.path(), path).create(), None, "{path}");
        }
    }
}
