//! The supervisor's files, all in `STORAGE/muster`. The upstream supervisor's files in `STORAGE` are only read.
//!
//! ```text
//! lock                           held by the supervisor and by the watchdogs of its children
//! remote-config                  the last healthy remote configuration; replacing it commits a trial
//! opamp-state, opamp-connection  the OpAMP client's identity, statuses and connection settings
//! packages/                      the OpAMP client's packages
//! config/, candidate/, probe/    rendered files, rewritten at every start
//! check/                         the same while the server has a configuration validated
//! effective.yaml                 a FIFO while a Collector is on standby, then a link into config/
//! last-connection                the outcome of the last attempt to connect, which `install` waits for
//! refused                        the hash of the last offer that the supervisor's own settings ruled out
//! out-of-memory                  left by a supervisor that was stopped because of an OOM kill
//! agent.log, agent.log.1         the agent's output
//! ```

use std::fs::{self, File, TryLockError};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use atomic_write_file::AtomicWriteFile;
use opamp_proto::InstanceUid;
use opamp_proto::wire::{AgentRemoteConfig, Message as _, RemoteConfigStatuses};

use crate::plan::Files;

pub(crate) const SUBDIRECTORY: &str = "muster";
pub(crate) const LAST_CONNECTION: &str = "last-connection";
const REFUSED: &str = "refused";
const REMOTE_CONFIG: &str = "remote-config";
/// Longer than the watchdog of a killed supervisor takes.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct Storage {
    pub(crate) directory: PathBuf,
    pub(crate) lock: File,
}

pub(crate) fn create_private(directory: &Path) -> io::Result<()> {
    fs::create_dir_all(directory.parent().unwrap_or(directory))?;
    fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)
}

fn read_optional(path: &Path) -> Result<Option<Vec<u8>>, String> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(format!("cannot read {}: {error}", path.display())),
    }
}

impl Storage {
    /// Blocks while an earlier supervisor's agent is being stopped.
    pub(crate) fn open(directory: PathBuf) -> Result<Self, String> {
        let shown = directory.display();
        let failed = |error| {
            let user = crate::user::current_name();
            format!(
                "cannot use {shown} as user {user}: {error}; check its owner and its parents' permissions"
            )
        };
        create_private(&directory).map_err(failed)?;
        let lock = File::options().create(true).append(true).open(directory.join("lock")).map_err(failed)?;
        let deadline = Instant::now() + LOCK_TIMEOUT;
        loop {
            match lock.try_lock() {
                Ok(()) => return Ok(Self { directory: directory.canonicalize().map_err(failed)?, lock }),
                Err(TryLockError::Error(error)) => return Err(failed(error)),
                Err(TryLockError::WouldBlock) if Instant::now() >= deadline => {
                    return Err(format!("another supervisor is using {shown}"));
                }
                Err(TryLockError::WouldBlock) => std::thread::sleep(Duration::from_millis(50)),
            }
        }
    }

    pub(crate) fn remote_config(&self) -> Result<Option<AgentRemoteConfig>, String> {
        let path = self.directory.join(REMOTE_CONFIG);
        let damaged = |_| format!("{} is damaged; delete it to get the configuration again", path.display());
        let decode = |bytes: Vec<u8>| AgentRemoteConfig::decode_length_delimited(&bytes[..]).map_err(damaged);
        read_optional(&path)?.map(decode).transpose()
    }

    /// After a crash at any point, the old or the new configuration is on disk.
    pub(crate) fn commit(&self, remote: &AgentRemoteConfig) -> Result<(), String> {
        let path = self.directory.join(REMOTE_CONFIG);
        let write = || {
            let mut file = AtomicWriteFile::open(&path)?;
            file.write_all(&remote.encode_length_delimited_to_vec())?;
            file.commit()
        };
        write().map_err(|error: io::Error| format!("cannot write {}: {error}", path.display()))
    }

    pub(crate) fn record_refusal(&self, hash: &[u8]) {
        let _ = fs::write(self.directory.join(REFUSED), hash);
    }

    /// Returns the hash of the last refused offer, and forgets it.
    pub(crate) fn take_refusal(&self) -> Option<Vec<u8>> {
        let path = self.directory.join(REFUSED);
        fs::read(&path).ok().inspect(|_| drop(fs::remove_file(&path)))
    }

    /// Writes one line, which is empty after a success.
    pub(crate) fn record_connection(&self, outcome: Result<(), &str>) {
        let _ = fs::write(
            self.directory.join(LAST_CONNECTION),
            format!("{}\n", outcome.err().unwrap_or_default()),
        );
    }

    /// Makes the subdirectory `name` contain exactly `files`, and returns its path.
    pub(crate) fn write(&self, name: &str, files: &Files) -> Result<PathBuf, String> {
        let directory = self.directory.join(name);
        let write = || {
            // This removes a symbolic link without following it (V31).
            match fs::remove_dir_all(&directory) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => fs::create_dir(&directory)?,
            }
            files.iter().try_for_each(|(name, body)| {
                let path = directory.join(name);
                fs::create_dir_all(path.parent().unwrap_or(&directory))?;
                fs::write(path, body)
            })
        };
        write().map_err(|error| format!("cannot write {}: {error}", directory.display()))?;
        Ok(directory)
    }
}

/// What the upstream supervisor left in the storage directory.
#[derive(Default)]
pub(crate) struct Takeover {
    pub(crate) instance_uid: Option<InstanceUid>,
    pub(crate) remote: Option<AgentRemoteConfig>,
    /// The user that it ran as.
    pub(crate) owner: Option<u32>,
}

impl Takeover {
    pub(crate) fn read(storage: &Path) -> Result<Self, String> {
        let path = storage.join("persistent_state.yaml");
        let Some(bytes) = read_optional(&path)? else { return Ok(Self::default()) };
        let invalid =
            |reason: String| format!("{}: {reason}; delete it to get a new identity", path.display());
        let state = crate::yaml::parse(&bytes).map_err(invalid)?;
        let text = |keys: &[&str]| state.as_ref()?.at(keys)?.text();
        let instance_uid = text(&["instance_id"]).map(str::parse::<InstanceUid>).transpose();
        let failed = text(&["last_remote_config_status", "status"]).and_then(|code| code.parse().ok())
            == Some(RemoteConfigStatuses::Failed as i32);
        let name = if failed { "last_working_remote_config.dat" } else { "last_recv_remote_config.dat" };
        Ok(Self {
            instance_uid: instance_uid.map_err(|error| invalid(error.to_string()))?,
            remote: read_optional(&storage.join(name))?
                .and_then(|bytes| AgentRemoteConfig::decode(&bytes[..]).ok()),
            owner: path.metadata().ok().map(|metadata| metadata.uid()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rewriting_a_directory_follows_no_symbolic_link() {
        let (dir, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        fs::write(outside.path().join("a.conf"), "precious").unwrap();
        let storage = Storage::open(dir.path().join("muster")).unwrap();
        let files = Files::from([("a.conf".to_owned(), "new".into())]);
        for link in ["config", "config/inner"] {
            std::os::unix::fs::symlink(outside.path(), storage.directory.join(link)).unwrap();
            let written = storage.write("config", &files).unwrap();
            assert_eq!(fs::read_to_string(written.join("a.conf")).unwrap(), "new");
            assert_eq!(fs::read_to_string(outside.path().join("a.conf")).unwrap(), "precious");
        }
    }
}
