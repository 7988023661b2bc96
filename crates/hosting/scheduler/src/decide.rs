//! Decides a project's next changes. Pure. The watch comes first, and then the updater. It keeps four rules:
//!
//! - A service that waits for data steps or a job stays on its release, and its deployment is not done.
//! - No replica gets traffic or loses its last predecessor unless the ingress gate agrees.
//! - While a failure is examined, no replica changes.
//! - Once the data steps are done, a service's failure is decided only after the schemas have been read again.

mod fail;

use std::collections::BTreeMap;

use fail::fail;
pub(crate) use fail::{Finder, FoundFailure};
use host_proto::id::ServiceId;
use hosting_model::hosting::DeploymentStage::Examining;
use hosting_model::hosting::{Deployment, ProjectSnapshot};
use model::RunningTime;

use crate::host_view::HostView;
use crate::ingress::gate::IngressFacts;
use crate::jobs::JobStep;
use crate::migration::{self, looks_first};
use crate::step::{Change, Step, hold_all, update};
use crate::traffic::ProjectTraffic;
use crate::watch::rollback::{RollbackBlocker, RollbackInputs};
use crate::watch::{WatchFinding, WatchInputs};

/// What is known besides the project's snapshot. The optional parts are costly, so they are loaded only on demand.
#[derive(Debug, Clone, Default)]
pub struct Observed<'a> {
    /// The hosts that the project uses.
    pub hosts: &'a [HostView],
    pub rehearsal: RehearsalGate,
    pub jobs: JobStep,
    pub traffic: ProjectTraffic,
    /// The finished deployments that are still watched, and the project including their releases.
    pub watched: Option<(&'a [Deployment], &'a ProjectSnapshot)>,
    /// Whether a backup or restore of the project is running.
    pub is_transferring: bool,
    /// Whether no new replica could get an address.
    pub lacks_addresses: bool,
    pub all_hosts: Option<Vec<HostView>>,
    pub ingress: Option<IngressFacts<'a>>,
    pub past: Option<RollbackInputs>,
    /// What the plan of a rollback has against it.
    pub objections: Option<Vec<RollbackBlocker>>,
}

/// Whether a rehearsal lets the deployment proceed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum RehearsalGate {
    #[default]
    Open,
    /// What it waits for.
    Wait(String),
    /// Why it must roll back.
    Fail(String),
}

/// An optional part of [`Observed`] that the decision needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Input<'a> {
    AllHosts,
    Ingress,
    Past(&'a Deployment),
    Objections(&'a Deployment),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision<'a> {
    /// Changes to one deployment, which may have finished before.
    Judge(&'a Deployment, Vec<Change>),
    /// A failure is being examined. Each service waits for this.
    Examine(BTreeMap<ServiceId, String>),
    Update(Step),
}

/// Decides what happens next, or names an input that it lacks for that.
pub fn decide<'a>(
    snapshot: &'a ProjectSnapshot,
    observed: &Observed<'a>,
    now: RunningTime,
) -> Result<Decision<'a>, Input<'a>> {
    let (finished, with_releases) = observed.watched.unwrap_or((&[][..], snapshot));
    let watch_of = |deployment| WatchInputs {
        snapshot: with_releases,
        deployment,
        hosts: observed.hosts,
        is_transferring: observed.is_transferring,
        traffic: &observed.traffic,
        now,
    };
    let mut rechecks = Vec::new();
    for deployment in snapshot.deployment.iter().chain(finished) {
        match watch_of(deployment).judge() {
            WatchFinding::Quiet => {}
            WatchFinding::Recheck(at) => rechecks.push(at),
            WatchFinding::Changed(changes) => return Ok(Decision::Judge(deployment, changes)),
            WatchFinding::Failed(..) if deployment.stage == Examining && looks_first(deployment) => {
                rechecks.push(now.after(migration::POLL_INTERVAL));
            }
            WatchFinding::Failed(item, cause) => {
                let failure = FoundFailure::of(&item.service_id, cause, Finder::Watch);
                return fail(deployment, &watch_of(deployment), observed, failure);
            }
        }
    }
    let deployment = snapshot.deployment.as_ref();
    if let Some(deployment) = deployment.filter(|it| it.stage == Examining) {
        let awaited = match migration::awaited_upgrade(snapshot, deployment, now) {
            Some(service) => format!("{service} to start, because it may be upgrading its data"),
            None => "its schemas to be compared".to_owned(),
        };
        return Ok(Decision::Examine(hold_all(deployment, &awaited)));
    }
    let (mut step, failure) = update(snapshot, observed, now)?;
    if let Some((deployment, failure)) = deployment.zip(failure) {
        return fail(deployment, &watch_of(deployment), observed, failure);
    }
    rechecks.into_iter().for_each(|at| step.requeue_by(at));
    Ok(Decision::Update(step))
}
