//! A restore as a replacement: how its record maps to the machine's stages, what it observes, and how it ends.

use std::time::Duration;

use host_proto::desired::Section;
use host_proto::id::{HostId, TaskId};
use host_proto::report::ItemState;
use host_proto::task::{QuotingFailure, Status};
use hosting_model::hosting::{
    DataStage, DataSteps, Deployment, DeploymentState, ProjectSnapshot, ReplacedData, VolumePlacement,
};
use hosting_store::ProjectWrite;
use hosting_store::backups::Record;
use hosting_store::tasks::TaskWrite;
use hosting_store::trash::Deletion;
use scheduler::restore::{VolumeSwitch, services_of, users};
use scheduler::verdict::SiteVerdict;
use scheduler::{HostView, Presence};
use serde_json::json;
use server_base::clock;
use server_base::http::problem::ApiError;
use store::{AuditEntry, StoreError};

use super::failure::RestoreFailure;
use super::progress::STALL_TIMEOUT;
use crate::Context;
use crate::replacement::{
    self, Began, Cancellation, Config, Disposal, Edit, Ending, Facts, History, InUse, Interruption, Judge,
    Method, Progress, Replacement, Side, Stage, StepError, Volumes,
};
use crate::volumes::records::{BackupRecord, RestoreRecord, RestoreState};
use crate::volumes::{failure, notify_changed, outcome};

/// How long a service may stay without a verdict after the switch, as when no host can run it.
const START_TIMEOUT: Duration = Duration::from_mins(15);
/// Services restart together, so one may exit until another has started.
const SETTLING_TIME: Duration = Duration::from_mins(1);
/// A host may refuse a volume for a moment, because of another that it is still removing.
const REFUSAL_TIME: Duration = Duration::from_secs(30);

/// One step of a restore.
pub(super) struct Transition<'a> {
    pub(super) context: &'a Context,
    /// The project before the step.
    pub(super) snapshot: &'a ProjectSnapshot,
    pub(super) restore: RestoreRecord,
    pub(super) edit: Edit,
    /// All hosts, once the switch is due.
    pub(super) hosts: Vec<HostView>,
    /// Whether this step puts the previous data back, after clients have reached the new.
    is_taken_back: bool,
    /// The task before the step.
    task: Option<TaskId>,
}

/// Takes the next step of a restore, if it is due.
pub(crate) async fn advance(context: &Context, mut restore: RestoreRecord) -> Result<(), ApiError> {
    let Some(snapshot) = context.store.project(&restore.project).await? else {
        let cancel = Vec::from_iter(restore.task.clone().map(TaskWrite::Cancel));
        let entry = fail(&mut restore, RestoreFailure::ProjectRemoved.to_string());
        context.store.put_record(restore.clone(), cancel, Some(entry), clock::now()).await?;
        context.backups.restores.reset(&restore.id);
        notify_changed(context, &restore.project);
        return Ok(());
    };
    if restore.deployment.is_some() && context.services.is_on_hold(&snapshot).await? {
        return Ok(());
    }
    // A restore may begin on a host that is already held.
    let began = Began {
        at: restore.created_at,
        lost_at: restore.lost_at,
        is_host_held: false,
        hosts: &[&restore.host_id],
    };
    let history = replacement::history(context, began).await?;
    let (state, was_loaded) = (restore.state, restore.is_loaded);
    let edit = Edit::new(snapshot.clone());
    let task = restore.task.clone();
    let mut step = Transition {
        context,
        snapshot: &snapshot,
        restore,
        edit,
        hosts: Vec::new(),
        is_taken_back: false,
        task,
    };
    replacement::step(&mut step, history).await?;
    if step.edit.is_empty() && step.restore.state == state && step.restore.is_loaded == was_loaded {
        return Ok(());
    }
    let restore = RestoreRecord { since: clock::now(), ..step.restore.clone() };
    match replacement::commit(context, &mut step, restore).await {
        Ok(()) => {}
        // The next step decides again.
        Err(StoreError::Changed(_)) => return Ok(()),
        Err(error) => return Err(error.into()),
    }
    if step.restore.state != state {
        context.backups.restores.reset(&step.restore.id);
    }
    if step.restore.is_loaded && !step.restore.is_active() && !step.is_taken_back {
        super::undo::settle(context, &step.restore).await?;
    }
    if step.restore.is_loaded && !was_loaded {
        mark_restored(context, &step.restore).await?;
    }
    if step.is_taken_back {
        unmark_restored(context, &step.restore).await?;
    }
    // A server that is recovered from an earlier backup would return the service to its old volume.
    let has_failed_in_use = step.restore.state == RestoreState::Failed && step.restore.is_loaded;
    if step.restore.state == RestoreState::Succeeded || has_failed_in_use {
        context.backups.offsite_changed.notify_one();
        crate::volumes::schedule::protect_new_data(context, &step.restore).await?;
    }
    Ok(())
}

