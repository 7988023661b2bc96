//! Plans for draining, failing over and fencing a host.

use hosting_api::availability::DrainItem;
use hosting_api::services::Plan;
use hosting_model::hosting::{Host, HostMode, ProjectSnapshot, Replica, Risk, RiskKind};
use hosting_model::states::DrainAction;
use scheduler::mobility::{Pin, StatefulReplicas, fenced, pin, unreported_data};

/// `mode` is the one that the drain gives the host.
pub(super) fn drain(host: &Host, mode: HostMode, items: &[DrainItem]) -> Plan {
    let remaining = if mode == HostMode::Maintenance {
        "are stopped afterwards"
    } else {
        "keep running (--stop stops them)"
    };
    let summary = format!("Drain host {}. Replicas that stay {remaining}.", host.name);
    Plan::new(summary, Vec::new(), items.iter().map(|item| drain_line(item, mode)))
}

fn drain_line(item: &DrainItem, mode: HostMode) -> String {
    let service = format!("{}/{}", item.project, item.service);
    let replica = format!("{service}-{}", item.number);
    let mut line = match DrainAction::of(&item.action) {
        Some(DrainAction::Stay) if mode == HostMode::Maintenance => format!("- {replica} stays and stops"),
        Some(DrainAction::Stay) => format!("= {replica} stays"),
        Some(DrainAction::Restart) => format!("~ {replica} stops, then starts on another host"),
        Some(DrainAction::Move) | None => format!("~ {replica} moves to another host"),
    };
    if let Some(reason) = &item.reason {
        line.push_str(&format!(": {reason}"));
    }
    if item.movable {
        line.push_str(&format!("; muster services move {service} moves it with its data"));
    }
    line
}

pub(super) fn undrain(host: &Host, items: &[DrainItem]) -> Plan {
    let stopped = items.iter().filter(|item| !item.running);
    let lines = stopped.map(|item| format!("+ {}/{}-{} starts", item.project, item.service, item.number));
    Plan::new(format!("End the drain of host {}: it takes new replicas again.", host.name), Vec::new(), lines)
}

pub(super) fn failover(host: &Host, projects: &[ProjectSnapshot]) -> Plan {
    let mut lines = Vec::new();
    for snapshot in projects {
        for replica in active_on(snapshot, host) {
            lines.push(outage_line(&label(snapshot, replica), pin(snapshot, replica, host)));
        }
    }
    Plan::new(format!("Fail over host {} now.", host.name), Vec::new(), lines)
}

pub(super) fn fence(host: &Host, stateful: StatefulReplicas, projects: &[ProjectSnapshot]) -> Plan {
    let mut destructive = Vec::new();
    let mut lines = Vec::new();
    for snapshot in projects {
        let abandoned = fenced(snapshot, host, stateful);
        for replica in active_on(snapshot, host) {
            let name = label(snapshot, replica);
            let pin = pin(snapshot, replica, host);
            if abandoned.replicas.contains(&replica) {
                destructive.extend(pin.and_then(|pin| risk_of_moving(&name, &pin, &host.name)));
                lines.push(outage_line(&name, None));
            } else {
                lines.push(outage_line(&name, pin));
            }
        }
    }
    let data = match stateful {
        StatefulReplicas::StartEmpty => "Services with data start with empty volumes.",
        StatefulReplicas::StayStranded => {
            "Services with data stay stranded (muster hosts recover restores them; --empty-volumes moves them without their data)."
        }
    };
    let summary = format!(
        "Declare host {} dead, cordon it, and start its replicas elsewhere. Make sure that it is powered off. {data}",
        host.name
    );
    Plan::new(summary, destructive, lines)
}

fn risk_of_moving(name: &str, pin: &Pin, host: &str) -> Option<Risk> {
    match pin {
        Pin::Data(data) => {
            let text = format!("{name} starts without its data; {data} stays on {host}");
            Some(RiskKind::EmptyVolume.to(&[name], text))
        }
        Pin::Singleton => {
            let text = format!(
                "{name} runs twice if {host} is still on, or boots again and the service does not set \
                 x-muster.wait_for_server"
            );
            Some(RiskKind::SecondWriter.to(&[name], text))
        }
        Pin::OutdatedAgent => Some(unreported_data(name, host)),
        Pin::Global | Pin::Named | Pin::Job | Pin::Namespace => None,
    }
}

fn active_on<'a>(snapshot: &'a ProjectSnapshot, host: &'a Host) -> impl Iterator<Item = &'a Replica> {
    snapshot.replicas.iter().filter(move |replica| replica.host_id == host.id && replica.is_active())
}

fn label(snapshot: &ProjectSnapshot, replica: &Replica) -> String {
    let service = snapshot.service_of(replica).map_or("", |service| &service.name);
    format!("{}/{service}-{}", snapshot.project.name, replica.number)
}

fn outage_line(name: &str, stranded_by: Option<Pin>) -> String {
    match stranded_by {
        Some(reason) => format!("= {name} stays stranded: {reason}"),
        None => format!("~ {name} starts on another host"),
    }
}
