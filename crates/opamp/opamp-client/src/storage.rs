//! Persistence of agent state across restarts: the `Storage` trait, with file and in-memory implementations.

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use opamp_proto::agent::{CommandLog, ConnectionState, Saved, SavedConfig};
use opamp_proto::wire::RemoteConfigStatuses;

/// Persists an agent's state. Called from a thread that may block.
pub trait Storage: Send + 'static {
    /// Returns the last saved state, or `None` if nothing was ever saved.
    fn load(&mut self) -> io::Result<Option<Saved>>;
    /// Saves the state durably: once this returns, it survives a crash.
    fn save(&mut self, saved: &Saved) -> io::Result<()>;

    /// Whether [`Self::save_connection`] survives a restart. If not, offered certificates are rejected.
    fn persists_connection(&self) -> bool {
        false
    }

    /// The connection settings that were stored last.
    fn load_connection(&mut self) -> io::Result<Option<ConnectionState>> {
        Ok(None)
    }

    /// Stores connection settings atomically and durably. They contain tokens and private keys.
    fn save_connection(&mut self, _state: &ConnectionState) -> io::Result<()> {
        Ok(())
    }

    /// The commands that were stored last.
    fn load_commands(&mut self) -> io::Result<Option<CommandLog>> {
        Ok(None)
    }

    /// Stores the latest commands durably, so that the next process can report the outcome of a restart.
    fn save_commands(&mut self, _log: &CommandLog) -> io::Result<()> {
        Ok(())
    }

    /// The PEM trust anchor of trust on first use, or `None` before the first use. The default is an error, because an
    /// agent that forgets its anchor would trust any server after each start.
    fn load_trust_anchor(&mut self) -> io::Result<Option<Vec<u8>>> {
        Err(no_anchor_storage())
    }

    /// Stores the PEM trust anchor atomically and durably.
    fn save_trust_anchor(&mut self, _pem: &[u8]) -> io::Result<()> {
        Err(no_anchor_storage())
    }
}

fn no_anchor_storage() -> io::Error {
    io::Error::new(
        io::ErrorKind::Unsupported,
        "trust on first use needs durable storage, such as FileStorage",
    )
}

/// Keeps state for the life of the process only.
#[derive(Debug, Default)]
pub struct MemoryStorage(Option<Saved>);

impl Storage for MemoryStorage {
    fn load(&mut self) -> io::Result<Option<Saved>> {
        Ok(self.0.clone())
    }

    fn save(&mut self, saved: &Saved) -> io::Result<()> {
        self.0 = Some(saved.clone());
        Ok(())
    }
}

/// Stores state in one small text file with mode 0600, replaced atomically: a crash leaves either the old file
/// or the new one. Next to it, `opamp-connection` holds offered connection settings, `opamp-commands` the latest
/// commands, and `opamp-trust-anchor.pem` the anchor of trust on first use.
#[derive(Debug)]
pub struct FileStorage {
    path: PathBuf,
}

/// First line of the file, which identifies the format version.
const FORMAT: &str = "opamp-client-state 1";

const CONNECTION_FILE: &str = "opamp-connection";
const CONNECTION_FORMAT: &str = "opamp-client-connection 1\n";
const COMMANDS_FILE: &str = "opamp-commands";
const COMMANDS_FORMAT: &str = "opamp-client-commands 1\n";
const ANCHOR_FILE: &str = "opamp-trust-anchor.pem";

impl FileStorage {
    /// Stores state in `directory/opamp-state`. The directory is created on the first save.
    pub fn new(directory: impl AsRef<Path>) -> Self {
        Self { path: directory.as_ref().join("opamp-state") }
    }

