//! Finds the volume that an argument of `muster backups` names, which may also be a project or a service.

use std::collections::BTreeSet;

use cli_base::failure::{Failure, Kind};
use cli_base::output::sanitize;
use hosting_api::Client;
use hosting_api::volumes::HostVolume;
use hosting_model::service::StorageKind;

use crate::command::target::{has_project, local_project};

/// Returns `PROJECT/VOLUME`, or a backup's ID as it is.
pub(super) async fn volume(client: &Client, typed: &str) -> Result<String, Failure> {
    resolve(client, typed).await?.one_volume(typed)
}

/// What `muster backups create` backs up, or `muster backups test` tests.
pub(super) enum Unit {
    Project,
    /// `PROJECT/VOLUME`. A project with one volume stands for that, and takes all its options.
    Volume(String),
}

pub(super) async fn unit(client: &Client, typed: &str) -> Result<Unit, Failure> {
    match resolve(client, typed).await? {
        Named::Project(volumes) if volumes.len() > 1 => Ok(Unit::Project),
        named => named.one_volume(typed).map(Unit::Volume),
    }
}

/// Returns `PROJECT` or `PROJECT/VOLUME`, for a list.
pub(super) async fn filter(client: &Client, typed: Option<&str>) -> Result<Option<String>, Failure> {
    let Some(typed) = typed else { return Ok(None) };
    resolve(client, typed).await?.list_filter(typed).map(Some)
}

/// What an argument names. Volumes are written `PROJECT/VOLUME`.
enum Named {
    /// A project, with the volumes that it uses.
    Project(BTreeSet<String>),
    Volumes(BTreeSet<String>),
    /// A backup's ID, or a volume that the server judges: it may be gone and still have backups.
    Exact(String),
}

impl Named {
    fn one_volume(self, typed: &str) -> Result<String, Failure> {
        let volumes = match self {
            Self::Exact(name) => return Ok(name),
            Self::Volumes(volumes) if volumes.is_empty() => {
                let text = format!(
                    "{typed:?} is no project, volume or service with a volume; see `muster volumes list`"
                );
                return Err(Failure::new(Kind::NotFound, text));
            }
            Self::Project(volumes) | Self::Volumes(volumes) => Vec::from_iter(volumes),
        };
        match &volumes[..] {
            [] => Err(Failure::usage(format!("{typed} uses no volume; see `muster volumes list`"))),
            [only] => Ok(only.clone()),
            several => {
                Err(Failure::usage(sanitize(&format!("name one of these volumes: {}", several.join(", ")))))
            }
        }
    }

    fn list_filter(self, typed: &str) -> Result<String, Failure> {
        let Self::Volumes(volumes) = &self else { return Ok(typed.to_owned()) };
        let projects: BTreeSet<_> = volumes.iter().filter_map(|volume| volume.split('/').next()).collect();
        let projects = Vec::from_iter(projects);
        match projects[..] {
            [] => Ok(typed.to_owned()),
            // A list takes one volume or a whole project.
            [project] if volumes.len() > 1 => Ok(project.to_owned()),
            _ => self.one_volume(typed),
        }
    }
}

/// A single name is a project if there is one. Otherwise it is a volume or a service: of this directory's project, or
/// elsewhere of any project.
async fn resolve(client: &Client, text: &str) -> Result<Named, Failure> {
    if text.starts_with("bak_") && !text.contains('/') {
        return Ok(Named::Exact(text.to_owned()));
    }
    if let Some((project, name)) = text.split_once('/') {
        return resolve_in(client, project, name).await;
    }
    if has_project(client, text).await? {
        let volumes = client.volumes(Some(text)).await?.items;
        return Ok(Named::Project(with_data(
            volumes.iter().filter(|volume| !volume.services.is_empty()).collect(),
        )));
    }
    // The name of a removed project must not lead to another project's data.
    if has_backups(client, text, None).await? {
        return Ok(Named::Volumes(BTreeSet::new()));
    }
    match local_project() {
        Some(project) => resolve_in(client, project, text).await,
        None => Ok(Named::Volumes(matching(&client.volumes(None).await?.items, text))),
    }
}

