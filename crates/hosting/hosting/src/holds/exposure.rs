//! The one hold for all that was open before an upgrade, and is closed by default. It stays open until a person answers,
//! because clients may depend on it.

use hosting_model::hosting::Exposure;
use hosting_store::ingress::IngressWrite;
use hosting_store::lan_access::LanAccess;
use model::alert::Owner;
use model::hold::{Decision, Hold, HoldKind};
use scheduler::exposure::ClosedPort;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;

use crate::context::Context;

pub(super) async fn hold(context: &Context) -> Result<Option<Hold>, ApiError> {
    let mut effects = held_ports(context).await?;
    effects.extend(context.services.open_since_upgrade().await?);
    for project in context.projects_open_to_lan().await? {
        effects
            .push(format!("{project} belongs to a team, and loses its host's LAN and link-local addresses"));
    }
    if effects.is_empty() {
        return Ok(None);
    }
    Ok(Some(Hold {
        kind: HoldKind::Exposure,
        subject: "server".to_owned(),
        owner: Owner::Server,
        summary: "Some running services are open in ways that would be closed by default.".to_owned(),
        effects,
        since: None,
        on_release: "They close, and no container restarts.".to_owned(),
        on_discard: Some("They stay open.".to_owned()),
    }))
}

async fn held_ports(context: &Context) -> Result<Vec<String>, ApiError> {
    let ingress = context.services.ingress.snapshot().await?;
    let mut lines = Vec::new();
    if !matches!(ingress.rows.exposure, Exposure::Held(_)) {
        return Ok(lines);
    }
    for project in context.store.snapshots_without_secrets().await? {
        for ClosedPort { service, port, cause } in ingress.held_ports(&project).into_values() {
            let owner = format!("{}/{}", project.project.name, service.name);
            lines.push(format!(
                "{owner}: port {}/{} {cause}, and closes to other machines",
                port.host, port.protocol
            ));
        }
    }
    Ok(lines)
}

pub(super) async fn decide(context: &Context, caller: &Caller, decision: Decision) -> Result<(), ApiError> {
    caller.require_unscoped("deciding what stays open after an upgrade")?;
    let entry = caller.entry("project.set-kind", "project");
    match decision {
        Decision::Release => context.services.close_open_projects(&entry).await?,
        Decision::Discard => context.services.keep_open_projects(&entry).await?,
    }
    let access = if decision == Decision::Release { LanAccess::Closed } else { LanAccess::Open };
    for project in context.projects_open_to_lan().await? {
        let entry = caller.entry("project.lan-access", format!("project/{project}"));
        context.set_lan_access(&project, access, entry).await?;
    }
    let answer = |exposure: &Exposure| match (exposure, decision) {
        (Exposure::Held(_), Decision::Release) => Some(Exposure::Closed),
        (Exposure::Held(routes), Decision::Discard) => Some(Exposure::Kept(routes.clone())),
        _ => None,
    };
    let ingress = &context.services.ingress;
    ingress
        .update(|rows| {
            Ok::<_, ApiError>((Vec::from_iter(answer(&rows.exposure).map(IngressWrite::Exposure)), None))
        })
        .await?;
    for host in context.store.host_profiles().await?.iter() {
        context.services.live.state_changed(&host.id);
    }
    Ok(())
}
