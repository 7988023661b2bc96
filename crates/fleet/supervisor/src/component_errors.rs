//! The last error that each component of one Collector process has logged.

use std::io::ErrorKind;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use agent_config::notes::LoggedError;
use fleet_model::assignment::delivery::{ComponentError, MAX_ERRORS};

/// After this long without an error, the next one starts another series.
const SERIES_GAP: Duration = Duration::from_secs(90);
const RETENTION: Duration = Duration::from_mins(15);

struct Series {
    error: LoggedError,
    count: u64,
    first: Instant,
    last: Instant,
}

#[derive(Clone, Default)]
pub(crate) struct ComponentErrors(Arc<Mutex<Vec<Series>>>);

impl ComponentErrors {
    pub(crate) fn read_line(&self, line: &str) {
        let Some(error) = LoggedError::parse(line) else { return };
        let (mut all, now) = (self.0.lock().unwrap_or_else(PoisonError::into_inner), Instant::now());
        let known = all.iter().position(|it| {
            (it.error.role, &it.error.id, it.error.signal) == (error.role, &error.id, error.signal)
        });
        let continues = |it: &Series| {
            now - it.last < SERIES_GAP
                && it.error.is_discard == error.is_discard
                && it.error.file.is_some() == error.file.is_some()
        };
        let (count, first) = known
            .map(|index| all.remove(index))
            .filter(continues)
            .map_or((0, now), |it| (it.count, it.first));
        if all.len() < MAX_ERRORS {
            all.push(Series { error, count: count + 1, first, last: now });
        }
    }

    pub(crate) fn clear(&self) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clear();
    }

    pub(crate) fn current(&self) -> Vec<ComponentError> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // A Collector logs an unreadable file only once. It runs as the same user, so this process can tell when that ends.
        all.retain_mut(|series| match &series.error.file {
            Some(path) => {
                series.last = Instant::now();
                let access = nix::unistd::access(path.as_str(), nix::unistd::AccessFlags::R_OK);
                access.is_err_and(|errno| std::io::Error::from(errno).kind() == ErrorKind::PermissionDenied)
            }
            None => series.last.elapsed() < RETENTION,
        });
        let report = |Series { error, first, last, .. }: &Series| ComponentError {
            role: error.role,
            id: error.id.clone(),
            signal: error.signal,
            message: error.message(),
            is_loss: error.is_discard || error.file.is_some(),
            first_age: first.elapsed(),
            last_age: last.elapsed(),
        };
        all.iter().map(report).collect()
    }

    /// One line for each component.
    pub(crate) fn summary(&self) -> Vec<String> {
        let line = |Series { error, count, .. }: &Series| match count {
            1 => format!("{} failed once: {}", error.id, error.message()),
            _ => format!("{} failed {count} times, last with: {}", error.id, error.message()),
        };
        self.0.lock().unwrap_or_else(PoisonError::into_inner).iter().map(line).collect()
    }
}