async fn resolve_in(client: &Client, project: &str, name: &str) -> Result<Named, Failure> {
    let exact = format!("{project}/{name}");
    // The project may be gone. The command itself reports any other error.
    let volumes = matching(&client.volumes(Some(project)).await.unwrap_or_default().items, name);
    if volumes.is_empty() {
        return Ok(Named::Exact(exact));
    }
    // A volume's name wins over a service's, even if only its backups are left.
    if volumes.contains(&exact) || has_backups(client, project, Some(name)).await? {
        return Ok(Named::Volumes(BTreeSet::from([exact])));
    }
    Ok(Named::Volumes(volumes))
}

async fn has_backups(client: &Client, project: &str, volume: Option<&str>) -> Result<bool, Failure> {
    match client.backups(Some(project), volume).await {
        Err(error) if matches!(error.status(), Some(403 | 404)) => Ok(false),
        result => Ok(!result?.items.is_empty()),
    }
}

/// The volume with this ID; or those with this name, and those that a service with this name mounts.
fn matching(volumes: &[HostVolume], name: &str) -> BTreeSet<String> {
    if let Some(volume) = volumes.iter().find(|volume| volume.id == name) {
        return BTreeSet::from([format!("{}/{name}", volume.project)]);
    }
    let is_meant =
        |volume: &&HostVolume| volume.name == name || volume.services.iter().any(|service| service == name);
    let all: Vec<_> = volumes.iter().filter(is_meant).collect();
    // A database's name stands for its data, and not for a volume that has its own dumps or logs.
    let is_beside_database = |volume: &HostVolume| {
        let has_database =
            all.iter().any(|other| other.database.is_some() && other.project == volume.project);
        let is_chosen = volume.schedule.as_ref().is_some_and(|schedule| !schedule.by_default);
        has_database && volume.database.is_none() && !is_chosen && volume.name != name
    };
    with_data(all.iter().copied().filter(|volume| !is_beside_database(volume)).collect())
}

/// The names of these volumes, without those that nobody means while the others are there.
fn with_data(all: Vec<&HostVolume>) -> BTreeSet<String> {
    let kind = |volume: &HostVolume| StorageKind::of(&volume.name);
    let is_meant = |volume: &&&HostVolume| match kind(volume) {
        // A relative bind mount is listed both by itself and as part of the volume of all of them.
        StorageKind::DirectoryVolume => all.iter().all(|other| kind(other) != StorageKind::Directory),
        // A database's image also declares volumes for its settings and logs.
        StorageKind::Anonymous if volume.database.is_none() && volume.schedule.is_none() => {
            all.iter().all(|other| other.database.is_none() || other.services != volume.services)
        }
        _ => true,
    };
    all.iter().filter(is_meant).map(|volume| format!("{}/{}", volume.project, volume.name)).collect()
}

#[cfg(test)]
mod tests {
    use hosting_api::volumes::BackupSchedule;

    use super::*;

    #[test]
    fn a_database_service_stands_for_its_data_although_it_mounts_a_volume_for_dumps() {
        let volume = |name: &str, database: Option<&str>| HostVolume {
            project: "shop".to_owned(),
            name: name.to_owned(),
            services: vec!["db".to_owned()],
            database: database.map(str::to_owned),
            schedule: Some(BackupSchedule { by_default: true, ..BackupSchedule::default() }),
            ..HostVolume::default()
        };
        let volumes = [volume("data", Some("MongoDB")), volume("dumps", None)];
        assert_eq!(Vec::from_iter(matching(&volumes, "db")), ["shop/data"]);
        assert_eq!(Vec::from_iter(matching(&volumes, "dumps")), ["shop/dumps"]);
    }
}
