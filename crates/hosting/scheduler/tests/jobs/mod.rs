//! Pre-deploy and cron jobs, on a virtual clock.

use host_proto::id::TaskId;
use host_proto::task::{Outcome, Status};
use hosting_model::hosting::{
    Deployment, DeploymentId, DeploymentItem, DeploymentStage, DeploymentState, ItemOutcome, Task, TaskKind,
};
use hosting_model::service::{Condition, Dependency, JobSpec, Overlap};
use scheduler::jobs::{JobChange, JobInputs, JobStep};

use super::*;

const MINUTE: i64 = 60_000;

/// A project with a fake store that applies job decisions.
struct Jobs {
    fleet: Fleet,
    runs: Vec<Task>,
    cursors: BTreeMap<(ServiceId, String), (String, RunningTime)>,
    deployed: BTreeSet<ReleaseId>,
}

fn job() -> JobSpec {
    JobSpec {
        command: None,
        timeout_ms: 1,
        pre_deploy: false,
        schedule: None,
        timezone: None,
        overlap: Overlap::Skip,
        catch_up: true,
    }
}

impl Jobs {
    fn new() -> Self {
        let fleet = Fleet::new(None, 1, vec![host(1, None)]);
        Self { fleet, runs: Vec::new(), cursors: BTreeMap::new(), deployed: BTreeSet::new() }
    }

    fn every_minute(overlap: Overlap, catch_up: bool) -> Self {
        let mut jobs = Self::new();
        let spec = JobSpec { schedule: Some("* * * * *".to_owned()), overlap, catch_up, ..job() };
        jobs.fleet
            .snapshot
            .releases
            .values_mut()
            .for_each(|it| drop(it.spec.jobs.insert("tick".to_owned(), spec.clone())));
        jobs.settle(1);
        jobs
    }

    /// Adds a service to the deployment: an update if it has `from`.
    fn add_to_deployment(&mut self, name: &str, is_update: bool, depends_on: Option<&str>, migrates: bool) {
        let snapshot = &mut self.fleet.snapshot;
        let number = 10 * u8::try_from(snapshot.services.len()).unwrap();
        let id = ServiceId::generate(1, [number; 10]);
        let (old, mut new) = (release(&id, number, None, 1), release(&id, number + 1, None, 1));
        new.spec.depends_on.extend(
            depends_on.map(|it| Dependency { service: it.to_owned(), condition: Condition::Started }),
        );
        new.spec.jobs.extend(migrates.then(|| ("migrate".to_owned(), JobSpec { pre_deploy: true, ..job() })));
        let is_update = is_update.then(|| old.id.clone());
        let item = DeploymentItem {
            service_id: id.clone(),
            service_name: name.to_owned(),
            from: is_update.clone(),
            to: Some(new.id.clone()),
            outcome: ItemOutcome::Waiting,
            canary: Vec::new(),
            replaces: None,
        };
        snapshot.services.push(Service {
            id,
            name: name.to_owned(),
            current: is_update,
            ..snapshot.services[0].clone()
        });
        snapshot.releases.extend([old, new].map(|it| (it.id.clone(), it)));
        let deployment = snapshot.deployment.get_or_insert_with(|| Deployment {
            id: DeploymentId(1),
            project_id: snapshot.project.id.clone(),
            state: DeploymentState::Running,
            stage: DeploymentStage::Updating,
            failure: None,
            items: Vec::new(),
            created_by: String::new(),
            message: String::new(),
            created_at: RunningTime(0),
            finished_at: None,
            aborted: false,
            watch: Default::default(),
            data: Default::default(),
        });
        deployment.items.push(item);
    }

    /// Steps until nothing changes. A placed run counts as started.
    fn settle(&mut self, now: i64) -> JobStep {
        let now = RunningTime(now);
        loop {
            let Self { fleet, runs, cursors, deployed } = &*self;
            let step = scheduler::jobs::step(&JobInputs {
                calendar: &model::Calendar::default(),
                snapshot: &fleet.snapshot,
                runs,
                cursors,
                deployed,
                hosts: &fleet.hosts,
                is_frozen: false,
                awaits_rehearsal: false,
                now,
            });
            if step.changes.is_empty() {
                return step;
            }
            for change in step.changes {
                match change {
                    JobChange::Create { kind, service, name, details, outcome } => {
                        let id = TaskId::generate(self.runs.len() as u64, [0; 10]);
                        self.runs.push(Task {
                            details,
                            outcome,
                            ..Task::new(id, kind, ["shop", &service, &name], "", now)
                        });
                    }
                    JobChange::Place(id, ..) => self.run(&id).started_at = Some(now),
                    JobChange::Cancel(id) => {
                        self.run(&id).outcome = Some(Outcome::new(Status::Cancelled, ""))
                    }
                    JobChange::Checked(service, name, text) => {
                        drop(self.cursors.insert((service, name), (text, now)))
                    }
                    other => panic!("{other:?}"),
                }
            }
        }
    }

    fn changes(&self, jobs: &JobStep, now: i64) -> Vec<Change> {
        let Fleet { snapshot, hosts, .. } = &self.fleet;
        let observed = Observed { hosts, jobs: jobs.clone(), ..Observed::default() };
        controller::changes_of(controller::decide(snapshot, observed, hosts, RunningTime(now)))
    }