    /// The path of the state file.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Storage for FileStorage {
    fn load(&mut self) -> io::Result<Option<Saved>> {
        match fs::read_to_string(&self.path) {
            Ok(text) => parse(&text).map(Some).map_err(|reason| {
                io::Error::new(io::ErrorKind::InvalidData, format!("{}: {reason}", self.path.display()))
            }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn save(&mut self, saved: &Saved) -> io::Result<()> {
        write_atomically(&self.path, serialize(saved).as_bytes())
    }

    fn persists_connection(&self) -> bool {
        true
    }

    fn load_connection(&mut self) -> io::Result<Option<ConnectionState>> {
        read_record(&self.path.with_file_name(CONNECTION_FILE), CONNECTION_FORMAT)
    }

    fn save_connection(&mut self, state: &ConnectionState) -> io::Result<()> {
        write_record(&self.path.with_file_name(CONNECTION_FILE), CONNECTION_FORMAT, state)
    }

    fn load_commands(&mut self) -> io::Result<Option<CommandLog>> {
        read_record(&self.path.with_file_name(COMMANDS_FILE), COMMANDS_FORMAT)
    }

    fn save_commands(&mut self, log: &CommandLog) -> io::Result<()> {
        write_record(&self.path.with_file_name(COMMANDS_FILE), COMMANDS_FORMAT, log)
    }

    fn load_trust_anchor(&mut self) -> io::Result<Option<Vec<u8>>> {
        ignore_missing(fs::read(self.path.with_file_name(ANCHOR_FILE)).map(Some))
    }

    fn save_trust_anchor(&mut self, pem: &[u8]) -> io::Result<()> {
        write_atomically(&self.path.with_file_name(ANCHOR_FILE), pem)
    }
}

/// Calls the storage on a thread that may block.
pub(crate) async fn with_storage<T: Send + 'static>(
    storage: &Arc<Mutex<dyn Storage>>,
    work: impl FnOnce(&mut dyn Storage) -> io::Result<T> + Send + 'static,
) -> Result<T, String> {
    let storage = storage.clone();
    crate::hook::blocking(move || {
        work(&mut *storage.lock().unwrap_or_else(PoisonError::into_inner)).map_err(|error| error.to_string())
    })
    .await
}

/// Reads a format line followed by one length-delimited protobuf message.
pub(crate) fn read_record<M: prost::Message + Default>(path: &Path, format: &str) -> io::Result<Option<M>> {
    let Some(bytes) = ignore_missing(fs::read(path).map(Some))? else { return Ok(None) };
    let record = bytes.strip_prefix(format.as_bytes()).and_then(|body| M::decode_length_delimited(body).ok());
    record.map(Some).ok_or_else(|| {
        let reason = format!("{} is damaged or from a newer version; restore or delete it", path.display());
        io::Error::new(io::ErrorKind::InvalidData, reason)
    })
}

pub(crate) fn write_record(path: &Path, format: &str, record: &impl prost::Message) -> io::Result<()> {
    write_atomically(path, &[format.as_bytes(), &record.encode_length_delimited_to_vec()].concat())
}

/// The temporary file has a fixed name, so that the next write removes any private key that a crash left in it.
fn write_atomically(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let directory = path.parent().unwrap_or_else(|| Path::new("."));
    fs::create_dir_all(directory)?;
    let temporary = path.with_extension("new");
    // A leftover file from a crash could have any mode. Creating a new one ensures 0600 from the start.
    ignore_missing(fs::remove_file(&temporary))?;
    let mut file = fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    fs::File::open(directory)?.sync_all()
}

pub(crate) fn ignore_missing<T: Default>(result: io::Result<T>) -> io::Result<T> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(T::default()),
        other => other,
    }
}

fn serialize(saved: &Saved) -> String {
    let mut text = format!("{FORMAT}\ninstance_uid {}\n", saved.instance_uid);
    if let Some(config) = &saved.remote_config {
        let status = config.status.as_str_name();
        text += &format!("remote_config_hash {}\n", hex::encode(&config.hash));
        text += &format!("remote_config_status {status}\n");
        text += &format!("remote_config_error {}\n", hex::encode(config.error.as_bytes()));
        text += &format!("remote_config_interruptions {}\n", config.interruptions);
    }
    text
}

fn parse(text: &str) -> Result<Saved, String> {
    let mut lines = text.lines();
    if lines.next() != Some(FORMAT) {
        return Err(format!("the first line is not {FORMAT:?}"));
    }
    let pairs: Vec<(&str, &str)> = lines.map(|line| line.split_once(' ').unwrap_or((line, ""))).collect();
    let field = |name: &str| pairs.iter().find(|(key, _)| *key == name).map(|(_, value)| *value);
    let required = |name: &'static str| field(name).ok_or_else(|| format!("{name} is missing"));
    let instance_uid = required("instance_uid")?.parse().map_err(|error| format!("instance_uid: {error}"))?;
    if field("remote_config_hash").is_none() {
        return Ok(Saved { instance_uid, remote_config: None });
    }
    let bytes = |name| hex::decode(required(name)?).map_err(|_| format!("{name} is not hexadecimal"));
    let status = required("remote_config_status")?;
    let config = SavedConfig {
        hash: bytes("remote_config_hash")?.into(),
        status: RemoteConfigStatuses::from_str_name(status).ok_or("remote_config_status is unknown")?,
        error: String::from_utf8(bytes("remote_config_error")?)
            .map_err(|_| "remote_config_error is not valid text")?,
        interruptions: required("remote_config_interruptions")?
            .parse()
            .map_err(|_| "remote_config_interruptions is not a number")?,
    };
    Ok(Saved { instance_uid, remote_config: Some(config) })
}
