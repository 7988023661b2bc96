//! Plans for draining, failing over and fencing a host.

use hosting_api::availability::{DrainItem, FenceRequest};
use hosting_api::services::Plan;
use hosting_model::hosting::RiskKind;
use hosting_model::hosting::{Host, ProjectSnapshot, Replica};
use scheduler::mobility::{Pin, fenced, pin};

pub(super) fn drain(host: &Host, stop: bool, items: &[DrainItem]) -> Plan {
    let remaining = if stop { "are stopped afterwards" } else { "keep running (--stop stops them)" };
    let line = |it: &DrainItem| {
        let (sign, action) = match it.action.as_str() {
            "stay" if stop => ('-', "stays and stops"),
            "stay" => ('=', "stays"),
            "restart" => ('~', "stops, then starts on another host"),
            _ => ('~', "moves to another host"),
        };
        let reason = it.reason.as_ref().map(|it| format!(": {it}")).unwrap_or_default();
        let name = format!("{}/{}", it.project, it.service);
        let offer = match it.movable {
            true => format!("; muster services move {name} moves it with its data"),
            false => String::new(),
        };
        format!("{sign} {name}-{} {action}{reason}{offer}", it.number)
    };
    let summary = format!("Drain host {}. Replicas that stay {remaining}.", host.name);
    Plan::new(summary, Vec::new(), items.iter().map(line))
}

pub(super) fn undrain(host: &Host, items: &[DrainItem]) -> Plan {
    let stopped = items.iter().filter(|it| !it.running);
    let lines = stopped.map(|it| format!("+ {}/{}-{} starts", it.project, it.service, it.number));
    Plan::new(format!("End the drain of host {}: it takes new replicas again.", host.name), Vec::new(), lines)
}

pub(super) fn failover(host: &Host, projects: &[ProjectSnapshot]) -> Plan {
    let lines = projects.iter().flat_map(|snapshot| {
        active_on(snapshot, host).map(move |it| line(snapshot, it, host, pin(snapshot, it, host).is_none()))
    });
    Plan::new(format!("Fail over host {} now.", host.name), Vec::new(), lines)
}

pub(super) fn fence(host: &Host, request: &FenceRequest, projects: &[ProjectSnapshot]) -> Plan {
    let (mut destructive, mut lines) = (Vec::new(), Vec::new());
    for snapshot in projects {
        let (replicas, _) = fenced(snapshot, host, request.empty_volumes);
        for replica in active_on(snapshot, host) {
            let moves = replicas.contains(&replica);
            let name = label(snapshot, replica);
            destructive.extend(match pin(snapshot, replica, host).filter(|_| moves) {
                Some(Pin::Data(data)) => {
                    Some(RiskKind::EmptyVolume.to(
                        &[&name],
                        format!("{name} starts without its data; {data} stays on {}", host.name),
                    ))
                }
                Some(Pin::Singleton) => Some(RiskKind::SecondWriter.to(
                    &[&name],
                    format!(
                        "{name} runs twice if {} is still on, or boots again and the service does not set \
                     x-muster.wait_for_server",
                        host.name
                    ),
                )),
                _ => None,
            });
            lines.push(line(snapshot, replica, host, moves));
        }
    }
    let data = match request.empty_volumes {
        true => "Services with data start with empty volumes.",
        false => "Services with data stay stranded (--empty-volumes moves them without their data).",
    };
    let summary = format!(
        "Declare host {} dead, cordon it, and start its replicas elsewhere. Make sure that it is powered off. {data}",
        host.name
    );
    Plan::new(summary, destructive, lines)
}

fn active_on<'a>(snapshot: &'a ProjectSnapshot, host: &'a Host) -> impl Iterator<Item = &'a Replica> {
    snapshot.replicas.iter().filter(move |it| it.host_id == host.id && it.is_active())
}

fn label(snapshot: &ProjectSnapshot, replica: &Replica) -> String {
    let service = snapshot.service_of(replica).map_or("", |it| &it.name);
    format!("{}/{service}-{}", snapshot.project.name, replica.number)
}

fn line(snapshot: &ProjectSnapshot, replica: &Replica, host: &Host, moves: bool) -> String {
    let name = label(snapshot, replica);
    match pin(snapshot, replica, host).filter(|_| !moves) {
        Some(reason) => format!("= {name} stays stranded: {reason}"),
        None => format!("~ {name} starts on another host"),
    }
}
