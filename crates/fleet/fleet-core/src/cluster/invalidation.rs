//! Keeps this server's caches current. NOTIFY is only a wake-up: the outbox is read from the last applied ID, and it is
//! also polled. A server can die between a commit and its notice, so a departure reloads everything.

use std::time::Duration;

use fleet_store::Store;
use model::RunningTime;
use opamp_server::Server;
use server_base::clock;
use server_base::cluster::View;
use store::{AuditEntry, StoreError};

use crate::opamp::{Endpoint, end_session};
use crate::peers::Notice;
use crate::{attestation, enrolment, trust};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How far back a reload rereads trust decisions: the lease lifetime plus a margin for clock skew.
const RELOAD_WINDOW: Duration = Duration::from_secs(300);

/// How far this server has read the outbox.
#[derive(Debug)]
pub(crate) struct Cursor(tokio::sync::Mutex<Position>);

#[derive(Debug)]
struct Position {
    last: u64,
    /// When it was last known to be current.
    at: RunningTime,
    /// Whether something may have changed without a notice.
    is_stale: bool,
}

impl Cursor {
    /// The end of the outbox. Take it before loading any state.
    pub(crate) async fn at_end(store: &Store) -> Result<Self, StoreError> {
        let last = if store.is_shared() { store.notices_after(None).await?.last } else { 0 };
        Ok(Self(tokio::sync::Mutex::new(Position { last, at: clock::now(), is_stale: false })))
    }
}

/// Applies all notices so far; with `reload`, rereads everything. A cancelled caller does not interrupt it.
pub(crate) async fn catch_up(server: &Server<Endpoint>, reload: bool) -> Result<(), StoreError> {
    let server = server.clone();
    let work = tokio::spawn(async move {
        let endpoint = server.handler();
        let mut position = endpoint.cursor.0.lock().await;
        position.is_stale |= reload;
        let (now, read) = (clock::now(), endpoint.store.notices_after(Some(position.last)).await?);
        if read.last < position.last {
            tracing::error!(
                "the database has lost committed changes, as after a failover to a replica that lagged; repeat recent \
                 changes, above all revocations and the removal of users"
            );
            endpoint.store.record_action(AuditEntry::system(now, "database.rewind", "database")).await?;
        }
        let foreign = read.items.iter().filter(|(origin, _)| *origin != endpoint.epoch.0);
        // Another version may send a notice that this one does not know.
        let notices: Vec<_> =
            foreign.map(|(_, text)| serde_json::from_str(text).unwrap_or(Notice::Unknown)).collect();
        let needs_reload = position.is_stale || read.missed || notices.contains(&Notice::Unknown);
        apply(&server, notices, needs_reload.then(|| position.at.before(RELOAD_WINDOW))).await?;
        *position = Position { last: read.last, at: now, is_stale: false };
        Ok(())
    });
    work.await.unwrap_or(Err(StoreError::Closed))
}

/// Applies notices. Every step is safe to repeat after an error. With `reload_since`, rereads all state, including
/// trust decisions since that time.
async fn apply(
    server: &Server<Endpoint>,
    notices: Vec<Notice>,
    reload_since: Option<RunningTime>,
) -> Result<(), StoreError> {
    let (endpoint, is_reload) = (server.handler(), reload_since.is_some());
    if is_reload || notices.contains(&Notice::Tokens) {
        enrolment::reload(server).await?;
    }
    if is_reload || notices.contains(&Notice::TrustSettings) {
        trust::remote::reload_settings(server).await?;
    }
    if is_reload || notices.contains(&Notice::Attestation) {
        attestation::reload(server).await?;
    }
    if let Some(since) = reload_since {
        let changed = endpoint.store.trust_changed_since(since).await?;
        trust::remote::apply_decision(server, changed.into_iter().map(|uid| (uid, false)).collect(), false);
    }
    if is_reload {
        endpoint.configs.ledger.load(&endpoint.store, None).await?;
    }
    let mut plan_changed = is_reload || notices.contains(&Notice::Plan);
    for notice in notices {
        match notice {
            Notice::Plan | Notice::Tokens | Notice::TrustSettings | Notice::Attestation | Notice::Unknown => {
            }
            Notice::Stage(id, version) => {
                plan_changed = plan_changed || !endpoint.configs.load_stage(server, id, version).await?;
            }
            Notice::Moved(sessions) => {
                let own = sessions.into_iter().filter(|(_, epoch, _)| *epoch == endpoint.epoch.0);
                own.for_each(|(uid, _, session)| end_session(server, uid.0, session));
            }
            Notice::Retry(slot, uids) => {
                endpoint.configs.clear_failures(server, slot, &Vec::from_iter(uids.iter().map(|uid| uid.0)));
            }
            Notice::Labels(uids) => {
                endpoint.configs.load_remote_labels(uids.iter().map(|uid| uid.0).collect()).await?
            }
            Notice::Ledger(uids) => {
                let uids = uids.iter().map(|uid| uid.0).collect();
                endpoint.configs.ledger.load(&endpoint.store, Some(uids)).await?;
            }
            Notice::Rejections(changes) => endpoint.configs.apply_remote_rejections(changes),
            Notice::Decision { agents, revokes } => {
                trust::remote::apply_decision(
                    server,
                    agents.into_iter().map(|(uid, csr)| (uid.0, csr)).collect(),
                    revokes,
                );
            }
            Notice::Renamed(old, new) => endpoint.trust.allow_rename(old.0, new.0),
        }
    }
    if plan_changed {
        endpoint.configs.reload_plan(server).await?;
    }
    Ok(())
}

/// Whether a change may have been committed without a notice between two views.
fn may_have_missed(before: &View, now: &View) -> bool {
    before.recoveries != now.recoveries || before.members.iter().any(|member| now.has_left(member.epoch))
}

pub(crate) async fn run(server: Server<Endpoint>) {
    let (store, peers) = (&server.handler().store, &server.handler().peers);
    let mut views = peers.cluster.watch();
    let mut before = views.borrow_and_update().clone();
    let mut failing = false;
    loop {
        let uncertain = tokio::select! {
            () = store.notified() => false,
            () = tokio::time::sleep(POLL_INTERVAL) => false,
            _ = views.changed() => false,
            () = peers.reload_requested.notified() => true,
        };
        let now = views.borrow_and_update().clone();
        let missed = may_have_missed(&std::mem::replace(&mut before, now), &before);
        if uncertain {
            peers.publish(Notice::Unknown);
        }
        let result = catch_up(&server, uncertain || missed).await;
        if let (Err(error), false) = (&result, failing) {
            tracing::warn!(
                error = error as &dyn std::error::Error,
                "cannot read changes from other servers; retrying"
            );
        }
        failing = result.is_err();
    }
}
