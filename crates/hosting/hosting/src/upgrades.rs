//! Agent upgrades (REQ-5). The task polls the hosts of the current wave with the `upgrade` request itself, which a host
//! acts on once, so a lost message or a restart on either side needs no special handling.

mod routes;
mod waves;

use std::time::Duration;

use futures_util::future::join_all;
use host_proto::upgrade::{FEATURE, UpgradePhase, UpgradeStatus};
use host_proto::{Frame, ToAgent, ToServer};
use hosting_core::live::LinkCommand;
use hosting_store::upgrades::{HostProgress, Upgrade};
pub(crate) use routes::{download, router};
use serde_json::json;
use server_base::clock;
use server_base::http::problem::ApiError;
use server_base::tasks::workflow::{Periodic, Runner, Wake, Workflow};
use store::{AuditEntry, StoreError};
use tokio::sync::mpsc;

use crate::Context;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Timeout for a host's response to a poll.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long an uploaded binary is kept.
const BINARY_RETENTION: Duration = Duration::from_hours(24);
const EXPIRY: Periodic =
    Periodic { name: "expiry", first_after: Duration::from_hours(1), min_interval: Duration::from_hours(1) };

pub(crate) async fn run(context: Context) {
    context.run_workflow(Upgrades(&context)).await;
}

struct Upgrades<'a>(&'a Context);

impl Workflow for Upgrades<'_> {
    const NAME: &'static str = "host upgrades";

    async fn step(&mut self, runner: &mut Runner) -> Result<Wake, ApiError> {
        let context = self.0;
        if advance(context).await? {
            runner.postpone(EXPIRY);
            return Ok(Wake::After(POLL_INTERVAL));
        }
        if context.history.allows_deletion() && runner.take_due(EXPIRY) {
            let expired = context.store.expire_agent_binaries(clock::now().before(BINARY_RETENTION)).await?;
            if expired > 0 {
                context.blobs.collect_garbage(&context.store).await;
            }
        }
        Ok(Wake::OnWrite)
    }
}

/// Takes one step. Returns whether an upgrade is still running.
async fn advance(context: &Context) -> Result<bool, StoreError> {
    let running =
        context.store.upgrades(None, 1).await?.pop().filter(|upgrade| upgrade.finished_at.is_none());
    let Some(mut upgrade) = running else { return Ok(false) };
    let before = upgrade.plan.clone();
    let responses = join_all(upgrade.plan.hosts.iter().map(|host| poll(context, &upgrade, host))).await;
    let live = &context.services.live;
    let now = clock::now();
    for (host, response) in upgrade.plan.hosts.iter_mut().zip(responses) {
        waves::observe(host, response, before.timeout_seconds, now, live.running_for());
    }
    // Hosts need some time to reconnect after the server starts.
    let is_past_startup = live.running_for() >= live.timers.offline_after;
    let readiness = |host: &HostProgress| match live.has_feature(&host.id, FEATURE) {
        Some(true) => waves::Readiness::Ready,
        None if !is_past_startup || live.presence(&host.id) == scheduler::Presence::Online => {
            waves::Readiness::Reconnecting
        }
        _ => waves::Readiness::Offline,
    };
    let ended = waves::step(&mut upgrade.plan, upgrade.cancelled, now, readiness);
    if ended || upgrade.plan != before {
        let end = ended.then(|| {
            let detail = json!({ "state": waves::outcome(&upgrade.plan, upgrade.cancelled).as_str() });
            AuditEntry::system(now, "host-upgrade.end", format!("host-upgrade/{}", upgrade.id))
                .with(None, Some(detail))
        });
        context.store.update_upgrade(upgrade.id, upgrade.plan, end).await?;
        context.hub.hosts_changed(before.hosts.iter().map(|host| host.id.to_string()));
    }
    Ok(!ended)
}

/// Sends the request to a host of the current wave and waits for its status.
async fn poll(context: &Context, upgrade: &Upgrade, host: &HostProgress) -> Option<UpgradeStatus> {
    if !waves::is_active(host) {
        return None;
    }
    let binary = upgrade.plan.binaries.iter().find(|binary| binary.arch == host.arch)?;
    // The number alone could repeat after the database is restored.
    let upgrade_id = format!("{}-{}", upgrade.id, upgrade.created_at.0);
    if let version @ Some(_) = new_published_version(context, host).await {
        return Some(UpgradeStatus { upgrade_id, phase: UpgradePhase::Upgraded, version, error: None });
    }
    let request = ToAgent::Upgrade(host_proto::upgrade::Upgrade {
        upgrade_id: upgrade_id.clone(),
        sha256: binary.sha256.clone(),
        size: binary.size,
        signature: binary.signature.clone(),
        confirm_timeout_ms: u64::from(upgrade.plan.timeout_seconds) * 1000,
        url: None,
    });
    let (sender, mut responses) = mpsc::channel(64);
    context
        .services
        .live
        .send_command(&host.id, LinkCommand::Request(Box::new(Frame::notification(request)), Some(sender)));
    let response = async {
        loop {
            match responses.recv().await? {
                ToServer::UpgradeStatus(status) if status.upgrade_id == upgrade_id => return Some(status),
                _ => {}
            }
        }
    };
    tokio::time::timeout(RESPONSE_TIMEOUT, response).await.ok().flatten()
}

/// The published wire format has no answer for an upgrade that succeeded: the host comes back with another version.
async fn new_published_version(context: &Context, progress: &HostProgress) -> Option<String> {
    let host = context.store.host(progress.id.as_str()).await.ok()??;
    (host.facts.published_format && host.agent_version != progress.from_version).then_some(host.agent_version)
}
