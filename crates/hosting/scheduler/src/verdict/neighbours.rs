//! A worker may exit until another service of its deployment has migrated their database, as it would under Compose.

use std::time::Duration;

use hosting_model::hosting::{Release, Replica};

use super::limits::RECHECK;
use super::{Evidence, Verdict};
use crate::jobs::dependencies;
use crate::step::running_deployment;

/// A run that began before the neighbour was ready may still end this long after it.
const LAST_RUN: Duration = Duration::from_secs(10);
/// Docker waits up to a minute between restarts.
const NEXT_RUN: Duration = Duration::from_secs(90);

impl Evidence<'_> {
    /// The wait for a replica that is being restarted, if a neighbour's slow start may explain that.
    pub(super) fn excuse(&self, replica: &Replica, release: &Release) -> Option<Verdict> {
        let snapshot = self.snapshot;
        let deployment = running_deployment(snapshot).filter(|it| !it.data.schemas.is_empty())?;
        let crashed_at = replica.last_restart()?;
        // Visitors must not wait for that.
        if !release.spec.domains.is_empty() || !release.spec.ports.is_empty() {
            return None;
        }
        let own = snapshot.service_of(replica)?;
        snapshot.replicas.iter().find_map(|other| {
            let name = &snapshot.service_of(other).filter(|service| service.id != own.id)?.name;
            let is_new = other.is_active()
                && other.created_at >= deployment.created_at
                && other.last_restart().is_none();
            if !is_new || dependencies(snapshot, name).contains(own.name.as_str()) {
                return None;
            }
            if other.starting_since().is_some() {
                let awaited = format!("{name} to start, because replica {} exits until then", replica.number);
                return Some(Verdict::unknown(awaited, self.now.after(RECHECK)));
            }
            let ready_at = other.state_since();
            let was_slow = other.is_ready() && ready_at > replica.phase_since.after(LAST_RUN);
            let is_awaited =
                was_slow && crashed_at < ready_at.after(LAST_RUN) && self.now < ready_at.after(NEXT_RUN);
            let awaited = format!("replica {} to start again, now that {name} is ready", replica.number);
            is_awaited.then(|| Verdict::unknown(awaited, self.now.after(Duration::from_secs(1))))
        })
    }
}
