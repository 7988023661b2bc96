//! Backs the server up every day, with or without a bucket: to its own disk (`own_disk`), and from there to its hosts
//! (`host_copies`). A backup also follows a change within the hour, and a new host within two minutes.

mod host_copies;
mod own_disk;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub(crate) use host_copies::endpoint;
use host_proto::id::HostId;
use hosting_api::volumes::ServerBackupCopy;
use model::{RunningTime, WallTime};
use own_disk::OwnDisk;
use serde::{Deserialize, Serialize};
use server_base::blobs::s3::describe;
use server_base::http::problem::ApiError;
use server_base::tasks::workflow::{Runner, Wake, Workflow};
use server_base::{clock, lock};
use store::StoreError;

use super::snapshot::last_change;
use super::{load, save};
use crate::Context;
use crate::volumes::installation::{self, Installation};

/// The setting that holds the [`Copies`].
const SETTING: &str = "server_backup_copies";
/// Not a whole number of seconds, so that the database is not copied while the other periodic tasks run.
const POLL_INTERVAL: Duration = Duration::from_millis(60_370);
const RETRY_INTERVAL: Duration = Duration::from_mins(5);
const CHECK_INTERVAL: Duration = Duration::from_hours(1);
/// With the wait for the next check, this is a day.
const MAX_AGE: Duration = Duration::from_hours(23);
/// How long the backups of other installations outlive the start of this one, which may have been a mistake.
const OTHERS_KEPT_FOR: Duration = Duration::from_hours(30 * 24);

/// Where one installation has its backups, apart from the bucket.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Copies {
    installation: String,
    began_at: RunningTime,
    latest: Option<Latest>,
    /// Only what hosts have confirmed.
    on_hosts: BTreeMap<HostId, HostCopy>,
}

/// The latest backup on the server's disk.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Latest {
    name: String,
    taken_at: RunningTime,
    /// The last audit entry in it.
    last_change: i64,
    /// The hosts that a server recovered from it would admit.
    hosts: BTreeSet<HostId>,
    database_bytes: u64,
    /// The number of files that the disk had no room for.
    omitted: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct HostCopy {
    taken_at: RunningTime,
    omitted: usize,
}

impl Latest {
    fn is_outdated(&self, last_change: i64, keepers: &[HostId], now: RunningTime) -> bool {
        // A recovery from a host's copy must at least bring back that host.
        if keepers.iter().any(|host| !self.hosts.contains(host)) {
            return true;
        }
        let max_age = if last_change == self.last_change { MAX_AGE } else { CHECK_INTERVAL };
        now.since(self.taken_at) >= max_age
    }
}

impl Copies {
    async fn of(context: &Context, own: &Installation) -> Result<Self, StoreError> {
        let stored: Self = load(context, SETTING).await?;
        if stored.installation == own.id {
            return Ok(stored);
        }
        Ok(Self { installation: own.id.clone(), began_at: clock::now(), ..Self::default() })
    }

    fn began_at(&self) -> WallTime {
        clock::to_wall(self.began_at)
    }
}

/// The copy on the server's disk, and then those on hosts.
pub(super) async fn list(context: &Context, own: &Installation) -> Result<Vec<ServerBackupCopy>, StoreError> {
    let copies = Copies::of(context, own).await?;
    let view = |host, taken_at: RunningTime, omitted: usize| ServerBackupCopy {
        host,
        taken_at: clock::rfc3339(taken_at),
        complete: omitted == 0,
    };
    let mut listed = Vec::from_iter(copies.latest.map(|latest| view(None, latest.taken_at, latest.omitted)));
    for (id, copy) in copies.on_hosts {
        if let Some(host) = context.store.host(id.as_str()).await? {
            listed.push(view(Some(host.name), copy.taken_at, copy.omitted));
        }
    }
    Ok(listed)
}

pub(super) struct Daily<'a> {
    context: &'a Context,
    /// `None` before the first step.
    checks_at: Option<RunningTime>,
    /// The connections of hosts at the last check.
    connections: BTreeMap<HostId, RunningTime>,
}

