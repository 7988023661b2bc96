//! The meter that the Collector's counts, samples and comparisons all feed, and its file in the storage directory.

use std::io::{self, Write as _};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use agent_config::notes::{LoggedError, Outcome};
use agent_config::records::Telemetry;
use agent_config::{counting, notes};
use atomic_write_file::AtomicWriteFile;
use fleet_model::assignment::delivery::Role;
use fleet_model::usage::meter::{Meter, Saved};
use model::WallTime;

const FILE: &str = "usage.json";

#[derive(Clone, Default)]
pub(crate) struct SharedMeter(Arc<Mutex<Meter>>);

pub(crate) fn now() -> WallTime {
    WallTime::from_wire_nanos(crate::description::unix_nanos()).unwrap_or_default()
}

impl SharedMeter {
    /// Continues where the last supervisor stopped. Without `keeps_names`, it forgets what that one has counted.
    pub(crate) fn load(directory: &Path, keeps_names: bool) -> Self {
        let stored = std::fs::read(directory.join(FILE)).ok().filter(|_| keeps_names);
        let saved = stored.and_then(|bytes| notes::decode_json(&bytes));
        let saved = saved.unwrap_or_else(|| Saved::new(getrandom::u32().unwrap_or(std::process::id())));
        let meter = Meter::new(saved, now());
        // After a crash, the counts in the file must not be sent once more.
        save(directory, &meter.checkpoint());
        Self(Arc::new(Mutex::new(meter)))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Meter> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Learns what became of an exporter's request from a line of the Collector's log.
    pub(crate) fn read_line(&self, line: &str) {
        let Some(error) = LoggedError::parse(line).filter(|error| error.role == Role::Exporter) else {
            return;
        };
        let Some((signal, outcome)) = error.signal.zip(error.outcome) else { return };
        let mut meter = self.lock();
        match outcome {
            Outcome::Discarded(records) => meter.flows.discarded(&error.id, signal, records, now()),
            Outcome::GaveUp { is_retryable } => meter.flows.gave_up(&error.id, signal, is_retryable),
        }
    }

    /// Learns the size of each source's records.
    pub(crate) fn measure(&self, sample: &Telemetry) {
        let sizes = counting::record_sizes(sample);
        self.lock().measured(sizes);
    }
}

/// A full disk costs only the counts that the server does not have.
pub(crate) fn save(directory: &Path, saved: &Saved) {
    let write = || -> io::Result<()> {
        let mut file = AtomicWriteFile::open(directory.join(FILE))?;
        file.write_all(&notes::encode(saved))?;
        file.commit()
    };
    if let Err(error) = write() {
        tracing::debug!(%error, "cannot save the counts of sources");
    }
}
