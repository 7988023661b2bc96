//! Drain plan and progress (R86).

use std::fmt;
use std::time::Duration;

use host_proto::id::{HostId, ReplicaId};
use host_proto::maintenance::{FEATURE, Maintenance};
use host_proto::message::ToAgent;
use host_proto::{Frame, ToServer};
use hosting_api::availability::{Drain, DrainItem};
use hosting_core::live::LinkCommand;
use hosting_core::services::Services;
use hosting_core::services::views::HostViewQuery;
use hosting_model::hosting::{Host, HostMode, ProjectSnapshot, Replica};
use hosting_model::states::DrainAction;
use scheduler::host_view::find_view;
use scheduler::mobility::{Pin, is_stoppable, pin};
use scheduler::moves::{Group, volumes_of};
use scheduler::place::{PlacementFailure, matches_placement};
use scheduler::{HostView, Presence, place};
use store::StoreError;
use tokio::sync::mpsc;

/// Timeout for a host to confirm a drain.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the drain action for each replica that is on the host.
pub(super) async fn status(services: &Services, host: &Host) -> Result<Drain, StoreError> {
    let mut items = Vec::new();
    let mut keep = Vec::new();
    let mut drained = host.mode.is_draining();
    let projects = services.store.projects_on(host.id.clone()).await?;
    for snapshot in &projects {
        let mut hosts =
            services.host_views(&HostViewQuery::project_hosts(snapshot, true).all_hosts()).await?;
        for view in hosts.iter_mut().filter(|view| view.host.id == host.id) {
            view.host.mode = HostMode::Draining;
        }
        let local = snapshot.replicas.iter().filter(|replica| replica.host_id == host.id);
        for replica in local.filter(|replica| !snapshot.is_completed(replica)) {
            let obstacle = obstacle(snapshot, replica, host, &hosts);
            let action = obstacle.as_ref().map_or(DrainAction::Move, Obstacle::action);
            let running = replica.state().is_active();
            let must_stop = host.mode == HostMode::Maintenance && is_stoppable(snapshot, replica);
            if must_stop {
                drained &= !running;
            } else if action == DrainAction::Stay {
                keep.push(replica.id.clone());
            } else {
                drained = false;
            }
            let reason = match obstacle {
                Some(obstacle) => Some(obstacle.to_string()),
                None => {
                    services.waits_for(&replica.service_id).map(|awaited| format!("waiting for {awaited}"))
                }
            };
            items.push(DrainItem {
                project: snapshot.project.name.clone(),
                service: snapshot.service_of(replica).map(|service| service.name.clone()).unwrap_or_default(),
                number: replica.number,
                action: action.into(),
                reason,
                running,
                movable: action == DrainAction::Stay && can_move_data(snapshot, replica, &hosts, &projects),
            });
        }
    }
    items.sort_by(|one, other| other.action.cmp(&one.action));
    if drained && services.live.supports(&host.id, FEATURE) {
        drained = confirm_drained(services, &host.id, keep).await;
    }
    Ok(Drain { host: host.name.clone(), mode: host.mode.as_str().to_owned(), drained, items })
}

/// Why a replica cannot simply start on another host.
enum Obstacle {
    Pinned(Pin),
    OnlyHost,
    Unplaceable(PlacementFailure),
}

impl Obstacle {
    fn action(&self) -> DrainAction {
        match self {
            Self::Pinned(Pin::Singleton) => DrainAction::Restart,
            Self::Pinned(_) | Self::OnlyHost | Self::Unplaceable(_) => DrainAction::Stay,
        }
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Pinned(pin) => write!(f, "{pin}"),
            Self::OnlyHost => f.write_str("there is no other host"),
            Self::Unplaceable(failure) => write!(f, "{failure}"),
        }
    }
}

fn obstacle(
    snapshot: &ProjectSnapshot,
    replica: &Replica,
    host: &Host,
    hosts: &[HostView],
) -> Option<Obstacle> {
    // It is already leaving.
    if !replica.is_active() {
        return None;
    }
    let service = snapshot.service_of(replica)?;
    let release = snapshot.release_of(replica)?;
    let is_singleton = match pin(snapshot, replica, host) {
        None => false,
        Some(Pin::Singleton) => true,
        Some(pin) => return Some(Obstacle::Pinned(pin)),
    };
    if hosts.len() == 1 {
        return Some(Obstacle::OnlyHost);
    }
    let placement = place(snapshot, service, release, hosts, &[]);
    // A suitable host may still be reconnecting after the server's start (OFF-4).
    let awaits_host = placement.transient
        && hosts.iter().any(|view| view.presence == Presence::Awaited && matches_placement(release, view));
    if placement.host.is_none() && !awaits_host {
        return Some(Obstacle::Unplaceable(placement.failure()));
    }
    is_singleton.then_some(Obstacle::Pinned(Pin::Singleton))
}

/// Whether another host could take a replica with its volumes.
fn can_move_data(
    snapshot: &ProjectSnapshot,
    replica: &Replica,
    hosts: &[HostView],
    projects: &[ProjectSnapshot],
) -> bool {
    if snapshot.project.is_copy() {
        return false;
    }
    let Some(service) = snapshot.service_of(replica) else { return false };
    let Some(source) = find_view(hosts, &replica.host_id) else { return false };
    if !volumes_of(snapshot, &service.name).iter().any(|volume| volume.host_id == replica.host_id) {
        return false;
    }
    let group = Group::of(snapshot, &service.name, &replica.host_id);
    group.check(source, projects).is_ok()
        && hosts.iter().any(|target| group.check_target(target, hosts).is_ok())
}

/// Sends the drain request (REQ-7). Returns whether the host's engine runs only the replicas in `keep`.
async fn confirm_drained(services: &Services, host: &HostId, keep: Vec<ReplicaId>) -> bool {
    let maintenance_id = server_base::random::number(1 << 48);
    let request = Frame::request(
        maintenance_id.to_string(),
        ToAgent::Maintenance(Maintenance { maintenance_id, keep }),
    );
    let (sender, mut responses) = mpsc::channel(64);
    services.live.send_command(host, LinkCommand::Request(Box::new(request), Some(sender)));
    let response = async {
        while let Some(response) = responses.recv().await {
            if let ToServer::MaintenanceStatus(status) = response
                && status.maintenance_id == maintenance_id
            {
                return status.remaining.is_some_and(|remaining| remaining.is_empty());
            }
        }
        false
    };
    tokio::time::timeout(CONFIRM_TIMEOUT, response).await.unwrap_or(false)
}
