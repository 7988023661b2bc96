//! The supervisor's files, all in `STORAGE/muster`. The upstream supervisor's files in `STORAGE` are only read.
//!
//! ```text
//! lock                           held by the supervisor and by the watchdogs of its children
//! remote-config                  the last healthy remote configuration; replacing it commits a trial
//! undo                           the previous executable and its configuration, after both were replaced
//! pair, failed-with              the server's last target and the failed builds; the executable that rejected an offer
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
use std::os::unix::ffi::OsStrExt as _;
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
const UNDO: &str = "undo";
const PAIR: &str = "pair";
const FAILED_WITH: &str = "failed-with";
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

/// Changes when the file is replaced.
fn fingerprint(executable: &Path) -> String {
    let version = executable.metadata().ok().map(|file| (file.len(), file.mtime()));
    format!("{} {version:?}", executable.display())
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
        self.remove(UNDO)?;
        self.replace(REMOTE_CONFIG, &remote.encode_length_delimited_to_vec())
    }

    /// Commits the configuration that comes with the successor of `previous`. The client commits the build afterwards,
    /// so [`Self::recover`] has to be able to take the configuration back.
    pub(crate) fn commit_build(
        &self,
        previous: &Path,
        remote: Option<&AgentRemoteConfig>,
    ) -> Result<(), String> {
        let Some(remote) = remote else { return self.remove(UNDO) };
        let mut undo = previous.as_os_str().as_bytes().to_vec();
        undo.push(0);
        undo.extend(read_optional(&self.directory.join(REMOTE_CONFIG))?.unwrap_or_default());
        self.replace(UNDO, &undo)?;
        self.replace(REMOTE_CONFIG, &remote.encode_length_delimited_to_vec())
    }

    /// Restores the configuration of the installed executable, if a crash came between the two commits of a pair.
    pub(crate) fn recover(&self, installed: &Path) -> Result<(), String> {
        let Some(undo) = read_optional(&self.directory.join(UNDO))? else { return Ok(()) };
        match undo.strip_prefix(installed.as_os_str().as_bytes()) {
            Some([0]) => self.remove(REMOTE_CONFIG)?,
            Some([0, config @ ..]) => self.replace(REMOTE_CONFIG, config)?,
            _ => {}
        }
        self.remove(UNDO)
    }

    pub(crate) fn pair_state(&self) -> Option<Vec<u8>> {
        fs::read(self.directory.join(PAIR)).ok()
    }

    pub(crate) fn write_pair_state(&self, state: &[u8]) -> Result<(), String> {
        self.replace(PAIR, state)
    }

    /// Records the executable with which the last offer has failed; `None` after a success.
    pub(crate) fn record_failed_executable(&self, executable: Option<&Path>) {
        let path = self.directory.join(FAILED_WITH);
        let _ = match executable {
            Some(executable) => fs::write(path, fingerprint(executable)),
            None => fs::remove_file(path),
        };
    }

    /// Whether the last offer has failed with another executable. If so, that is forgotten.
    pub(crate) fn take_other_failed_executable(&self, installed: &Path) -> bool {
        let recorded = fs::read_to_string(self.directory.join(FAILED_WITH));
        let is_other = recorded.is_ok_and(|recorded| recorded != fingerprint(installed));
        if is_other {
            self.record_failed_executable(None);
        }
        is_other
    }

    fn replace(&self, name: &str, content: &[u8]) -> Result<(), String> {
        let path = self.directory.join(name);
        let write = || {
            let mut file = AtomicWriteFile::open(&path)?;
            file.write_all(content)?;
            file.commit()
        };
        write().map_err(|error: io::Error| format!("cannot write {}: {error}", path.display()))
    }

    fn remove(&self, name: &str) -> Result<(), String> {
        let path = self.directory.join(name);
        match fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(format!("cannot remove {}: {error}", path.display()))
            }
            _ => Ok(()),
        }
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
    fn a_configuration_whose_build_was_not_committed_is_taken_back() {
        let dir = tempfile::tempdir().unwrap();
        let storage = Storage::open(dir.path().join("muster")).unwrap();
        let remote = |hash: &'static str| AgentRemoteConfig { config: None, config_hash: hash.into() };
        let (old, new) = (Path::new("/bin/otelcol-old"), Path::new("/bin/otelcol"));
        let recovered = |installed: &Path| {
            storage.recover(installed).unwrap();
            storage.remote_config().unwrap()
        };
        storage.commit_build(old, Some(&remote("2"))).unwrap();
        assert_eq!(recovered(old), None);
        storage.commit(&remote("1")).unwrap();
        storage.commit_build(old, Some(&remote("2"))).unwrap();
        assert_eq!(recovered(old), Some(remote("1")));
        storage.commit_build(old, Some(&remote("2"))).unwrap();
        assert_eq!(recovered(new), Some(remote("2")));
        // A later return to the old build alone keeps the configuration.
        storage.commit_build(old, Some(&remote("3"))).unwrap();
        storage.commit_build(new, None).unwrap();
        assert_eq!(recovered(old), Some(remote("3")));
    }

    #[test]
    fn a_failure_is_not_held_against_a_replaced_executable() {
        let dir = tempfile::tempdir().unwrap();
        let storage = Storage::open(dir.path().join("muster")).unwrap();
        let executable = dir.path().join("otelcol");
        fs::write(&executable, "old").unwrap();
        storage.record_failed_executable(Some(executable.as_path()));
        assert!(!storage.take_other_failed_executable(&executable));
        fs::write(&executable, "newer").unwrap();
        assert!(storage.take_other_failed_executable(&executable));
        assert!(!storage.take_other_failed_executable(&executable));
    }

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
