//! Cron jobs: which are due, and their catch-up and overlap policies.

use std::collections::BTreeSet;
use std::time::Duration;

use host_proto::task::{Outcome, Status};
use hosting_model::hosting::{Ability, Service, Task, TaskKind};
use hosting_model::service::{JobSpec, Overlap};

use super::{JobChange, JobInputs, JobStep, create};

/// A run that is later than this counts as missed, and the catch-up policy applies.
const MISSED_AFTER: Duration = Duration::from_secs(60);

/// Why a run that is due is only recorded.
#[derive(Clone, Copy)]
enum Skip {
    Locked,
    Frozen,
    Missed,
    StillRunning,
    QueueFull,
}

impl Skip {
    fn outcome(self) -> Outcome {
        let cause = match self {
            Self::Locked => "the project is locked, because it holds production's data",
            Self::Frozen => {
                "cron jobs are on hold after a restore or a database failover; see muster approve"
            }
            Self::Missed => "the server was down when it was due",
            Self::StillRunning => "the previous run had not finished",
            Self::QueueFull => "another run was already waiting",
        };
        Outcome::new(Status::Skipped, cause)
    }
}

impl JobInputs<'_> {
    pub(super) fn cron(&self, step: &mut JobStep) {
        let mut obsolete_cursors: BTreeSet<_> = self.cursors.keys().collect();
        for service in &self.snapshot.services {
            let Some(release) = self.current(service) else { continue };
            for (name, job) in &release.spec.jobs {
                let Some(schedule) = job.cron().map(|cron| cron.on(self.calendar.clone())) else { continue };
                let key = (service.id.clone(), name.clone());
                obsolete_cursors.remove(&key);
                if let Some(at) = schedule.next(self.now) {
                    step.requeue_by(at);
                }
                let definition = definition(job);
                // A new or changed schedule counts from now.
                if let Some((known, checked_until)) = self.cursors.get(&key)
                    && *known == definition
                {
                    let Some(lateness) = schedule.lateness(*checked_until, self.now) else { continue };
                    self.create_due_run(service, name, job, lateness, step);
                }
                step.changes.push(JobChange::Checked(service.id.clone(), name.clone(), definition));
            }
        }
        for (service, name) in obsolete_cursors {
            step.changes.push(JobChange::Unscheduled(service.clone(), name.clone()));
        }
    }

    fn create_due_run(
        &self,
        service: &Service,
        name: &str,
        job: &JobSpec,
        lateness: Duration,
        step: &mut JobStep,
    ) {
        let earlier = self.unfinished().filter(|run| run.service == service.name && run.name == name);
        let skip = self.skip_reason(job, lateness, earlier.clone().count());
        if skip.is_none() && job.overlap == Overlap::Replace {
            for run in earlier {
                cancel_replaced(run, step);
            }
        }
        step.changes.push(create(TaskKind::Cron, service, name, job, None, skip.map(Skip::outcome)));
    }

    fn skip_reason(&self, job: &JobSpec, lateness: Duration, unfinished_runs: usize) -> Option<Skip> {
        if !self.snapshot.project.may(Ability::CronJobs) {
            return Some(Skip::Locked);
        }
        if self.is_frozen {
            return Some(Skip::Frozen);
        }
        if !job.catch_up && lateness > MISSED_AFTER {
            return Some(Skip::Missed);
        }
        match job.overlap {
            Overlap::Skip => (unfinished_runs > 0).then_some(Skip::StillRunning),
            Overlap::Queue => (unfinished_runs > 1).then_some(Skip::QueueFull),
            Overlap::Replace | Overlap::Allow => None,
        }
    }
}

/// A job's schedule and time zone, as its cursor stores them.
fn definition(job: &JobSpec) -> String {
    format!("{} {}", job.schedule.as_deref().unwrap_or_default(), job.timezone.as_deref().unwrap_or_default())
}

fn cancel_replaced(run: &Task, step: &mut JobStep) {
    match run.started_at {
        Some(_) => step.changes.push(JobChange::Cancel(run.id.clone())),
        None => step.finish(run, Status::Cancelled, "replaced by a later run"),
    }
}
