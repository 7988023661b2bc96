//! Loads what `scheduler::storage::conditions` needs, for the volume list, the status and the alerts.

use std::collections::BTreeMap;

use hosting_api::volumes::{BackupMode, SERVER_TARGET};
use hosting_model::hosting::ProjectSnapshot;
use hosting_model::schedule::Schedule;
use hosting_store::backups::{Filter, Record};
use model::alert::{Owner, Rule};
use model::condition::{Condition, ObjectKind, Subject};
use scheduler::storage::directories::with_directories;
use scheduler::storage::restore_tests::{TestRun, TestedBackups};
use scheduler::storage::{BackupRun, ScheduledBackups, VolumeConditions, VolumeHost};
use server_base::clock;
use store::StoreError;

use super::continuous::fallback::Attempts;
use super::continuous::log;
use super::records::{BackupRecord, BackupState, ScheduleRecord};
use super::target::TargetRecord;
use super::tested::TestRecord;
use super::{declared, lines, rewinds};
use crate::Context;

/// `others` adds the subjects about the server's own backups, which have the same rules.
pub(crate) fn watch<F>(context: &Context, others: fn(Context) -> F)
where
    F: Future<Output = Result<Vec<Subject>, StoreError>> + Send + 'static,
{
    let task_context = context.clone();
    server_base::status::watch(context, &[ObjectKind::Volume], move || {
        let own = subjects(task_context.clone());
        let others = others(task_context.clone());
        async { Ok::<_, StoreError>([own.await?, others.await?].concat()) }
    });
}

async fn subjects(context: Context) -> Result<Vec<Subject>, StoreError> {
    let hosts = context.services.volume_hosts(None).await?;
    let mut backups = by_project::<BackupRecord>(&context).await?;
    let mut tests = by_project::<TestRecord>(&context).await?;
    let schedules = by_project::<ScheduleRecord>(&context).await?;
    let targets: Vec<TargetRecord> = context.store.records(Filter::Project(None)).await?;
    let offsite = super::target::offsite_name(&context).await?;

    let mut subjects = Vec::new();
    let mut on_server = Vec::new();
    let mut gone = 0;
    for snapshot in context.store.project_snapshots().await? {
        // The recovery sleeps, and this is the one task that watches all inventories.
        if scheduler::storage::data_sets::host_without_bind_volume(&snapshot, &hosts).is_some() {
            context.machine_replaced.notify_one();
        }
        let name = &snapshot.project.name;
        let protection = Protection {
            schedules: declared::effective(
                &snapshot,
                schedules.get(name).map_or(&[], Vec::as_slice),
                offsite.as_deref(),
            ),
            backups: of_data_in_use(&snapshot, backups.remove(name).unwrap_or_default()),
            is_drill: context.history.is_drill(),
            tests: tests.remove(name).unwrap_or_default(),
            targets: targets.clone(),
        };
        for schedule in &protection.schedules {
            if protection.is_only_on_server(schedule) {
                on_server.push(schedule.clone());
            }
        }
        for volume in protection.conditions(&snapshot, &hosts) {
            if is_gone_copy(&snapshot, &volume) {
                gone += 1;
            } else {
                subjects.push(volume.subject);
            }
        }
    }
    subjects.extend(gone_copies(gone));
    // The lack of a bucket is on the set-up list.
    subjects.extend(offsite.and_then(|target| only_on_server(&on_server, &target)));
    Ok(subjects)
}

/// Whether it is a replaced volume that its host no longer has.
fn is_gone_copy(snapshot: &ProjectSnapshot, volume: &VolumeConditions) -> bool {
    let placed = snapshot.volumes.iter().find(|placed| volume.id.as_ref() == Some(&placed.id));
    let is_gone = |condition: &Condition| condition.rule == Rule::VolumeMissing && condition.is_notice;
    placed.is_some_and(|placed| placed.spec.name.is_replaced())
        && volume.subject.conditions.iter().any(is_gone)
}

/// One notice for all of them, because a new machine lacks every one that the old machine had.
fn gone_copies(count: usize) -> Option<Subject> {
    let message = match count {
        0 => return None,
        1 => "1 replaced volume is gone from its host. No service uses it.".to_owned(),
        _ => format!("{count} replaced volumes are gone from their hosts. No service uses them."),
    };
    let condition = Condition::unmet(Rule::VolumeMissing, "not_found", message)
        .next_step("muster volumes rm --replaced")
        .notice();
    Some(Subject::new("replaced volumes", Owner::Server, "/volumes", vec![condition]))
}

