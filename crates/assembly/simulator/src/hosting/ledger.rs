//! Judges what happens on the hosts by what people have confirmed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::models::host::{Behavior, Event, ModelHost, Process, Rows};
use host_proto::desired::ReplicaSpec;
use host_proto::id::{ReplicaId, ServiceId};
use tokio::time::Instant;

use super::compose::VOLUME_KEY;
use crate::violation::{Invariant, Violations};

/// A plan's line with one of these says that a service will not find its rows.
const LOSS_PHRASES: [&str; 9] = [
    "its earlier data",
    "empty",
    "instead of",
    "does not use",
    "its data",
    "without later writes",
    "is kept",
    "the data in",
    "the current data",
];

/// The machine of a drill.
pub(super) const SPARE: &str = "spare";

/// A host, and the Docker name of a volume on it.
pub(super) type Place = (String, String);

/// The rows that a database had when it last acknowledged one.
#[derive(Clone)]
struct Acknowledged {
    /// `None` under Docker Compose.
    service: Option<ServiceId>,
    /// The volume's key in the Compose file.
    key: String,
    place: Place,
    rows: Rows,
}

/// One project's record.
#[derive(Default)]
pub(super) struct Ledger {
    acknowledged: Vec<Acknowledged>,
    /// The databases without a volume that have been judged. They never gain rows, even if a successor does.
    without_volume: BTreeSet<ReplicaId>,
    /// What volumes had when they went into the trash.
    trashed: Vec<Acknowledged>,
    /// Whether a confirmed loss may still take effect. It covers the change's rollback too.
    pub(super) is_loss_confirmed: bool,
    /// Whether a host has gone back in time, which brings deleted volumes back.
    pub(super) is_reverted: bool,
    /// The volumes whose purge was confirmed.
    pub(super) doomed: BTreeSet<Place>,
    /// Those of them whose purge a restore may have lost.
    pub(super) forgotten: BTreeSet<Place>,
    /// The key of the volume in use, if it has a backup schedule.
    pub(super) scheduled: Option<&'static str>,
    /// When a job with each command last started.
    pub(super) jobs: BTreeMap<String, Instant>,
    /// The repositories of the images that have served, and that nobody has asked to stop since.
    pub(super) established: BTreeSet<String>,
    /// When its latest deployment was last shown as watched.
    pub(super) watched_at: Option<Instant>,
    /// The replica counts that a person has given services of a Git source, which hold until a commit changes those.
    pub(super) overrides: BTreeMap<String, u64>,
}

pub(super) fn repository(image: &str) -> &str {
    image.rsplit('/').next().and_then(|it| it.split(':').next()).unwrap_or_default()
}

/// Without a health check, a replica is ready after running for 3 s. An update's must first stay up for 10 s.
fn is_detectably_bad(process: &Process, replaced: &ReplicaSpec) -> bool {
    let seconds = if process.spec.image.reference == replaced.image.reference { 3 } else { 10 };
    match process.has_health_check() {
        true => !process.behavior.can_start(),
        false => matches!(process.behavior, Behavior::Crashes(after) if after < Duration::from_secs(seconds)),
    }
}

impl Ledger {
    pub(super) fn confirm(&mut self, line: &str) {
        if line.contains(" to the trash, ") && !self.is_loss_confirmed {
            self.trashed.clone_from(&self.acknowledged);
        }
        if line.contains("backup schedule") {
            self.scheduled = None;
        } else if !line.contains("anonymous") {
            self.is_loss_confirmed |= LOSS_PHRASES.iter().any(|it| line.contains(it));
        }
    }

    pub(super) fn forget_intent(&mut self) {
        self.scheduled = None;
        self.overrides.clear();
        self.trashed.clear();
        self.forgotten.clone_from(&self.doomed);
    }

    /// Expects nothing of the past, after a person has turned a host back.
    pub(super) fn revert(&mut self) {
        self.is_loss_confirmed = true;
        self.is_reverted = true;
        self.overrides.clear();
        self.scheduled = None;
    }

    /// Whether the database's last row went to the volume with this key.
    pub(super) fn writes_to(&self, key: &str) -> bool {
        self.acknowledged.last().is_some_and(|it| it.key == key && !it.rows.is_empty())
    }

    /// Notes that no change is under way, so that a later loss needs a confirmation of its own.
    pub(super) fn settle(&mut self) {
        if std::mem::take(&mut self.is_loss_confirmed) {
            self.acknowledged.clear();
        }
    }

    /// Expects no rows, because the project has been removed with its volumes.
    pub(super) fn start_over(&mut self) {
        self.is_loss_confirmed = false;
        self.acknowledged.clear();
    }

