//! Takes one step of a replacement: observes, lets the machine decide, applies its actions, and stores them together.

use hosting_model::hosting::{ProjectSnapshot, Replica, Service, VolumePlacement};
use hosting_store::backups::Record;
use hosting_store::trash::Deletion;
use scheduler::restore::VolumeSwitch;
use scheduler::verdict::{Evidence, Verdict};
use server_base::clock;
use server_base::http::problem::ApiError;
use store::{Expected, StoreError};

use super::edit::{Edit, Volumes};
use super::machine::{
    Action, Config, Ending, Facts, History, Interruption, Machine, Progress, Stage, Waiting,
};
use crate::Context;
use crate::notify::notify_project;

pub(crate) enum StepError<F> {
    /// The action is impossible and has changed nothing. The replacement is given up.
    Refused(F),
    /// The step is repeated.
    Server(ApiError),
}

impl<F> From<StoreError> for StepError<F> {
    fn from(error: StoreError) -> Self {
        Self::Server(error.into())
    }
}

impl<F> From<ApiError> for StepError<F> {
    fn from(error: ApiError) -> Self {
        Self::Server(error)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Side {
    Old,
    New,
}

/// A kind of replacement. Its methods keep its record, start its jobs and write its messages. They decide nothing about
/// the order of steps, or about which volume survives.
pub(crate) trait Replacement {
    type Failure: From<Interruption>;

    fn config(&self) -> Config;
    fn stage(&self) -> Stage;
    fn volumes(&self) -> Volumes;
    fn edit(&mut self) -> &mut Edit;
    async fn observe(&mut self, history: History) -> Result<Facts<Self::Failure>, StoreError>;
    /// Starts the work that is due.
    async fn load(&mut self) -> Result<(), StepError<Self::Failure>>;
    fn plan_switch(&self) -> Result<VolumeSwitch, Self::Failure>;
    /// What the trash says about the volumes of a side.
    async fn deletion(&self, side: Side) -> Result<Deletion, StoreError>;

    fn waiting(&mut self, _: Waiting) {}
    /// `previous` are the volumes that the switch has changed, as they were.
    fn switched(&mut self, plan: &VolumeSwitch, previous: Vec<VolumePlacement>);
    fn opened(&mut self) {}
    async fn ended(&mut self, ending: Ending<Self::Failure>) -> Result<(), StoreError>;

    /// Stops the services and starts the last pass of `Method::Sync`.
    fn catch_up(&mut self) -> Result<(), StoreError> {
        Err(StoreError::Corrupt("replacement method"))
    }

    /// Begins again in the opposite direction, for `Judge::MoveBack`.
    async fn move_back(&mut self, cause: Self::Failure) -> Result<(), StepError<Self::Failure>> {
        Err(StepError::Refused(cause))
    }
}

/// Collects the next step in the replacement's record and its [`Edit`].
pub(crate) async fn step<R: Replacement>(replacement: &mut R, history: History) -> Result<(), ApiError> {
    let machine = Machine { config: replacement.config(), stage: replacement.stage(), history };
    let facts = replacement.observe(history).await?;
    let is_source_safe = facts.is_source_safe;
    let mut actions = machine.next(facts).into_iter();
    while let Some(action) = actions.next() {
        match apply(replacement, action).await {
            Ok(()) => {}
            Err(StepError::Refused(cause)) => actions = machine.give_up(cause, is_source_safe).into_iter(),
            Err(StepError::Server(error)) => return Err(error),
        }
    }
    Ok(())
}

async fn apply<R: Replacement>(
    replacement: &mut R,
    action: Action<R::Failure>,
) -> Result<(), StepError<R::Failure>> {
    let volumes = replacement.volumes();
    match action {
        Action::Wait(waiting) => replacement.waiting(waiting),
        Action::Load => replacement.load().await?,
        Action::CatchUp => replacement.catch_up()?,
        Action::Switch { is_isolated } => {
            let plan = replacement.plan_switch().map_err(StepError::Refused)?;
            let previous = replacement.edit().switch(&plan, &volumes.new, is_isolated);
            replacement.switched(&plan, previous);
        }
        Action::Open => {
            replacement.edit().open(&volumes);
            replacement.opened();
        }
        Action::MoveBack(cause) => replacement.move_back(cause).await?,
        Action::Revert(disposal) => {
            let deletion = replacement.deletion(Side::New).await?;
            replacement.edit().revert(&volumes, disposal, &deletion);
        }
        Action::DisposeOfOld(disposal) => {
            let deletion = replacement.deletion(Side::Old).await?;
            replacement.edit().dispose_of_old(&volumes, disposal, &deletion);
        }
        Action::End(ending) => replacement.ended(ending).await?,
    }
    Ok(())
}

/// Whether a replica's container works on its new data. A failure has the evidence.
pub(crate) fn verdict(snapshot: &ProjectSnapshot, replica: &Replica) -> Progress<String> {
    if snapshot.is_completed(replica) {
        return Progress::Verified;
    }
    match Evidence::of(snapshot, clock::now()).newcomer(replica) {
        Verdict::Works => Progress::Verified,
        Verdict::Unknown(_) => Progress::Pending,
        Verdict::Broken(fault) => Progress::Failed(fault.evidence),
    }
}

/// The services with these names.
pub(crate) fn services<'a, 'n>(
    snapshot: &'a ProjectSnapshot,
    names: impl IntoIterator<Item = &'n String>,
) -> Vec<&'a Service> {
    names.into_iter().filter_map(|name| snapshot.service(name)).collect()
}

/// Stores a step. Fails with `StoreError::Changed` if the project has changed since it was read.
pub(crate) async fn commit<R: Replacement>(
    context: &Context,
    replacement: &mut R,
    record: impl Record,
) -> Result<(), StoreError> {
    let volumes = replacement.volumes();
    let edit = replacement.edit();
    let writes = edit.take_writes(&volumes);
    let project = edit.snapshot.project.id.clone();
    let expected = Expected::OneOf(vec![edit.snapshot.project.version]);
    let entry = edit.entry.take();
    context.store.put_record_with_steps(record, project, expected, writes, entry, clock::now()).await?;
    notify_project(context, &edit.snapshot);
    Ok(())
}