/// Makes the restored backups the latest of their volumes.
async fn mark_restored(context: &Context, restore: &RestoreRecord) -> Result<(), StoreError> {
    let now = clock::wall();
    // A replay may have ended before the log does. Its schedule takes a new base at once.
    for item in restore.items.iter().filter(|item| item.replay.is_none()) {
        let project = restore.project.clone();
        let mark = move |backup: &mut BackupRecord| {
            backup.restored_at = Some(now);
            backup.project == project
        };
        context.store.change_record(&item.backup, None, mark).await?;
    }
    crate::volumes::rewinds::settle(context, restore).await
}

/// Makes the later backups the latest again.
async fn unmark_restored(context: &Context, restore: &RestoreRecord) -> Result<(), StoreError> {
    for item in &restore.items {
        let project = restore.project.clone();
        let unmark =
            move |backup: &mut BackupRecord| backup.project == project && backup.restored_at.take().is_some();
        context.store.change_record(&item.backup, None, unmark).await?;
    }
    Ok(())
}

pub(super) fn fail(restore: &mut RestoreRecord, reason: String) -> AuditEntry {
    // Further lines are a container's output.
    let cause = reason.lines().next().unwrap_or_default();
    tracing::warn!(
        restore = restore.id,
        "a restore of {} failed: {}",
        restore.project,
        QuotingFailure::without_output(cause)
    );
    let entry = AuditEntry::system(clock::now(), "restore.fail", format!("project/{}", restore.project));
    let entry = entry.with(None, Some(json!({ "restore": restore.id, "reason": cause })));
    restore.state = RestoreState::Failed;
    restore.error = Some(reason);
    restore.since = clock::now();
    entry
}

