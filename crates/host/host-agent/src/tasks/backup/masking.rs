//! Runs the check of masked data: pipes each database's dump through [`crate::masking`]. Nothing is written to disk.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::BufReader;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use host_proto::id::TaskId;
use host_proto::task::masking::{DumpSource, MaskCheck};
use host_proto::task::{Outcome, Status};
use tokio_util::io::SyncIoBridge;

use super::{PIPE_CAPACITY, command, run_once};
use crate::masking::dump::{self, Row};
use crate::masking::{Sample, Search, Verdict};
use crate::tasks::Task;

/// Nobody asks for the sample of a masking job that fails. A server masks at most two copies at once.
const MAX_SAMPLES: usize = 3;
/// An error names at most this many columns of a service. The log has all.
const MAX_NAMED_COLUMNS: usize = 10;

/// The samples that wait for their search, oldest first.
#[derive(Clone, Default)]
pub(in crate::tasks) struct Samples(Arc<Mutex<VecDeque<(TaskId, Sample)>>>);

impl Samples {
    fn put(&self, id: &TaskId, sample: Sample) {
        let mut samples = self.lock();
        if samples.len() >= MAX_SAMPLES {
            samples.pop_front();
        }
        samples.push_back((id.clone(), sample));
    }

    fn take(&self, id: &TaskId) -> Option<Sample> {
        let mut samples = self.lock();
        let index = samples.iter().position(|(taken_by, _)| taken_by == id)?;
        samples.remove(index).map(|(_, sample)| sample)
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<(TaskId, Sample)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(in crate::tasks) async fn run(task: &Task, id: &TaskId, check: &MaskCheck) -> Outcome {
    match &check.sample {
        None => run_once(task, take_sample(task, id, check)).await,
        Some(sample) => run_once(task, search(task, sample, check)).await,
    }
}

async fn take_sample(task: &Task, id: &TaskId, check: &MaskCheck) -> Result<Outcome, String> {
    let sample = read_rows(task, &check.databases, Sample::new(&check.public_columns), Sample::add).await?;
    task.log.line(&format!("Sampled {} private values", sample.size()));
    task.context.samples.put(id, sample);
    Ok(Outcome::default())
}

async fn search(task: &Task, sample: &TaskId, check: &MaskCheck) -> Result<Outcome, String> {
    let Some(sample) = task.context.samples.take(sample) else {
        return Ok(Outcome::new(Status::Lost, "the host agent no longer has the sample; try again"));
    };
    task.log.line(&format!("Searching for {} private values", sample.size()));
    match read_rows(task, &check.databases, Search::new(sample), Search::add).await?.verdict() {
        Verdict::Masked => Ok(Outcome::default()),
        Verdict::TooLarge => {
            Err("the data has too many private columns to check; list the public ones".to_owned())
        }
        Verdict::Unmasked(columns) => Err(report(task, &columns)),
    }
}

/// Logs every column, and returns the error.
fn report(task: &Task, columns: &BTreeMap<String, BTreeSet<String>>) -> String {
    let mut lists = Vec::new();
    for (service, columns) in columns {
        for column in columns {
            task.log.line(&format!("Not masked in {service}: {}", column.escape_debug()));
        }
        let mut named: Vec<_> = columns.iter().take(MAX_NAMED_COLUMNS).cloned().collect();
        if columns.len() > MAX_NAMED_COLUMNS {
            named.push(format!("{} more", columns.len() - MAX_NAMED_COLUMNS));
        }
        lists.push(format!("{} of {service}", named.join(", ")));
    }
    format!(
        "private values remain in {}; mask them, or list public ones with --preview-public-columns",
        lists.join(" and in ")
    )
}

/// Adds every row of the databases to `state`.
async fn read_rows<T: Send + 'static>(
    task: &Task,
    databases: &[DumpSource],
    mut state: T,
    add: fn(&mut T, &str, &Row<'_>),
) -> Result<T, String> {
    for database in databases {
        let (reader, writer) = tokio::io::duplex(PIPE_CAPACITY);
        let mut input = BufReader::with_capacity(PIPE_CAPACITY / 4, SyncIoBridge::new(reader));
        let (service, format) = (database.service.clone(), database.format);
        let reading = tokio::task::spawn_blocking(move || {
            let read = dump::read(format, &mut input, &mut |row| add(&mut state, &service, row));
            // Otherwise the command would fail too, and hide the cause.
            let _ = std::io::copy(&mut input, &mut std::io::sink());
            read.map(|()| state)
        });
        let unreadable = |cause: String| format!("cannot read {}: {cause}", database.service);
        let dumped = command::run(task, &database.replica_id, &database.command, tokio::io::empty(), writer);
        dumped.await.map_err(unreadable)?;
        // The message of a panic could quote a value.
        let read = reading.await.map_err(|_| unreadable("the check crashed".to_owned()))?;
        state = read.map_err(|error| unreadable(error.to_string()))?;
    }
    Ok(state)
}
