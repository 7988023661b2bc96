//! What agents are to run, and how they get it. `plan` is what operators want, held in memory as one value that is
//! replaced whole; `decide` turns it into an offer for one live agent, by the pure rules of `model::assignment`;
//! `rollouts` is the task that releases batches, pauses, and writes down what was decided; `change` is what
//! operators do, `preview` what they ask before, `live` reaches the agents of an assignment. Files and texts are in
//! the store, what the API says of them in `routes::config_json`.
//! `secrets` holds the values that offers are filled with, `rejections` the offers that agents could not apply.
//! `stack` holds an agent's layers, `compose` merges them and fills in its variables, and `render` shows the result.
//! `guard` checks every offer, `baselines` keeps what a rollback restores, and `impact` previews what would be removed.
//! The same engine rolls out packages (`catalogue`) and connection settings (`profile`), which `offers` delivers.
//! An operator's change is durable before it is in the plan, and in the plan before an agent hears of it.

mod baselines;
mod candidate;
pub(crate) mod catalogue;
mod change;
mod compose;
mod damped;
mod decide;
mod failures;
mod guard;
mod impact;
mod live;
mod mirror;
mod missing_components;
mod observed;
mod offers;
pub(crate) mod own_metrics;
mod placed;
mod plan;
mod preview;
mod profile;
mod rejections;
pub(crate) mod render;
mod rollouts;
pub(crate) mod routes;
mod secrets;
mod stack;
mod token_labels;

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

use model::assignment::rollout::Status;
use model::assignment::{Damper, Standing};
use model::{AssignmentId, ConfigState, Place, Slot};
use opamp_proto::InstanceUid;
use rejections::Rejections;
use server_base::events::Hub;
use server_base::secrets::Sealer;
use store::{Store, StoreError};
use tokio::sync::Notify;

pub(crate) use change::{ChangeError, NewRollout};
pub(crate) use failures::{FailureGroup, Failures};
pub(crate) use mirror::SyncReply;
pub(crate) use offers::Offers;
pub(crate) use placed::Placed;
pub(crate) use plan::{Plan, checked};
pub(crate) use rollouts::{Prepare, Prepared, Rollouts};

use crate::peers::{Notice, Peers};

/// What is new about an agent, as it was when it said so: it may be gone when somebody looks.
#[derive(Debug, Clone, serde::Serialize, serde::Deserialize)]
struct News {
    place: Place,
    standing: Option<Standing>,
    healthy: Option<bool>,
    /// Whether it was healthy when its desired configuration last changed.
    was_healthy: bool,
    /// Where it stood when it could not apply something. Boxed, since few agents fail and each has news.
    fault: Option<Box<Place>>,
    /// Whether it reported an effective configuration that was not compared yet.
    reports_anew: bool,
    /// Whether it reported progress, which extends its time to answer.
    progressed: bool,
}

impl News {
    fn of(tracked: &offers::Tracked, healthy: Option<bool>, progressed: bool) -> Self {
        let offers::Tracked { place, standing, was_healthy, desired: _ } = tracked.clone();
        Self { place, standing, healthy, was_healthy, fault: None, reports_anew: false, progressed }
    }

    fn with_fault(self) -> Self {
        // The state of a base is that of the whole agent, which a layer may have failed.
        let is_at_fault =
            self.place.state == ConfigState::Failed && self.standing != Some(Standing::Applying);
        let fault = is_at_fault.then(|| Box::new(self.place.clone()));
        Self { fault, ..self }
    }
}

/// Adds news. A fault stays until somebody looks, whatever the agent says or does after it, and so does that it is to
/// be compared.
fn merge(all: &mut AllNews, key: (InstanceUid, Slot), mut news: News) {
    match all.entry(key) {
        Entry::Vacant(free) => drop(free.insert(news)),
        Entry::Occupied(mut known) => {
            let earlier = known.get_mut();
            news.fault = news.fault.or_else(|| earlier.fault.take());
            news.reports_anew |= earlier.reports_anew;
            news.progressed |= earlier.progressed;
            *earlier = news;
        }
    }
}

/// The news of agents that have some.
type AllNews = HashMap<(InstanceUid, Slot), News>;

