//! Everything in a run: the server, its users, and the models with their ground truth.

use std::time::Duration;

use tokio::time::Instant;

use crate::api::Api;
use crate::server::Server;
use crate::violation::Violations;
use crate::{alerts, faults, fleet, hosting, sources, teams};

/// How often the invariants are checked while time passes. The models check their own at every event.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// Longer than any check allows.
const CONCLUSION_LIMIT: Duration = Duration::from_mins(8);

pub(crate) struct World {
    pub(crate) seed: u64,
    pub(crate) server: Server,
    pub(crate) api: Api,
    pub(crate) violations: Violations,
    pub(crate) faults: faults::Model,
    pub(crate) hosting: hosting::Model,
    pub(crate) fleet: fleet::Model,
    pub(crate) alerts: alerts::Model,
    pub(crate) teams: teams::Model,
    pub(crate) sources: sources::Model,
    checked_at: Instant,
}

/// What a model needs to start.
pub(crate) struct Setup<'a> {
    pub(crate) seed: u64,
    /// Idle projects cost more than the rest of a run, so a script that never touches one starts without them.
    pub(crate) has_projects: bool,
    pub(crate) server: &'a Server,
    pub(crate) api: &'a Api,
    pub(crate) violations: &'a Violations,
}

/// Something that does not work, according to the ground truth.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Breakage {
    /// The team that it belongs to.
    pub(crate) team: &'static str,
    /// The subject of its alert.
    pub(crate) subject: String,
    /// The rules of which one must fire, and which may therefore page. With `optional` among them, none has to.
    pub(crate) rules: &'static [&'static str],
    pub(crate) since: Instant,
}

impl World {
    pub(crate) async fn start(seed: u64, has_projects: bool, violations: Violations) -> Self {
        let mut server = Server::new();
        let password = server.start().await.admin_password.unwrap();
        let api = Api::create_users(server.console, password, violations.clone()).await;
        let setup = Setup { seed, has_projects, server: &server, api: &api, violations: &violations };
        Self {
            faults: faults::Model::default(),
            alerts: alerts::Model::start(&setup).await,
            hosting: hosting::Model::start(&setup).await,
            fleet: fleet::Model::start(&setup).await,
            teams: teams::Model::default(),
            sources: sources::Model::default(),
            checked_at: Instant::now(),
            seed,
            server,
            api,
            violations,
        }
    }

    /// Lets time pass, and checks the invariants meanwhile. It returns early after a violation.
    pub(crate) async fn wait(&mut self, duration: Duration) {
        let end = Instant::now() + duration;
        while self.checked_at + CHECK_INTERVAL <= end && self.violations.first().is_none() {
            tokio::time::sleep_until(self.checked_at + CHECK_INTERVAL).await;
            self.checked_at = Instant::now();
            hosting::check(self).await;
            fleet::check(self).await;
            alerts::check(self).await;
            teams::check(self).await;
        }
        if self.violations.first().is_none() {
            tokio::time::sleep_until(end).await;
        }
    }

    /// Waits for the checks that have seen something wrong and allow it some time, before a repair hides it.
    pub(crate) async fn conclude_checks(&mut self) {
        alerts::end_outages(self);
        let deadline = Instant::now() + CONCLUSION_LIMIT;
        while self.violations.first().is_none()
            && Instant::now() < deadline
            && (self.hosting.has_suspicions() || self.alerts.has_refused_alerts())
        {
            self.wait(CHECK_INTERVAL).await;
        }
    }

    pub(crate) fn breakages(&self) -> Vec<Breakage> {
        [self.hosting.breakages(), self.fleet.breakages()].concat()
    }

    /// Ends every fault, and does what a careful operator would: answers holds and replaces bad releases. It is called
    /// repeatedly, and returns what has not converged yet.
    pub(crate) async fn recover(&mut self) -> Vec<String> {
        let mut pending = faults::recover(self).await;
        pending.extend(sources::recover(self).await);
        pending.extend(hosting::recover(self).await);
        pending.extend(fleet::recover(self).await);
        pending.extend(alerts::recover(self).await);
        pending
    }
}
