//! Minimum ready time of an update without a health check. Uptime is the only evidence that such a release works, so one of its
//! replicas must stay up for [`MIN_READY_MS`] before an old replica is replaced start-first, and before the update is done.

use host_proto::id::ServiceId;
use hosting_model::hosting::{DeploymentState, Phase, ProjectSnapshot, Replica};
use model::UnixMillis;

use crate::readiness::{MIN_READY_MS, Verdict, evaluate_with_uptime};

/// `Ready` unless the running deployment updates this service and no new replica has passed yet.
pub(super) fn verdict(snapshot: &ProjectSnapshot, service: &ServiceId, now: UnixMillis) -> Verdict {
    let pending = || {
        let deployment = snapshot.deployment.as_ref().filter(|it| it.state == DeploymentState::Running)?;
        let item = deployment.items.iter().find(|it| it.service_id == *service)?;
        let (from, to) =
            (snapshot.releases.get(item.from.as_ref()?)?, snapshot.releases.get(item.to.as_ref()?)?);
        if from.container_hash == to.container_hash || to.spec.one_shot {
            return None;
        }
        let is_new =
            |it: &&Replica| it.release_id == to.id && matches!(it.phase, Phase::Starting | Phase::Serving);
        let started = snapshot
            .replicas_of(service)
            .filter(is_new)
            .filter(|it| it.has_container() && !it.has_health_check());
        started.map(|it| evaluate_with_uptime(it, to, MIN_READY_MS, now)).min_by_key(
            |verdict| match verdict {
                Verdict::Ready => (0, now),
                Verdict::Pending { recheck_at } => (1, *recheck_at),
                Verdict::Failed(_) => (2, now),
            },
        )
    };
    pending().unwrap_or(Verdict::Ready)
}

/// The end of the minimum ready time, if it has not passed.
pub(super) fn ends_at(
    snapshot: &ProjectSnapshot,
    service: &ServiceId,
    now: UnixMillis,
) -> Option<UnixMillis> {
    match verdict(snapshot, service, now) {
        Verdict::Pending { recheck_at } => Some(recheck_at),
        Verdict::Ready | Verdict::Failed(_) => None,
    }
}
