//! Facts that the engine forgets, kept as empty files so that they outlive the agent, the engine and a reboot.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use host_proto::desired::Volume;

#[derive(Debug, Clone, Copy)]
pub(super) enum Marker<'a> {
    /// This container has run, and has not been seen to exit by itself since.
    Unfinished(&'a str),
    /// A container could write to this incarnation of a volume.
    Written(&'a Volume),
}

impl Marker<'_> {
    fn file_name(self) -> String {
        match self {
            Self::Unfinished(container) => format!("unfinished.{container}"),
            Self::Written(it) => format!("written.{}.{}", it.id, it.incarnation.unwrap_or_default()),
        }
    }
}

/// A set of markers. The default one is kept only in memory.
#[derive(Debug, Clone, Default)]
pub struct Markers {
    directory: Option<PathBuf>,
    names: Arc<Mutex<BTreeSet<String>>>,
}

impl Markers {
    pub fn open(directory: PathBuf) -> Self {
        let entries = fs::read_dir(&directory).into_iter().flatten().flatten();
        let names = entries.filter_map(|entry| entry.file_name().into_string().ok()).collect();
        Self { directory: Some(directory), names: Arc::new(Mutex::new(names)) }
    }

    pub(super) fn has(&self, marker: Marker<'_>) -> bool {
        self.names().contains(&marker.file_name())
    }

    /// A full disk must not stop reconciling, so a marker that cannot be stored lasts only until the agent exits.
    pub(super) fn set(&self, marker: Marker<'_>, is_set: bool) {
        let name = marker.file_name();
        let has_changed = if is_set { self.names().insert(name.clone()) } else { self.names().remove(&name) };
        let Some(directory) = self.directory.as_ref().filter(|_| has_changed) else { return };
        let path = directory.join(name);
        let stored = match is_set {
            true => fs::create_dir_all(directory).and_then(|()| fs::write(&path, "")),
            false => fs::remove_file(&path),
        };
        if let Err(error) = stored {
            tracing::warn!("cannot update {}: {error}", path.display());
        }
    }

    fn names(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.names.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markers_outlive_the_agent() {
        let dir = tempfile::tempdir().unwrap();
        let open = || Markers::open(dir.path().join("markers"));
        open().set(Marker::Unfinished("a"), true);
        open().set(Marker::Unfinished("b"), true);
        open().set(Marker::Unfinished("a"), false);
        assert_eq!(["a", "b"].map(|it| open().has(Marker::Unfinished(it))), [false, true]);
    }
}
