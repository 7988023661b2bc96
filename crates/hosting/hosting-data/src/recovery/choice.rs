//! Finds the server backup that `muster recover` restores.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};

use super::bucket::{Bucket, Index, ROOT};
use super::succession::{Candidate, ServerBackup};
use crate::volumes::installation::Installation;

/// Narrows the server backups of which the latest is recovered.
#[derive(Debug, Clone, Copy, Default)]
pub struct Wanted<'a> {
    /// The start of the backup's name.
    pub backup: &'a str,
    pub installation: Option<&'a str>,
}

/// Why no server backup was chosen.
#[derive(Debug, thiserror::Error)]
pub enum NotChosen {
    /// One line for each installation that may be the right one.
    #[error("the bucket has the backups of {} servers, and any of them may be the one to recover", .0.len())]
    SeveralLines(Vec<String>),
    #[error("there is no backup {wanted:?}; choose from {}", .names.join(", "))]
    UnknownBackup { wanted: String, names: Vec<String> },
    #[error("there is no installation {wanted:?}; choose from {}", .ids.join(", "))]
    UnknownInstallation { wanted: String, ids: Vec<String> },
    #[error("the backups in {location} are of another installation; use that one's recovery file")]
    OtherKey { location: String },
    #[error(
        "{location} has no backup of a server; check the location. To restore only volumes, set it as a \
         target of a new server, and run muster backups import-key"
    )]
    NoServerBackup { location: String },
    #[error("the backup needs muster {version} or newer")]
    NewerVersion { version: String },
    #[error("{0}")]
    Unreadable(String),
}

pub(super) struct Chosen<'a> {
    pub(super) backup: ServerBackup<'a>,
    pub(super) index: Index,
    pub(super) installation: Installation,
    /// The other installations in the bucket.
    pub(super) passed_over: BTreeSet<String>,
}

/// Chooses among the `objects` below `directory`, and reads the chosen database once to check it.
pub(super) async fn choose<'a>(
    bucket: &Bucket,
    objects: &'a BTreeMap<String, u64>,
    directory: &str,
    wanted: Wanted<'_>,
) -> Result<Chosen<'a>, NotChosen> {
    let keys = objects.keys().filter(|key| key.starts_with(directory));
    let mut all: Vec<_> = keys.filter_map(|key| ServerBackup::of(key)).collect();
    all.sort_by_key(|backup| Reverse(backup.at));
    let ends = latest_of_each(&all, wanted);
    let Some((&backup, others)) = ends.split_first() else {
        return Err(not_found(bucket, objects, &all, wanted));
    };
    let index = bucket.get(backup.key, read_whole).await;
    let newest = candidate(&all, backup, index.as_ref().ok());
    let mut lines = vec![newest.to_string()];
    for &end in others {
        let other = candidate(&all, end, bucket.get(end.key, Index::read).await.ok().as_ref());
        if !newest.supersedes(&other) {
            lines.push(other.to_string());
        }
    }
    if lines.len() > 1 {
        return Err(NotChosen::SeveralLines(lines));
    }
    let index = index.map_err(|error| damaged(&all, backup, error))?;
    if version_numbers(&index.version) > version_numbers(env!("CARGO_PKG_VERSION")) {
        return Err(NotChosen::NewerVersion { version: index.version });
    }
    let mut passed_over: BTreeSet<_> = all.iter().map(|other| other.installation.to_owned()).collect();
    passed_over.remove(backup.installation);
    // To go back to an earlier database says nothing against the data that its successors have backed up.
    if !wanted.backup.is_empty() && wanted.installation.is_none() {
        passed_over.clear();
    }
    Ok(Chosen { backup, index, installation: newest.installation, passed_over })
}

/// The latest wanted backup of each installation. Both lists have the newest first.
fn latest_of_each<'a>(all: &[ServerBackup<'a>], wanted: Wanted<'_>) -> Vec<ServerBackup<'a>> {
    let mut seen = BTreeSet::new();
    let mut ends = all.to_vec();
    ends.retain(|backup| wanted.installation.is_none_or(|id| id == backup.installation));
    ends.retain(|backup| backup.name.starts_with(wanted.backup));
    ends.retain(|backup| seen.insert(backup.installation));
    ends
}

/// An index of an earlier release names neither its installation nor when that began.
fn candidate(all: &[ServerBackup<'_>], end: ServerBackup<'_>, index: Option<&Index>) -> Candidate {
    let kept = all.iter().filter(|backup| backup.installation == end.installation).map(|backup| backup.at);
    let named = index.and_then(|index| index.installation.clone());
    Candidate {
        installation: named.unwrap_or_else(|| Installation::first(end.installation)),
        url: index.and_then(|index| index.settings.get("MUSTER_PUBLIC_URL").cloned()),
        began_at: kept.chain(index.and_then(|index| index.began_at)).min().unwrap_or(end.at),
        last_backup_at: end.at,
    }
}

fn damaged(all: &[ServerBackup<'_>], backup: ServerBackup<'_>, error: String) -> NotChosen {
    let earlier = all.iter().find(|other| other.installation == backup.installation && other.at < backup.at);
    NotChosen::Unreadable(match earlier {
        Some(earlier) => format!("{error}; for the one before it, pass --backup {}", earlier.name),
        None => error,
    })
}

fn not_found(
    bucket: &Bucket,
    objects: &BTreeMap<String, u64>,
    all: &[ServerBackup<'_>],
    wanted: Wanted<'_>,
) -> NotChosen {
    let location = bucket.location.to_string();
    if all.is_empty() && objects.keys().any(|key| key.starts_with(ROOT)) {
        return NotChosen::OtherKey { location };
    }
    if all.is_empty() {
        return NotChosen::NoServerBackup { location };
    }
    let own = all.iter().filter(|backup| wanted.installation.is_none_or(|id| id == backup.installation));
    let names: Vec<_> = own.map(|backup| backup.name.to_owned()).collect();
    if !names.is_empty() {
        return NotChosen::UnknownBackup { wanted: wanted.backup.to_owned(), names };
    }
    let ids = latest_of_each(all, Wanted::default()).iter().map(|end| end.installation.to_owned()).collect();
    NotChosen::UnknownInstallation { wanted: wanted.installation.unwrap_or_default().to_owned(), ids }
}

/// Reads on to the end, which authenticates the database too.
fn read_whole(backup: &mut dyn Read) -> io::Result<Index> {
    let index = Index::read(backup)?;
    io::copy(backup, &mut io::sink())?;
    Ok(index)
}

fn version_numbers(version: &str) -> Vec<u32> {
    version.split(['.', '-']).map_while(|part| part.parse().ok()).collect()
}