    /// Expects the rows of a volume that has returned from the trash, in place of what its key had meanwhile.
    pub(super) fn restore(&mut self, place: &Place) {
        for old in self.trashed.extract_if(.., |it| it.place == *place && !self.is_reverted) {
            self.acknowledged.retain(|it| it.key != old.key);
            self.acknowledged.push(old);
        }
    }

    pub(super) fn forget(&mut self, place: &Place) {
        self.trashed.retain(|it| it.place != *place);
        self.acknowledged.retain(|it| it.place != *place);
    }

    /// Expects of a destroyed volume the rows that are `saved`, or else its first row, which every backup of it has.
    pub(super) fn lose(&mut self, place: &Place, saved: Option<&Rows>) {
        self.trashed.retain(|old| old.place != *place);
        for old in self.acknowledged.iter_mut().filter(|old| old.place == *place) {
            let first = old.rows.iter().min_by_key(|(_, at)| *at).cloned();
            old.rows = saved.cloned().unwrap_or_else(|| first.into_iter().collect());
        }
        self.established.clear();
        self.overrides.clear();
        self.scheduled = None;
    }

    pub(super) fn judge(&mut self, host: String, event: Event, hosts: &[ModelHost], violations: &Violations) {
        match event {
            Event::Wrote { spec, volume, rows } => {
                let is_other = |it: &Acknowledged| it.service.as_ref() != Some(&spec.service_id);
                if volume.is_none()
                    && !self.without_volume.insert(spec.replica_id.clone())
                    && self.acknowledged.iter().all(is_other)
                {
                    return;
                }
                let key = spec.env[VOLUME_KEY].expose().to_owned();
                let place = (host, volume.unwrap_or_default());
                self.record(Acknowledged { service: Some(spec.service_id), key, place, rows }, violations);
            }
            // These projects run no apps.
            Event::OldCodeOnNewData(_) | Event::UpgradeInterrupted(_) => {}
            Event::SecondWriter { volume, container } => {
                violations.report(
                    Invariant::NoLoss,
                    "two writers",
                    format!("{container} on {volume} of {host}"),
                );
            }
            Event::JobStarted(spec) => {
                self.jobs.insert(spec.command.unwrap_or_default().concat(), Instant::now());
            }
            Event::Stopped(spec) => self.judge_stop(&spec, hosts, violations),
            Event::Deleted(volume) => {
                let place = (host, volume);
                if !self.doomed.contains(&place) {
                    violations.report(
                        Invariant::TruePlan,
                        "a volume is deleted without a purge",
                        format!("{place:?}"),
                    );
                }
                self.forget(&place);
            }
        }
    }

    /// Records a row that the database acknowledged under Docker Compose.
    pub(super) fn record_foreign(&mut self, place: Place, rows: Rows, violations: &Violations) {
        self.record(Acknowledged { service: None, key: "data".to_owned(), place, rows }, violations);
    }

    /// A database must have the rows of its service, and those of the volume that its file names.
    fn record(&mut self, new: Acknowledged, violations: &Violations) {
        if new.rows.iter().any(|(host, _)| host == SPARE) {
            violations.report(
                Invariant::NoLoss,
                "a database runs on a drill's data",
                format!("{:?}", new.place),
            );
        }
        for old in self.acknowledged.extract_if(.., |it| it.service == new.service || it.key == new.key) {
            if self.scheduled == Some(&old.key) && new.key != old.key {
                violations.report(
                    Invariant::TruePlan,
                    "data leaves its backup schedule unannounced",
                    &new.key,
                );
            }
            let missing = old.rows.difference(&new.rows).count();
            if missing > 0 && !self.is_loss_confirmed {
                let evidence = format!("{:?} lacks {missing} rows of {:?}", new.place, old.place);
                violations.report(Invariant::NoLoss, "acknowledged rows are hidden", evidence);
            }
        }
        self.acknowledged.push(new);
    }

    /// The last replica that serves must not give way to a release that can never become ready.
    fn judge_stop(&self, stopped: &ReplicaSpec, hosts: &[ModelHost], violations: &Violations) {
        let (mut is_replaced_by_bad, mut has_survivor) = (false, false);
        // A renamed service runs the same program under another ID.
        let program = repository(&stopped.image.reference);
        let is_same = |spec: &ReplicaSpec| {
            spec.project == stopped.project && repository(&spec.image.reference) == program
        };
        for engine in hosts.iter().map(ModelHost::engine) {
            for process in engine.processes.values().filter(|process| is_same(&process.spec)) {
                let is_bad = is_detectably_bad(process, stopped);
                is_replaced_by_bad |= is_bad && !process.is_database();
                has_survivor |= process.spec.replica_id != stopped.replica_id && !is_bad;
            }
        }
        if is_replaced_by_bad
            && !has_survivor
            && self.established.contains(repository(&stopped.image.reference))
        {
            violations.report(Invariant::OneStage, "a bad release takes a service down", &stopped.name);
        }
    }
}