impl Replacement for Transition<'_> {
    type Failure = RestoreFailure;

    fn config(&self) -> Config {
        let restore = &self.restore;
        let method = if restore.undoes.is_some() {
            Method::SwitchBack { has_swap: restore.has_directories() }
        } else if restore.has_dumps_to_load() || restore.has_directories() {
            Method::LoadInPlace
        } else if restore.items.iter().any(|item| item.load.is_some()) {
            Method::LoadBeside
        } else {
            Method::Unpack
        };
        // An undo or a major upgrade, which trashes the old data once it is done.
        if restore.deployment.is_some() {
            return Config { method, judge: Judge::Deployment, old_data: Disposal::Keep };
        }
        // A log can bring the old data back, but only a dead host has the writes after the log's end.
        let is_in_log =
            restore.evacuation.is_none() && restore.items.iter().all(|item| item.replay.is_some());
        Config {
            method,
            judge: if self.has_way_back() { Judge::Revert } else { Judge::Report },
            old_data: if is_in_log { Disposal::Trash } else { Disposal::Keep },
        }
    }

    fn stage(&self) -> Stage {
        let method = self.config().method;
        // The project's record on a host can bring back a switch that the database has lost.
        if self.restore.is_loaded || (method == Method::Unpack && self.is_in_use()) {
            return Stage::Open;
        }
        if self.restore.state == RestoreState::Copying {
            return Stage::Loading;
        }
        match method {
            Method::LoadInPlace | Method::SwitchBack { has_swap: true } => Stage::Isolated,
            _ => Stage::Open,
        }
    }

    fn volumes(&self) -> Volumes {
        let new = self.restore.items.iter().map(|item| item.volume_id.clone()).collect();
        Volumes { new, previous: self.restore.previous.clone(), old: self.old_volumes() }
    }

    fn edit(&mut self) -> &mut Edit {
        &mut self.edit
    }

    async fn observe(&mut self, history: History) -> Result<Facts<RestoreFailure>, StoreError> {
        // During a swap, only the host knows which files are in place.
        let is_swap_running = self.restore.is_swapping && self.restore.task.is_some();
        let obstacle =
            if is_swap_running && history == History::Intact { None } else { self.obstacle().await? };
        let facts = match self.stage() {
            Stage::Open => self.verdict().await?,
            _ => Facts::of(self.progress().await?),
        };
        let in_use = if self.is_in_use() {
            InUse::New
        } else if history == History::Intact || self.stage() == Stage::Open {
            InUse::Old
        } else {
            self.in_use_on_hosts().await?
        };
        if in_use == InUse::New && self.stage() == Stage::Loading {
            self.hosts = super::all_hosts(self.context, self.snapshot).await?;
        }
        // The plan of a cancellation names the writes that a silent host may have, and no volume with writes is deleted.
        let cancellation = self.restore.is_cancelled.then_some(Cancellation::Forced);
        Ok(Facts { obstacle: obstacle.or(facts.obstacle), in_use, cancellation, ..facts })
    }

    async fn load(&mut self) -> Result<(), StepError<RestoreFailure>> {
        self.start_turn().await
    }

    fn plan_switch(&self) -> Result<VolumeSwitch, RestoreFailure> {
        self.switch_on_all_hosts().map_err(RestoreFailure::Switch)
    }

    async fn deletion(&self, side: Side) -> Result<Deletion, StoreError> {
        let RestoreRecord { id, created_by, .. } = &self.restore;
        let reason = match side {
            Side::New => format!("incomplete, because restore {id} failed"),
            Side::Old => format!("replaced by restore {id}"),
        };
        Ok(Deletion::new(created_by, reason))
    }

    fn switched(&mut self, plan: &VolumeSwitch, previous: Vec<VolumePlacement>) {
        if !plan.volumes.is_empty() {
            self.record_switch(plan, previous);
        }
    }

    fn opened(&mut self) {
        self.record_opening();
    }

    async fn ended(&mut self, ending: Ending<RestoreFailure>) -> Result<(), StoreError> {
        let (failure, is_reverted) = match ending {
            Ending::Succeeded => {
                self.enter(RestoreState::Succeeded);
                return self.leave_old_data_to_deployment().await;
            }
            Ending::Stayed(failure) => (failure, false),
            Ending::Reverted(failure, _) => (failure, true),
        };
        self.is_taken_back = is_reverted && self.restore.is_loaded;
        self.restore.is_undone = self.is_taken_back;
        if self.is_taken_back {
            for volume in &self.new_volumes() {
                self.edit.writes.extend(replacement::replace(users(self.snapshot, volume)));
            }
        }
        let reason = self.describe(&failure, is_reverted);
        if let Some(deployment) = scheduler::data_steps::pending(self.snapshot)
            && Some(deployment.id.0) == self.restore.deployment
        {
            self.edit.writes.extend(super::abandon(self.snapshot, deployment, &reason));
        }
        if let Some(task) = self.task.clone() {
            self.edit.writes.push(ProjectWrite::Task(TaskWrite::Cancel(task)));
        }
        self.restore.was_interrupted = failure.is_interruption();
        self.edit.entry = Some(fail(&mut self.restore, reason));
        Ok(())
    }
}

impl<'a> Transition<'a> {
    /// The project's volumes that are not being deleted.
    pub(super) fn existing_volumes(&self) -> impl Iterator<Item = &'a VolumePlacement> + use<'a> {
        self.snapshot.volumes.iter().filter(|volume| !volume.pending_deletion)
    }

    pub(super) fn new_volumes(&self) -> Vec<VolumePlacement> {
        self.existing_volumes().filter(|volume| self.restore.fills(&volume.id)).cloned().collect()
    }

    /// Whether clients can reach one of the new volumes.
    pub(super) fn is_in_use(&self) -> bool {
        self.new_volumes().iter().any(|volume| volume.spec.name.is_live() && !volume.state.isolated)
    }

    /// Whether a host has one of the new volumes.
    fn restores_on(&self, host: &HostId) -> bool {
        *host == self.restore.host_id || self.new_volumes().iter().any(|volume| volume.host_id == *host)
    }

