//! Minimum ready time: one new replica must stay up this long before another old one is given up, and before the
//! deployment is done. `update_config.monitor` sets it. The default is [`MIN_READY_MS`] for an update without a health
//! check, because uptime is the only evidence that such a release works.

use host_proto::id::ServiceId;
use hosting_model::hosting::{DeploymentState, Phase, ProjectSnapshot, Replica};
use model::UnixMillis;

use crate::readiness::{MIN_READY_MS, Verdict, evaluate_with_uptime};

/// Returns the required uptime in milliseconds, and the verdict on the new replica that is furthest along.
fn evaluate(snapshot: &ProjectSnapshot, service: &ServiceId, now: UnixMillis) -> Option<(u64, Verdict)> {
    let deployment = snapshot.deployment.as_ref().filter(|it| it.state == DeploymentState::Running)?;
    let item = deployment.items.iter().find(|it| it.service_id == *service)?;
    let from = item.from.as_ref().and_then(|id| snapshot.releases.get(id));
    let to = snapshot.releases.get(item.to.as_ref()?)?;
    if from.is_some_and(|it| it.container_hash == to.container_hash) || to.spec.one_shot {
        return None;
    }
    let monitor_ms = to.spec.update.monitor_ms;
    let uptime_ms = monitor_ms.or(from.map(|_| MIN_READY_MS))?;
    let is_new =
        |it: &&Replica| it.release_id == to.id && matches!(it.phase, Phase::Starting | Phase::Serving);
    let verdict = snapshot
        .replicas_of(service)
        .filter(is_new)
        .filter(|it| it.has_container() && (monitor_ms.is_some() || !it.has_health_check()))
        .map(|it| evaluate_with_uptime(it, to, uptime_ms, now))
        .min_by_key(|verdict| match verdict {
            Verdict::Ready => (0, now),
            Verdict::Pending { recheck_at } => (1, *recheck_at),
            Verdict::Failed(_) => (2, now),
        })?;
    Some((uptime_ms, verdict))
}

/// Returns the reason if no new replica can stay up.
pub(super) fn failure(snapshot: &ProjectSnapshot, service: &ServiceId, now: UnixMillis) -> Option<String> {
    match evaluate(snapshot, service, now)? {
        (_, Verdict::Failed(reason)) => Some(reason),
        (_, Verdict::Ready | Verdict::Pending { .. }) => None,
    }
}

/// Returns the end of the minimum ready time and a description of the wait, if it has not passed.
pub(super) fn pending(
    snapshot: &ProjectSnapshot,
    service: &ServiceId,
    now: UnixMillis,
) -> Option<(UnixMillis, String)> {
    match evaluate(snapshot, service, now)? {
        (uptime_ms, Verdict::Pending { recheck_at }) => {
            Some((recheck_at, format!("its new release to stay up for {} s", uptime_ms.div_ceil(1000))))
        }
        (_, Verdict::Ready | Verdict::Failed(_)) => None,
    }
}