/// What operators want agents to run.
#[derive(Debug)]
pub(crate) struct Configs {
    store: Store,
    hub: Arc<Hub>,
    plan: RwLock<Arc<Plan>>,
    /// One change at a time, an operator's or a rollout's: what is read is what is changed.
    changing: tokio::sync::Mutex<()>,
    /// Agents about which something else was decided than before, or who said how they fare.
    news: Mutex<AllNews>,
    /// Agents whose own words changed what they are to run a short while ago.
    dampers: Mutex<HashMap<InstanceUid, Damper>>,
    /// Who failed lately.
    pub(crate) failures: Failures,
    rejections: Rejections,
    unsaved: Mutex<baselines::Unsaved>,
    offers: offers::Common,
    /// What the rollouts under way last said about themselves.
    statuses: Mutex<HashMap<AssignmentId, Status>>,
    pub(crate) telemetry: crate::telemetry::Telemetry,
    wake: Notify,
    peers: Arc<Peers>,
    /// Whether this server runs the rollouts.
    leading: AtomicBool,
    mirror: mirror::Mirror,
    relay: mirror::Relay,
    forwarded_exports: Arc<tokio::sync::Semaphore>,
}

impl Configs {
    /// Reads what operators want.
    pub(crate) async fn load(
        store: Store,
        sealer: Sealer,
        hub: Arc<Hub>,
        peers: Arc<Peers>,
        settings: &crate::Settings,
    ) -> Result<Self, StoreError> {
        let plan = Plan::load(&store, sealer).await?;
        let rejections = Rejections::load(&store).await?;
        Ok(Self {
            store,
            hub,
            plan: RwLock::new(Arc::new(plan)),
            changing: tokio::sync::Mutex::default(),
            news: Mutex::default(),
            dampers: Mutex::default(),
            failures: Failures::default(),
            rejections,
            unsaved: Mutex::default(),
            offers: offers::Common::new(settings.public_tls, settings.server_ca.clone()),
            statuses: Mutex::default(),
            telemetry: Default::default(),
            wake: Notify::new(),
            peers,
            leading: AtomicBool::new(false),
            mirror: mirror::Mirror::default(),
            relay: mirror::Relay::default(),
            forwarded_exports: Arc::new(tokio::sync::Semaphore::new(own_metrics::MAX_FORWARDED)),
        })
    }

    /// What operators want now.
    pub(crate) fn plan(&self) -> Arc<Plan> {
        self.plan.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Takes the change lock, to alter packages, profiles or token rotations in the store.
    pub(crate) async fn begin_change(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.changing.lock().await
    }

    /// Ends such a change: rereads packages and token rotations, and updates every agent's offers.
    pub(crate) async fn reload(
        &self,
        server: &opamp_server::Server<crate::opamp::Endpoint>,
        _change: tokio::sync::MutexGuard<'_, ()>,
    ) -> Result<(), StoreError> {
        let mut next = Plan::clone(&self.plan());
        next.reload(&self.store).await?;
        self.set_plan(next);
        Self::decide_all(server).await;
        Ok(())
    }

    /// Rereads the whole plan after another server changed it, and updates every agent's offers.
    pub(crate) async fn reload_plan(
        &self,
        server: &opamp_server::Server<crate::opamp::Endpoint>,
    ) -> Result<(), StoreError> {
        let _changing = self.changing.lock().await;
        self.install_plan(Plan::load(&self.store, self.plan().secrets.sealer.clone()).await?);
        Self::decide_all(server).await;
        Ok(())
    }

    /// Lets this server run the rollouts.
    pub(crate) fn lead(&self) {
        self.leading.store(true, Ordering::Release);
        self.relay.clear();
        self.wake.notify_one();
    }

    /// From now on they want this.
    fn set_plan(&self, plan: Plan) {
        self.install_plan(plan);
        self.peers.publish(Notice::Plan);
    }

    fn install_plan(&self, plan: Plan) {
        *self.plan.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(plan);
        self.wake.notify_one();
    }

    fn news(&self) -> MutexGuard<'_, AllNews> {
        self.news.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes what is new about an agent.
    fn note(&self, key: (InstanceUid, Slot), news: News) {
        let news = news.with_fault();
        self.relay(key, &news);
        merge(&mut self.news(), key, news);
        self.wake.notify_one();
    }
}