    /// The deployment that waits for the restore, while it is in progress.
    pub(super) fn deployment(&self) -> Option<&'a Deployment> {
        self.snapshot
            .deployment
            .as_ref()
            .filter(|deployment| Some(deployment.id.0) == self.restore.deployment)
    }

    /// Whether the site answered on data that is still in place, on the same host.
    fn has_way_back(&self) -> bool {
        let restore = &self.restore;
        let is_in_place = |volume: &VolumePlacement| {
            !volume.state.lost && self.restores_on(&volume.host_id) && self.edit.volume(&volume.id).is_some()
        };
        // Only another task could swap the files of a directory back.
        if restore.has_directories() || restore.previous.len() < restore.items.len() {
            return false;
        }
        restore.baselines.values().any(|before| before.answered) && restore.previous.iter().all(is_in_place)
    }

    async fn leave_old_data_to_deployment(&mut self) -> Result<(), StoreError> {
        let Some(deployment) = self.deployment().filter(|_| self.restore.is_loaded) else { return Ok(()) };
        let replaced =
            ReplacedData { volumes: self.old_volumes(), reason: self.reason_to_set_aside(deployment).await? };
        let data = DataSteps { replaced: Some(replaced), ..deployment.data.at(DataStage::Switched) };
        self.edit.writes.push(ProjectWrite::Data(deployment.id, Box::new(data)));
        Ok(())
    }

    /// Enters a state that has no task yet.
    pub(super) fn enter(&mut self, state: RestoreState) {
        self.restore.state = state;
        self.restore.task = None;
    }

    async fn obstacle(&self) -> Result<Option<RestoreFailure>, StoreError> {
        let restore = &self.restore;
        let is_deploying = self.deployment().is_some_and(|own| own.state == DeploymentState::Running);
        if restore.deployment.is_some() && !is_deploying {
            return Ok(Some(RestoreFailure::DeploymentEnded));
        }
        let volumes = self.new_volumes();
        for id in volumes.iter().map(|volume| &volume.host_id).chain([&restore.host_id]) {
            let Some(host) = self.context.store.host(id.as_str()).await? else {
                return Ok(Some(RestoreFailure::HostRemoved { host: restore.host.clone() }));
            };
            if self.context.services.live.presence(id) == Presence::Offline {
                return Ok(Some(RestoreFailure::HostOffline { host: host.name }));
            }
        }
        // The volume of a directory becomes a replaced one by this restore's own switch, and an undo begins with such.
        let is_retired =
            |volume: &VolumePlacement| volume.spec.name.is_replaced() && !volume.storage().is_bind_mount();
        let is_undo_before_switch = restore.undoes.is_some() && restore.state == RestoreState::Copying;
        if !is_undo_before_switch && volumes.iter().any(is_retired) {
            return Ok(Some(RestoreFailure::Superseded));
        }
        let has_begun =
            restore.task.is_some() || restore.undoes.is_some() || restore.state != RestoreState::Copying;
        Ok((has_begun && volumes.len() < restore.items.len()).then(|| Interruption::VolumeDeleted.into()))
    }

    async fn progress(&mut self) -> Result<Progress<RestoreFailure>, StoreError> {
        let is_copying = self.restore.state == RestoreState::Copying;
        if let Some(task) = &self.restore.task {
            let Some(outcome) = outcome(self.context, task).await? else {
                if self.context.backups.restores.stalled_for(&self.restore.id) >= STALL_TIMEOUT {
                    return Ok(Progress::Failed(RestoreFailure::TargetStalled));
                }
                return Ok(self.refusal().map_or(Progress::Pending, Progress::Failed));
            };
            let is_lost = outcome.status == Status::Lost;
            match failure(outcome) {
                None => {}
                Some(error) if is_lost => return Ok(Progress::Failed(RestoreFailure::TaskLost(error))),
                Some(error) if is_copying || self.restore.is_swapping => {
                    return Ok(Progress::Failed(RestoreFailure::Task(error)));
                }
                Some(error) => return Ok(Progress::Failed(RestoreFailure::Load(error))),
            }
        }
        if self.next_turn().is_some() {
            return Ok(Progress::Due);
        }
        if !is_copying {
            return Ok(Progress::Verified);
        }
        self.hosts = super::all_hosts(self.context, self.snapshot).await?;
        Ok(self.readiness_to_switch())
    }

    /// Why the host does not create a volume that its task waits for. The task itself would only time out.
    fn refusal(&self) -> Option<RestoreFailure> {
        let restore = &self.restore;
        if restore.state != RestoreState::Copying || clock::now().since(restore.since) < REFUSAL_TIME {
            return None;
        }
        let mut reported = self.context.services.live.status(&restore.host_id).items;
        reported.retain(|result| result.section == Section::Volumes && result.state == ItemState::Refused);
        let refused = reported
            .into_iter()
            .find(|result| restore.items.iter().any(|item| item.volume_id.as_str() == result.id))?;
        let reason = refused.error.unwrap_or_else(|| "see muster hosts show".to_owned());
        Some(RestoreFailure::VolumeRefused { host: restore.host.clone(), reason })
    }

    /// Whether a service does not mount a volume, and no deployment is under way that could change that.
    pub(super) fn has_left(&self, service: &str, volume: &str) -> bool {
        self.snapshot.deployment.is_none()
            && services_of(self.snapshot, volume).iter().all(|user| user.service.name != service)
    }

    /// A failure that the previous data would not mend is an obstacle, so that nothing is put back for it.
    async fn verdict(&self) -> Result<Facts<RestoreFailure>, StoreError> {
        let Self { context, snapshot, restore, .. } = self;
        for name in &restore.services {
            match self.verdict_on(name) {
                Progress::Verified => {}
                Progress::Failed(report) if clock::now().since(restore.since) > SETTLING_TIME => {
                    let failure = RestoreFailure::DoesNotStart { service: name.clone(), report };
                    return Ok(Facts::of(Progress::Failed(failure)));
                }
                _ => return Ok(Facts { obstacle: self.overdue(name), ..Facts::of(Progress::Pending) }),
            }
        }
        let services = replacement::services(snapshot, &restore.services);
        Ok(
            match context.services.site_verdict(snapshot, &services, &restore.baselines, clock::now()).await?
            {
                SiteVerdict::Answers => Facts::of(Progress::Verified),
                SiteVerdict::Pending => Facts::of(Progress::Pending),
                SiteVerdict::Worse(evidence) => {
                    Facts::of(Progress::Failed(RestoreFailure::Unanswered(evidence)))
                }
                SiteVerdict::Unanswered(evidence) => Facts {
                    obstacle: Some(RestoreFailure::Unanswered(evidence)),
                    ..Facts::of(Progress::Pending)
                },
            },
        )
    }

    /// A service that should run needs one replica that works on the restored data.
    fn verdict_on(&self, name: &str) -> Progress<String> {
        let snapshot = self.snapshot;
        let Some(service) = snapshot.service(name).filter(|service| snapshot.desired(service).count > 0)
        else {
            return Progress::Verified;
        };
        let runs_anywhere = self.restore.items.iter().all(|item| self.has_left(name, &item.volume));
        let mut best = None;
        for replica in snapshot.replicas_of(&service.id).filter(|replica| replica.is_active()) {
            if !runs_anywhere && !self.restores_on(&replica.host_id) {
                continue;
            }
            match replacement::verdict(snapshot, replica) {
                Progress::Verified if snapshot.is_working(replica) => return Progress::Verified,
                failed @ Progress::Failed(_) => best = best.or(Some(failed)),
                _ => best = Some(Progress::Pending),
            }
        }
        best.unwrap_or(Progress::Pending)
    }

    pub(super) fn overdue(&self, service: &str) -> Option<RestoreFailure> {
        let is_overdue = clock::now().since(self.restore.since) >= START_TIMEOUT;
        is_overdue.then(|| RestoreFailure::NotReady { service: service.to_owned() })
    }

    /// A failure, and which data the services have now.
    fn describe(&self, failure: &RestoreFailure, is_reverted: bool) -> String {
        if !is_reverted && matches!(failure, RestoreFailure::HostOffline { .. }) {
            return format!(
                "{failure} after the switch; its services start on the restored data when it returns"
            );
        }
        if !is_reverted && matches!(failure, RestoreFailure::ProgressLost) {
            return "the server has lost its progress; its services had switched, and stay on the restored data".to_owned();
        }
        if !is_reverted && matches!(failure, RestoreFailure::Interrupted(Interruption::Cancelled)) {
            let id = &self.restore.id;
            return format!(
                "{failure} after the switch; muster backups undo {id} returns to the previous data"
            );
        }
        if self.is_taken_back {
            return format!(
                "the previous data is in use again, and the restored volume is kept, because {failure}"
            );
        }
        let (isolated, swapped): (Vec<_>, Vec<_>) =
            self.new_volumes().into_iter().partition(|volume| volume.state.isolated);
        if !is_reverted || isolated.is_empty() {
            return failure.to_string();
        }
        if !swapped.is_empty() {
            return format!("only its directories are restored, because {failure}");
        }
        if self.restore.previous.is_empty() {
            return failure.to_string();
        }
        format!("the previous data is in use again, because {failure}")
    }
}
