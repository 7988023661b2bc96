//! Sends the server's backup to the off-site target: soon after each audited change, and hourly. It also watches
//! for other servers that write there.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use hosting_store::backups::Filter;
use model::{RunningTime, WallTime};
use serde::{Deserialize, Serialize};
use server_base::blobs::files;
use server_base::blobs::s3::describe;
use server_base::http::problem::ApiError;
use server_base::tasks::workflow::{Runner, Wake, Workflow};
use server_base::{clock, lock};
use store::StoreError;

use super::bucket::{Bucket, ROOT, SUFFIX, blob_name, key_directory};
use super::snapshot::{Snapshot, last_change};
use super::succession::ServerBackup;
use super::{load, save};
use crate::Context;
use crate::volumes::installation::{self, Installation, SERIES};
use crate::volumes::records::RestoreRecord;
use crate::volumes::target::{TargetRecord, offsite};
use crate::volumes::writers::{Listing, WRITERS, Writers};

/// How often the bucket is listed while no backup is due.
const LIST_INTERVAL: Duration = Duration::from_mins(1);
const POLL_INTERVAL: Duration = Duration::from_secs(30);
const INTERVAL: Duration = Duration::from_hours(1);
/// After copying the database, the server rests for this many times as long.
const REST_FACTOR: u32 = 10;
const KEPT_LAST: usize = 5;
const KEPT_DAYS: usize = 14;

/// The backups of one installation, at one location.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Series {
    /// The installation's ID.
    name: String,
    location: String,
    pub(super) taken_at: Option<WallTime>,
    sent_at: RunningTime,
    rests_until: RunningTime,
    /// The last audit entry in the latest backup.
    last_change: i64,
    /// Whether the latest backup has an unfinished deployment or restore.
    was_busy: bool,
    /// The blobs that are no longer in use, each with the first backup that does without it.
    unused: BTreeMap<String, String>,
}

#[derive(Debug, Default, Clone)]
pub(super) struct Attempts {
    /// How many backups people have asked for, and how many of those requests an attempt has answered.
    pub(super) asked: u64,
    pub(super) answered: u64,
    pub(super) error: Option<String>,
}

pub(super) struct Sender<'a> {
    context: &'a Context,
    lists_at: RunningTime,
}

impl Workflow for Sender<'_> {
    const NAME: &'static str = "the server's backup";
    /// A step may upload every image and package.
    const STEP_DEADLINE: Option<Duration> = None;

    async fn step(&mut self, _: &mut Runner) -> Result<Wake, ApiError> {
        let context = self.context;
        if context.history.is_drill() {
            return Ok(Wake::Finished);
        }
        let before = lock(&context.recovery.attempts).clone();
        let target = offsite(context).await;
        let pause = if matches!(target, Ok(None)) { INTERVAL } else { POLL_INTERVAL };
        let error = match target {
            Ok(Some(target)) => self.send_if_due(&target, &before).await.err(),
            Ok(None) => None,
            Err(error) => Some(describe(error)),
        };
        if let Some(error) = &error
            && before.error.is_none()
        {
            tracing::warn!("cannot send the server's backup off site; retrying: {error}");
        }
        let mut attempts = lock(&context.recovery.attempts);
        attempts.answered = before.asked;
        attempts.error = error;
        Ok(Wake::Exactly(pause))
    }
}

/// The series that this server writes.
pub(super) async fn series(
    context: &Context,
    own: &Installation,
    target: &TargetRecord,
) -> Result<Series, StoreError> {
    let stored: Series = load(context, SERIES).await?;
    if stored.name == own.id && stored.location == target.location {
        return Ok(stored);
    }
    Ok(Series { name: own.id.clone(), location: target.location.clone(), ..Series::default() })
}

/// The database, as far as it decides whether a backup is due.
#[derive(Clone, Copy)]
struct DatabaseState {
    last_change: i64,
    is_still_busy: bool,
}

impl Series {
    /// A backup does not wait for deployments to end, because the next one may have begun by then.
    fn is_outdated(&self, database: DatabaseState, now: RunningTime) -> bool {
        if now < self.rests_until {
            return false;
        }
        if database.last_change != self.last_change {
            return true;
        }
        // A recovery from the latest backup would have to end that work first.
        if self.was_busy && !database.is_still_busy {
            return true;
        }
        now.since(self.sent_at) >= INTERVAL
    }
}

fn is_due(context: &Context, series: &Series, database: DatabaseState) -> bool {
    if series.taken_at.is_some() {
        return series.is_outdated(database, clock::now());
    }
    // Someone may only be trying a recovery, without `--drill`. A backup would add a second line to the bucket.
    let may_be_a_drill =
        context.history.frozen_since().is_some() && context.services.live.connected().is_empty();
    !may_be_a_drill
}

