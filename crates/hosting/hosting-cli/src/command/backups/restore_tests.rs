//! `muster backups test` and `muster backups tests`.

use std::collections::BTreeSet;
use std::time::Duration;

use cli_base::args::Format;
use cli_base::failure::{Failure, Kind};
use cli_base::output::{self, sanitize};
use hosting_api::Client;
use hosting_api::volumes::{HostVolume, NewRestoreTest, RestoreTest, RestoreTestList};
use hosting_model::service::StorageKind;

use super::transfers::{follow, limit};
use super::{format_time, split, split_filter};
use crate::args::backups::BackupsTest;

const COLUMNS: [&str; 5] = ["id", "volume", "backup", "started", "result"];

pub(super) async fn run(client: &Client, args: BackupsTest) -> Result<(), Failure> {
    let (limit, check) = (limit(&args.wait)?, args.check);
    let request = if args.backup.starts_with("bak_") && !args.backup.contains('/') {
        let backup = client.backup(&args.backup).await?;
        NewRestoreTest { project: backup.project, volume: backup.volume, backup: Some(backup.id), check }
    } else {
        let (project, volume) = split(&args.backup)?;
        NewRestoreTest { project: project.to_owned(), volume: volume.to_owned(), backup: None, check }
    };
    let test = start_and_follow(client, &request, limit).await?;
    let id = &test.id;
    let summary = match test.state.as_str() {
        "running" => format!("restore-test/{id} started"),
        "passed" => format!("restore-test/{id} of {} {}", test.backup, result(&test)),
        _ => {
            let lines: Vec<_> = test.error.iter().flat_map(|it| it.lines()).map(sanitize).collect();
            let message =
                format!("restore test {id} of {} {}: {}", test.backup, test.state, lines.join("\n"));
            return Err(Failure::new(Kind::Failed, message));
        }
    };
    output::value(args.output.format, &test, || sanitize(&summary), || vec![id.clone()])
}

/// Tests the latest backup of each volume of the project `args.backup`, one after the other.
pub(super) async fn run_project(client: &Client, args: &BackupsTest) -> Result<(), Failure> {
    let limit = limit(&args.wait)?;
    let project = sanitize(&args.backup);
    if args.check.is_some() {
        return Err(Failure::usage(format!("--check applies to one volume; name it as {project}/VOLUME")));
    }
    let volumes = testable(&client.volumes(Some(&args.backup)).await?.items);
    if volumes.is_empty() {
        let text = format!("{project} has no backup to test; take one: muster backups create {project}");
        return Err(Failure::new(Kind::NotFound, text));
    }
    let mut list = RestoreTestList::default();
    for volume in &volumes {
        let request = NewRestoreTest {
            project: args.backup.clone(),
            volume: volume.clone(),
            backup: None,
            check: None,
        };
        match start_and_follow(client, &request, limit).await {
            Ok(test) => list.items.insert(0, test),
            Err(failure) => output::warning(&sanitize(&format!("{volume}: {failure}"))),
        }
    }
    let table = || output::full_table(&COLUMNS, list.items.iter().map(row));
    output::value(args.output.format, &list, table, || list.items.iter().map(|it| it.id.clone()).collect())?;
    let good = list.items.iter().filter(|test| matches!(test.state.as_str(), "running" | "passed")).count();
    if good == volumes.len() {
        return Ok(());
    }
    let kind = if good > 0 { Kind::Partial } else { Kind::Failed };
    let text = format!("{} of {} volumes of {project} did not pass", volumes.len() - good, volumes.len());
    Err(Failure::new(kind, text))
}

/// The volumes in use that have a backup, or should have one. Warns of those that no test can mount.
fn testable(volumes: &[HostVolume]) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for volume in volumes.iter().filter(|volume| !volume.services.is_empty()) {
        if volume.schedule.is_none() && volume.last_success_at.is_none() {
            continue;
        }
        if StorageKind::of(&volume.name) == StorageKind::HostPath && volume.database.is_none() {
            output::warning(&sanitize(&format!("{} is a host path, and is not tested", volume.name)));
        } else {
            names.insert(volume.name.clone());
        }
    }
    names
}

async fn start_and_follow(
    client: &Client,
    request: &NewRestoreTest,
    limit: Option<Duration>,
) -> Result<RestoreTest, Failure> {
    let started = client.start_restore_test(request).await?;
    let id = started.id.clone();
    let progress = |it: &RestoreTest| {
        it.finished_at
            .is_none()
            .then(|| format!("restore-test/{id}: restoring {} into an isolated copy", it.backup))
    };
    follow(started, limit, async || client.restore_test(&id).await, progress).await
}

fn row(test: &RestoreTest) -> Vec<String> {
    vec![
        sanitize(&test.id),
        sanitize(&format!("{}/{}", test.project, test.volume)),
        sanitize(&test.backup),
        format_time(&test.created_at),
        sanitize(&result(test)),
    ]
}

/// The state, with the first line of the error or the check's output.
fn result(test: &RestoreTest) -> String {
    match test.error.as_ref().or(test.output.as_ref()).and_then(|it| it.lines().next()) {
        Some(detail) => format!("{}: {detail}", test.state),
        None => test.state.clone(),
    }
}

pub(super) async fn list(client: &Client, filter: Option<&str>, format: Format) -> Result<(), Failure> {
    let (project, volume) = split_filter(filter);
    let list = client.restore_tests(project, volume).await?;
    let table = || match list.items.is_empty() {
        true => "No restore tests. Run one: muster backups test PROJECT/VOLUME".to_owned(),
        false => output::table(&COLUMNS, list.items.iter().map(row)),
    };
    output::value(format, &list, table, || list.items.iter().map(|it| it.id.clone()).collect())
}