    fn run(&mut self, id: &TaskId) -> &mut Task {
        self.runs.iter_mut().find(|it| it.id == *id).unwrap()
    }

    fn states(&self) -> Vec<&str> {
        self.runs.iter().map(Task::state).collect()
    }

    fn held(&mut self) -> Vec<String> {
        let held = self.settle(1).held;
        self.fleet
            .snapshot
            .services
            .iter()
            .filter(|it| held.contains_key(&it.id))
            .map(|it| it.name.clone())
            .collect()
    }
}

#[test]
fn h22_after_three_hours_of_downtime_a_schedule_runs_once_or_not_at_all() {
    let mut jobs = Jobs::every_minute(Overlap::Allow, true);
    assert_eq!(jobs.settle(180 * MINUTE + 5).requeue_at, Some(RunningTime(181 * MINUTE)));
    assert_eq!((jobs.states(), jobs.runs[0].kind), (vec!["running"], TaskKind::Cron));
    let mut jobs = Jobs::every_minute(Overlap::Allow, false);
    let hourly =
        |it: &mut Release| it.spec.jobs.get_mut("tick").unwrap().schedule = Some("@hourly".to_owned());
    jobs.fleet.snapshot.releases.values_mut().for_each(hourly);
    for minute in [1, 190, 240] {
        jobs.settle(minute * MINUTE);
    }
    assert_eq!(jobs.states(), ["skipped", "running"]);
}

#[test]
fn each_overlap_policy_decides_about_a_run_that_outlasts_its_interval() {
    for (overlap, expected) in [
        (Overlap::Skip, ["running", "skipped", "skipped"]),
        (Overlap::Queue, ["running", "queued", "skipped"]),
        (Overlap::Replace, ["cancelled", "cancelled", "running"]),
        (Overlap::Allow, ["running", "running", "running"]),
    ] {
        let mut jobs = Jobs::every_minute(overlap, true);
        (1..=3).for_each(|minute| drop(jobs.settle(minute * MINUTE)));
        assert_eq!(jobs.states(), expected, "{overlap:?}");
    }
}

#[test]
fn a_pre_deploy_job_waits_for_its_dependencies_and_holds_every_other_update() {
    let mut jobs = Jobs::new();
    jobs.add_to_deployment("db", true, None, false);
    jobs.add_to_deployment("api", true, Some("db"), true);
    jobs.add_to_deployment("worker", true, None, false);
    jobs.add_to_deployment("front", false, Some("api"), false);
    jobs.add_to_deployment("cache", false, None, false);
    assert_eq!((jobs.held(), jobs.runs.len()), (["api", "worker", "front"].map(str::to_owned).to_vec(), 0));
    jobs.fleet.snapshot.deployment.as_mut().unwrap().items[0].outcome = ItemOutcome::Done;
    assert_eq!((jobs.held().len(), jobs.states()), (3, vec!["running"]));
    let step = jobs.settle(1);
    let new_api = jobs.runs[0].details.release_id.clone().unwrap();
    let starts_api = |step: &JobStep, jobs: &Jobs| {
        let changes = jobs.changes(step, 1);
        changes.iter().any(|it| matches!(it, Change::Add { release_id, .. } if *release_id == new_api))
    };
    assert!(!starts_api(&step, &jobs));
    jobs.runs[0].outcome = Some(Outcome::default());
    assert_eq!((jobs.held().len(), jobs.runs.len()), (0, 1));
}

#[test]
fn a_failed_pre_deploy_job_rolls_back_and_a_rollback_runs_none() {
    let mut jobs = Jobs::new();
    jobs.add_to_deployment("api", true, None, true);
    jobs.settle(1);
    jobs.runs[0].outcome = Some(Outcome::failed("it exited with code 3"));
    let step = jobs.settle(2);
    let changes = jobs.changes(&step, 2);
    let [Change::Item { outcome, .. }, Change::Stage(DeploymentStage::Examining)] = &changes[..] else {
        panic!("{changes:?}");
    };
    let running = jobs.fleet.snapshot.deployment.clone();
    let examined = jobs.fleet.snapshot.deployment.as_mut().unwrap();
    examined.items[0].outcome = outcome.clone();
    examined.stage = DeploymentStage::Examining;
    let changes = jobs.changes(&step, 2);
    assert!(
        matches!(&changes[1], Change::Deployment { state: DeploymentState::RollingBack, failure: Some(failure) } if failure.to_string().contains("code 3"))
    );
    jobs.fleet.snapshot.deployment = running;
    jobs.deployed.extend(jobs.runs.pop().unwrap().details.release_id);
    assert_eq!((jobs.held().len(), jobs.runs.len()), (0, 0));
}

#[test]
fn a_restart_runs_no_pre_deploy_job() {
    for is_restart in [false, true] {
        let mut jobs = Jobs::new();
        jobs.add_to_deployment("api", true, None, true);
        let snapshot = &mut jobs.fleet.snapshot;
        let item = snapshot.deployment.as_ref().unwrap().items[0].clone();
        let new = snapshot.releases.get_mut(&item.to.unwrap()).unwrap();
        new.container_hash = "other".to_owned();
        if is_restart {
            new.mark_as_restart();
        }
        let declared = new.spec.jobs.clone();
        snapshot.releases.get_mut(&item.from.unwrap()).unwrap().spec.jobs = declared;
        jobs.settle(1);
        assert_eq!(jobs.runs.is_empty(), is_restart);
    }
}
