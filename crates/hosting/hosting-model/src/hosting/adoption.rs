//! A project adopted from Docker Compose, which keeps using its directories in place.

use std::collections::BTreeMap;
use std::path::Path;

use host_proto::desired::Takeover;
use host_proto::id::HostId;
use serde::{Deserialize, Serialize};

use crate::service::bind;

/// The origin of an adopted project.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adoption {
    /// The host that ran it.
    pub host_id: HostId,
    /// Its name under Docker Compose.
    pub compose_project: String,
    /// The project directory on that host; empty if it is unknown.
    pub directory: String,
    /// The host path of each relative bind mount, by [`bind::subpath`].
    pub paths: BTreeMap<String, String>,
    /// The original containers, until the first deployment has succeeded or they are restored.
    pub pending: Option<Takeover>,
}

impl Adoption {
    /// Returns the host path of a relative bind mount that is inside, or contains, an adopted one.
    pub fn host_path(&self, subpath: &str) -> Option<String> {
        let inside = self.paths.iter().rev().find_map(|(adopted, path)| {
            Some(resolve(path, Path::new(subpath).strip_prefix(adopted).ok()?.to_str()?))
        });
        let contains = || self.paths.keys().any(|adopted| bind::overlaps(adopted, subpath));
        inside.or_else(|| self.in_directory(subpath).filter(|_| contains()))
    }

    /// Whether a host path is one that [`host_path`](Self::host_path) can return.
    pub fn contains(&self, path: &str) -> bool {
        let in_directory = !self.directory.is_empty() && Path::new(path).starts_with(&self.directory);
        in_directory || self.paths.values().any(|adopted| Path::new(path).starts_with(adopted))
    }

    /// The path that Docker Compose would give a relative bind mount.
    pub fn in_directory(&self, subpath: &str) -> Option<String> {
        self.directory.starts_with('/').then(|| resolve(&self.directory, &bind::relative_path(subpath)))
    }
}

fn resolve(base: &str, relative: &str) -> String {
    let mut parts = Vec::new();
    for part in base.split('/').chain(relative.split('/')) {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            name => parts.push(name),
        }
    }
    format!("/{}", parts.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_paths_that_overlap_adopted_data_are_used_in_place() {
        let adoption = Adoption {
            host_id: HostId::generate(1, [1; 10]),
            compose_project: "wiki".to_owned(),
            directory: "/srv/wiki".to_owned(),
            paths: [("project/data".to_owned(), "/mnt/data".to_owned())].into(),
            pending: None,
        };
        for (relative, expected) in [
            ("./data", Some("/mnt/data")),
            ("./data/pg", Some("/mnt/data/pg")),
            (".", Some("/srv/wiki")),
            ("./database", None),
            ("../data", None),
        ] {
            assert_eq!(adoption.host_path(&bind::subpath(relative)).as_deref(), expected, "{relative}");
        }
        assert_eq!(adoption.in_directory("parent1/logs").as_deref(), Some("/srv/logs"));
    }
}