async fn is_busy(context: &Context) -> Result<bool, StoreError> {
    if context.store.project_snapshots().await?.iter().any(|snapshot| snapshot.deployment.is_some()) {
        return Ok(true);
    }
    Ok(!context.store.records::<RestoreRecord>(Filter::Active).await?.is_empty())
}

impl<'a> Sender<'a> {
    pub(super) fn new(context: &'a Context) -> Self {
        Self { context, lists_at: RunningTime::default() }
    }

    async fn send_if_due(&mut self, target: &TargetRecord, attempts: &Attempts) -> Result<(), String> {
        let context = self.context;
        let own = installation::current(context).await.map_err(|error| error.detail().to_owned())?;
        let series = series(context, &own, target).await.map_err(describe)?;
        let last_change = last_change(context).await?;
        let is_asked = attempts.asked > attempts.answered;
        // An idle server does not load its projects for this.
        let is_still_busy = series.was_busy && is_busy(context).await.map_err(describe)?;
        let must_send = is_asked || is_due(context, &series, DatabaseState { last_change, is_still_busy });
        if !must_send && clock::now() < self.lists_at {
            return Ok(());
        }
        self.lists_at = clock::now().after(LIST_INTERVAL);
        let survey = match survey(context, target, own).await {
            Ok(survey) => survey,
            Err(error) if must_send => return Err(error.detail().to_owned()),
            // The bucket has the latest backup, so nothing is overdue yet.
            Err(_) => return Ok(()),
        };
        let may_answer = series.taken_at.is_some() && clock::now() >= series.rests_until;
        if must_send || (may_answer && survey.writers.needs_answer(series.sent_at, clock::now())) {
            back_up(context, target, survey, last_change).await?;
        }
        Ok(())
    }
}

/// Who writes to the bucket.
struct Survey {
    own: Installation,
    writers: Writers,
}

async fn survey(context: &Context, target: &TargetRecord, mut own: Installation) -> Result<Survey, ApiError> {
    let location = &target.location;
    let root = target.object(context, ROOT).map_err(ApiError::conflict)?;
    let objects =
        root.list().await.map_err(|error| ApiError::conflict(format!("cannot list {location}: {error}")))?;
    let mut listing = Listing::new();
    for (key, _) in objects {
        if let Some(backup) = ServerBackup::of(&format!("{ROOT}/{key}")) {
            let latest = listing.entry(backup.installation.to_owned()).or_default();
            *latest = backup.at.max(*latest);
        }
    }
    let stored: Writers = load(context, WRITERS).await?;
    if stored.is_for(&own.id, location) && stored.is_cloned(&listing) {
        own = installation::branch(context).await?;
        tracing::warn!(
            "a copy of this server has written to {}; continuing as installation {}",
            target.name,
            own.id
        );
    }
    let mut writers = stored.clone();
    if stored.is_for(&own.id, location) {
        if stored.is_emptied(&listing) {
            context.backups.scan_due.notify_one();
        }
        writers.observe(listing, clock::now());
    } else {
        writers = Writers::begin(&own.id, location, listing, clock::wall());
    }
    if writers != stored {
        save(context, WRITERS, &writers).await?;
    }
    Ok(Survey { own, writers })
}

async fn back_up(
    context: &Context,
    target: &TargetRecord,
    survey: Survey,
    last_change: i64,
) -> Result<(), String> {
    let mut series = series(context, &survey.own, target).await.map_err(describe)?;
    series.was_busy = is_busy(context).await.map_err(describe)?;
    let identity = crate::volumes::identity(context).await.map_err(|error| error.detail().to_owned())?;
    let directory = format!("{}/{}", key_directory(&identity), series.name);
    let bucket = Bucket { location: target.settings(context)?.into(), identities: vec![identity] };
    let scratch = context.recovery.server.data_dir.join(".offsite");
    let _ = tokio::fs::remove_dir_all(&scratch).await;
    let sent = send(context, &bucket, &directory, &mut series, survey, &scratch).await;
    let _ = tokio::fs::remove_dir_all(&scratch).await;
    let expired = sent?;
    series.last_change = last_change;
    series.sent_at = clock::now();
    save(context, SERIES, &series).await.map_err(describe)?;
    for key in expired {
        if let Err(error) = bucket.object(&format!("{directory}/{key}"))?.delete().await {
            tracing::warn!("cannot delete an old backup of the server from {}: {error}", target.name);
            break;
        }
    }
    Ok(())
}