/// A backup of another line protects nothing that runs here.
fn of_data_in_use(snapshot: &ProjectSnapshot, mut backups: Vec<BackupRecord>) -> Vec<BackupRecord> {
    backups.retain(|backup| {
        lines::is_lasting(backup) && (!backup.is_of_replaced_volume || backup.restored_at.is_some())
    });
    if backups.is_empty() {
        return backups;
    }
    let placed = with_directories(snapshot);
    backups.retain(|backup| lines::holds(backup, lines::data_set_of(&placed, &backup.volume).as_ref()));
    backups
}

fn only_on_server(schedules: &[ScheduleRecord], target: &str) -> Option<Subject> {
    let (schedule, others) = schedules.split_first()?;
    let first = schedule.id();
    let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    let message =
        format!("The backups of {first}{more} exist only on this server, and would be lost with it.");
    let next_step = if schedule.options.target.as_deref() == Some(SERVER_TARGET) {
        // One copy in the bucket would only grow old.
        format!("muster backups schedule {first} '{}' --target {target}", schedule.timing())
    } else {
        format!("muster backups create {first}")
    };
    let condition =
        Condition::unmet(Rule::BackupOverdue, "only_on_server", message).next_step(next_step).notice();
    Some(Subject::new("off-site backups", Owner::Server, "/backups", vec![condition]))
}

/// The records of all projects by name, the newest first.
async fn by_project<R: Record>(context: &Context) -> Result<BTreeMap<String, Vec<R>>, StoreError> {
    let mut grouped = BTreeMap::<String, Vec<R>>::new();
    for record in context.store.records::<R>(Filter::Project(None)).await? {
        grouped.entry(record.project().to_owned()).or_default().push(record);
    }
    Ok(grouped)
}

/// A project's schedules, its lasting backups and its restore tests, the newest first.
pub(crate) struct Protection {
    pub(crate) schedules: Vec<ScheduleRecord>,
    pub(crate) backups: Vec<BackupRecord>,
    pub(crate) tests: Vec<TestRecord>,
    targets: Vec<TargetRecord>,
    is_drill: bool,
}

impl Protection {
    pub(crate) async fn load(context: &Context, snapshot: &ProjectSnapshot) -> Result<Self, StoreError> {
        let filter = Filter::Project(Some(snapshot.project.name.clone()));
        let backups = of_data_in_use(snapshot, context.store.records(filter.clone()).await?);
        let tests = context.store.records(filter).await?;
        let targets = context.store.records(Filter::Project(None)).await?;
        Ok(Self {
            schedules: declared::schedules(context, snapshot).await?,
            backups,
            tests,
            targets,
            is_drill: context.history.is_drill(),
        })
    }

    /// A volume's backups that are verified at their target.
    pub(crate) fn verified<'a>(&'a self, volume: &'a str) -> impl Iterator<Item = &'a BackupRecord> {
        self.backups
            .iter()
            .filter(move |backup| backup.volume == volume && backup.state == BackupState::Succeeded)
    }

    /// The latest of them.
    pub(crate) fn latest<'a>(&'a self, volume: &'a str) -> Option<&'a BackupRecord> {
        lines::latest(self.verified(volume), None)
    }

    fn latest_target(&self, volume: &str) -> Option<&TargetRecord> {
        let latest = self.verified(volume).next()?;
        self.targets.iter().find(|target| target.name == latest.target)
    }

    /// A single backup in a bucket does not protect what a schedule goes on to store on the server.
    fn is_only_on_server(&self, schedule: &ScheduleRecord) -> bool {
        let mut in_bucket =
            self.verified(&schedule.volume).filter(|backup| backup.location.starts_with("s3://"));
        let has_backup = self.verified(&schedule.volume).next().is_some();
        has_backup && !in_bucket.any(|backup| schedule.options.target.as_ref() == Some(&backup.target))
    }