impl Workflow for Daily<'_> {
    const NAME: &'static str = "the server's daily backup";
    /// A step may copy every image and package.
    const STEP_DEADLINE: Option<Duration> = None;

    async fn step(&mut self, _: &mut Runner) -> Result<Wake, ApiError> {
        let context = self.context;
        if context.history.is_drill() {
            return Ok(Wake::Finished);
        }
        let before = lock(&context.recovery.daily).clone();
        let is_asked = before.asked > before.answered;
        let connections = host_copies::able_hosts(context);
        if !self.is_check_due(&connections) && !is_asked {
            return Ok(Wake::Exactly(POLL_INTERVAL));
        }
        self.connections = connections;
        let result = self.check(is_asked).await;
        let pause = if result == Ok(Hosts::AllHaveIt) { CHECK_INTERVAL } else { RETRY_INTERVAL };
        self.checks_at = Some(clock::now().after(pause));
        if let Err(error) = &result
            && before.error.is_none()
        {
            tracing::warn!("cannot back up the server; retrying: {error}");
        }
        let mut attempts = lock(&context.recovery.daily);
        attempts.answered = before.asked;
        attempts.error = result.err();
        Ok(Wake::Exactly(POLL_INTERVAL))
    }
}

#[derive(PartialEq, Eq)]
enum Hosts {
    AllHaveIt,
    SomeLackIt,
}

impl<'a> Daily<'a> {
    pub(super) fn new(context: &'a Context) -> Self {
        Self { context, checks_at: None, connections: BTreeMap::new() }
    }

    /// An idle server does not read its database for this.
    fn is_check_due(&mut self, connections: &BTreeMap<HostId, RunningTime>) -> bool {
        let Some(checks_at) = self.checks_at else {
            // A server that starts has enough to do.
            self.checks_at = Some(clock::now());
            return false;
        };
        clock::now() >= checks_at || connections.iter().any(|(id, at)| self.connections.get(id) != Some(at))
    }

    async fn check(&self, is_asked: bool) -> Result<Hosts, String> {
        let context = self.context;
        let own = installation::current(context).await.map_err(|error| error.detail().to_owned())?;
        let mut copies = Copies::of(context, &own).await.map_err(describe)?;
        let keepers = host_copies::choose(self.connections.keys(), &copies.on_hosts);
        let disk = OwnDisk::open(context, own).await?;
        let last_change = last_change(context).await?;
        let replaces_others =
            clock::now().since(copies.began_at) >= OTHERS_KEPT_FOR && context.history.allows_deletion();
        // The files may be on the disk of an earlier leader.
        let stored = disk.files().await?;
        let current = copies.latest.clone().filter(|latest| {
            let exists = stored.first().is_some_and(|file| file.name == latest.name);
            exists && !is_asked && !latest.is_outdated(last_change, &keepers, clock::now())
        });
        let latest = if let Some(latest) = current {
            latest
        } else {
            let latest = disk.back_up(&copies, last_change, replaces_others).await?;
            copies.latest = Some(latest.clone());
            save(context, SETTING, &copies).await.map_err(describe)?;
            latest
        };
        let before = copies.on_hosts.clone();
        let offer = disk.offer(replaces_others).await?;
        let hosts = host_copies::send(context, &keepers, &offer, &latest, &mut copies.on_hosts).await;
        if copies.on_hosts != before {
            save(context, SETTING, &copies).await.map_err(describe)?;
        }
        Ok(hosts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_is_due_daily_an_hour_after_the_last_if_something_changed_and_for_a_new_host() {
        let [known, new] = ["hst_1", "hst_2"].map(|id| id.parse::<HostId>().unwrap());
        let latest = Latest { last_change: 1, hosts: [known.clone()].into(), ..Latest::default() };
        let after = |minutes| RunningTime(0).after(Duration::from_mins(minutes));
        let keepers = [known];
        assert!(!latest.is_outdated(1, &keepers, after(22 * 60)));
        assert!(latest.is_outdated(1, &keepers, after(23 * 60)));
        assert!(!latest.is_outdated(2, &keepers, after(59)));
        assert!(latest.is_outdated(2, &keepers, after(60)));
        assert!(latest.is_outdated(1, &[new], after(1)));
    }
}