/// Uploads the blobs that the series lacks, and then the database. Returns the keys that have expired.
async fn send(
    context: &Context,
    bucket: &Bucket,
    directory: &str,
    series: &mut Series,
    mut survey: Survey,
    scratch: &Path,
) -> Result<Vec<String>, String> {
    let stored = bucket.list(directory).await?;
    let started_at = clock::now();
    let taken_at = clock::wall();
    // The name is stored first, or an upload that a crash interrupts would look like a clone's.
    let named_at = survey.writers.next_name(taken_at);
    save(context, WRITERS, &survey.writers).await.map_err(describe)?;
    let mut snapshot =
        Snapshot::take(context, survey.own, survey.writers.began_at, taken_at, scratch).await?;
    series.rests_until = started_at.after(INTERVAL.min(clock::now().since(started_at) * REST_FACTOR));
    for sha256 in &snapshot.blobs {
        let backend = context.blobs.backend();
        let key = files::key(sha256);
        let name = blob_name(sha256);
        let unreadable = |error| format!("cannot read {key} in the blob store: {error}");
        snapshot.index.blobs.insert(sha256.clone(), backend.size(&key).await.map_err(unreadable)?);
        if !stored.contains_key(&name) {
            let content = backend.read(&key).await.map_err(unreadable)?;
            bucket.put(&format!("{directory}/{name}"), Vec::new(), content, scratch).await?;
        }
    }
    let name = format!("{}{SUFFIX}", ServerBackup::name_for(named_at));
    snapshot.put(bucket, &format!("{directory}/{name}"), scratch).await?;
    series.taken_at = Some(taken_at);
    let used = snapshot.blobs.iter().map(|sha256| blob_name(sha256)).collect();
    Ok(expired(&mut series.unused, stored.into_keys().collect(), &name, &used))
}

/// The backups that retention drops now that `newest` exists, and then the blobs that only dropped ones have needed.
fn expired(
    unused: &mut BTreeMap<String, String>,
    stored: BTreeSet<String>,
    newest: &str,
    used: &BTreeSet<String>,
) -> Vec<String> {
    let (backups, blobs): (Vec<_>, Vec<_>) = stored.into_iter().partition(|key| key.ends_with(SUFFIX));
    let mut days = BTreeSet::new();
    let mut oldest = newest;
    let mut expired = Vec::new();
    for (index, name) in [newest].into_iter().chain(backups.iter().rev().map(String::as_str)).enumerate() {
        let is_last_of_day = days.insert(name.get(..8)) && days.len() <= KEPT_DAYS;
        if index < KEPT_LAST || is_last_of_day {
            oldest = name;
        } else {
            expired.push(name.to_owned());
        }
    }
    let mut earlier = std::mem::take(unused);
    for blob in blobs.into_iter().filter(|key| key.starts_with("blobs/") && !used.contains(key)) {
        let since = earlier.remove(&blob).unwrap_or_else(|| newest.to_owned());
        if since.as_str() <= oldest {
            expired.push(blob.clone());
        }
        unused.insert(blob, since);
    }
    expired
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_sent_at_the_next_poll_while_deployments_follow_each_other() {
        let next_poll = RunningTime(0).after(POLL_INTERVAL);
        let rests_until = RunningTime(0).after(Duration::from_secs(3) * REST_FACTOR);
        let series = Series { last_change: 1, was_busy: true, rests_until, ..Series::default() };
        let changed = DatabaseState { last_change: 2, is_still_busy: true };
        assert!(POLL_INTERVAL < Duration::from_mins(1) && series.is_outdated(changed, next_poll));
        assert!(!series.is_outdated(changed, RunningTime(1)));
    }

    #[test]
    fn an_unchanged_database_is_sent_when_its_deployments_end_and_hourly() {
        let next_poll = RunningTime(0).after(POLL_INTERVAL);
        let at_rest = DatabaseState { last_change: 0, is_still_busy: false };
        let during = Series { was_busy: true, ..Series::default() };
        assert!(!during.is_outdated(DatabaseState { is_still_busy: true, ..at_rest }, next_poll));
        assert!(during.is_outdated(at_rest, next_poll));
        assert!(!Series::default().is_outdated(at_rest, next_poll));
        assert!(Series::default().is_outdated(at_rest, RunningTime(0).after(INTERVAL)));
    }

    #[test]
    fn every_kept_backup_keeps_its_blobs() {
        let (mut unused, mut stored, mut needs) = (BTreeMap::new(), BTreeSet::new(), BTreeMap::new());
        for (day, hour) in (1..=30).flat_map(|day| (0..8).map(move |hour| (day, hour))) {
            let name = format!("202601{day:02}T{hour:02}{SUFFIX}");
            // An image is replaced every day, and the first one returns with a rollback.
            let blob = blob_name(&if day == 20 { 1 } else { day }.to_string());
            let gone = expired(&mut unused, stored.clone(), &name, &[blob.clone()].into());
            stored.extend([name.clone(), blob.clone()]);
            stored.retain(|it| !gone.contains(it));
            needs.insert(name, blob);
            assert!(
                needs.iter().all(|(name, blob)| !stored.contains(name) || stored.contains(blob)),
                "{stored:?}"
            );
        }
        let backups = stored.iter().filter(|it| it.ends_with(SUFFIX)).count();
        assert_eq!((backups, stored.len() - backups), (KEPT_LAST + KEPT_DAYS - 1, KEPT_DAYS));
    }
}