    pub(crate) fn tested(&self, volume: &str) -> TestedBackups {
        let record = self.schedules.iter().find(|record| record.volume == volume);
        let schedule = record.and_then(|record| {
            let test = record.restore_test.as_ref()?;
            let cron = Schedule::parse(&test.cron, Some(&record.time_zone)).ok()?;
            Some((cron.on(clock::calendar()), record.set_at))
        });
        let run = |test: &TestRecord| TestRun {
            state: test.state,
            created_at: test.created_at,
            has_backup: self.verified(volume).any(|backup| backup.id == test.backup),
        };
        TestedBackups {
            target_set_at: self.latest_target(volume).map(|target| target.set_at),
            schedule,
            is_default: record.is_some_and(|record| record.is_default),
            backups: self.verified(volume).map(BackupRecord::started_at).collect(),
            runs: self.tests.iter().filter(|test| test.volume == volume).map(run).collect(),
        }
    }

    fn scheduled_backups(&self, record: &ScheduleRecord) -> Option<ScheduledBackups> {
        let mut runs = Vec::new();
        for backup in self.backups.iter().filter(|backup| backup.volume == record.volume) {
            let state =
                if backup.is_still_empty(&self.backups) { BackupState::Succeeded } else { backup.state };
            runs.push(BackupRun {
                state,
                has_error: backup.failure.is_some(),
                created_at: backup.started_at(),
            });
        }
        let is_continuous = record.max_log_mib.is_some();
        Some(ScheduledBackups {
            volume: record.volume.clone(),
            cron: record.cron.clone(),
            schedule: record.schedule()?,
            set_at: record.set_at,
            is_default: record.is_default,
            has_open_database: record.is_default
                && self.latest(&record.volume).is_some_and(|backup| backup.has_open_database),
            is_live: record.options.mode == Some(BackupMode::Live),
            covered: record.covered.clone(),
            falls_back: Attempts::of(record, &self.backups).falls_back(),
            log: if is_continuous { log::status(self.verified(&record.volume)) } else { None },
            runs,
        })
    }

    /// The volumes of the project with their conditions.
    pub(super) fn conditions(
        &self,
        snapshot: &ProjectSnapshot,
        hosts: &[VolumeHost],
    ) -> Vec<VolumeConditions> {
        let schedules: Vec<_> =
            self.schedules.iter().filter_map(|record| self.scheduled_backups(record)).collect();
        let mut volumes = scheduler::storage::conditions(
            snapshot,
            hosts,
            &schedules,
            |volume| self.tested(volume),
            |volume| {
                let own = self.backups.iter().filter(|backup| backup.volume == volume.spec.name.base);
                let latest = super::lines::latest(own, Some(&volume.data_set()))?;
                let restores_to = clock::from_wall(latest.restores_to());
                Some(scheduler::storage::data_sets::LatestBackup { id: latest.id.clone(), restores_to })
            },
            clock::now(),
        );
        rewinds::add_conditions(snapshot, &self.backups, &mut volumes);
        // A drill runs no schedule.
        if self.is_drill {
            for volume in &mut volumes {
                let conditions = &mut volume.subject.conditions;
                conditions
                    .retain(|condition| !matches!(condition.rule, Rule::BackupOverdue | Rule::BackupLagging));
            }
        }
        volumes
    }
}

#[cfg(test)]
mod tests {
    use hosting_model::hosting::copy::CopyState;
    use model::RunningTime;

    use super::*;

    #[test]
    fn a_restore_test_counts_only_for_the_backup_that_it_read() {
        let test = |backup: &str| TestRecord {
            id: String::new(),
            project: String::new(),
            volume: "data".to_owned(),
            backup: backup.to_owned(),
            copy: None,
            state: CopyState::Failed,
            error: None,
            output: None,
            created_by: String::new(),
            created_at: RunningTime(0),
            finished_at: None,
        };
        let (id, volume) = ("kept".to_owned(), "data".to_owned());
        let protection = Protection {
            schedules: Vec::new(),
            backups: vec![BackupRecord { id, volume, state: BackupState::Succeeded, ..Default::default() }],
            tests: vec![test("kept"), test("deleted")],
            targets: Vec::new(),
            is_drill: false,
        };
        let found: Vec<_> = protection.tested("data").runs.iter().map(|it| it.has_backup).collect();
        assert_eq!(found, [true, false]);
    }
}
