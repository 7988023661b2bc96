//! Host admission: verifies that a hello comes from the machine that owns the token (CONNECT-7). Session state is
//! durable before the welcome is sent.

use std::time::Duration;

use host_proto::generation::{StateVersion, SyncStatus, sync_status};
use host_proto::id::SessionId;
use host_proto::message::Hello;
use host_proto::secret::Secret;
use host_proto::server::{
    AdmissionDecision, Alert, Claimant, EnrolledIdentity, Input, Ratchet, Refusal, SessionParams,
};
use hosting_core::live::LinkCommand;
use hosting_core::services::allocate::{random, unsigned_millis};
use hosting_model::hosting::{Host, agent_version};
use hosting_store::HostSession;
use server_base::clock;
use store::StoreError;
use tokio::sync::oneshot;

use super::Connection;

/// Close reason sent to a removed host.
const REMOVED_REASON: &str = "this host was removed or replaced by another machine";
/// Timeout for an existing connection to answer a liveness probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(6);
/// Leaves room for generations that readers with floating-point numbers can tell apart.
const MAX_GENERATION_FLOOR: u64 = 1 << 52;

impl Connection {
    /// Admits or refuses the host.
    pub(super) async fn on_hello(&mut self, hello: Hello) {
        if !self.services.live.may_connect(&self.id) {
            return self.refuse_busy("too many connection attempts from this host; retry later");
        }
        match self.revalidate_token().await {
            Ok(true) => {}
            Ok(false) => return self.on_removed(),
            Err(error) => {
                self.log_store_error(&error);
                return self.refuse_busy("the server cannot look up this host; retry later");
            }
        }
        let candidate = Claimant { identity: hello.identity.clone(), address: self.peer.address.to_string() };
        let verdict = self.decide(&candidate).await;
        match verdict {
            AdmissionDecision::Admit { alert } => {
                // If the database went back, the session secret that is stale is its own.
                let host = &self.peer.link.host;
                let is_ahead = host.adopting || hello.generation > host.generation;
                if let Some(alert) = alert.filter(|it| !(is_ahead && matches!(it, Alert::RolledBack))) {
                    self.services.alert(&self.id, describe_alert(&alert));
                }
                match self.admit(&hello).await {
                    Ok(()) => {}
                    Err(StoreError::Missing(_)) => self.on_removed(),
                    Err(error) => {
                        self.log_store_error(&error);
                        self.refuse_busy("the server cannot record this connection; retry later");
                    }
                }
            }
            AdmissionDecision::Refuse(Refusal { code, error, alert }) => {
                if let Some(alert) = alert {
                    self.services.alert(&self.id, describe_alert(&alert));
                    crate::mesh::clones::record_refusal(&self.services, &self.id, self.peer.address);
                }
                self.refuse(code, error);
            }
            AdmissionDecision::Probe => {
                self.refuse_busy("another connection from this host is being checked")
            }
        }
    }

    /// Revalidates the token: the host may have been removed or replaced between the WebSocket upgrade and the hello.
    async fn revalidate_token(&mut self) -> Result<bool, StoreError> {
        let link = self.services.store.host_of_token(self.peer.token, clock::now()).await?;
        let is_valid = link.is_some();
        if let Some(link) = link {
            self.peer.link = link;
        }
        Ok(is_valid)
    }

    /// Closes the connection of a removed host.
    fn on_removed(&mut self) {
        if self.receivers.take().is_some() {
            self.services.live.forget(&self.id, REMOVED_REASON);
        }
        let now = self.now();
        self.session.handle(now, Input::Removed { reason: REMOVED_REASON.to_owned() });
    }

    async fn decide(&mut self, candidate: &Claimant) -> AdmissionDecision {
        let link = &self.peer.link;
        let known = EnrolledIdentity {
            machine_id: link.host.machine_id.clone(),
            instance_id: link.host.instance_id.clone(),
            wg_public_key: link.host.wg_public_key.clone(),
        };
        let now = self.services.live.now();
        let ratchet = &self.peer.link.ratchet.clone();
        let (verdict, probe) = self.services.live.with_entry(&self.id, |entry| {
            if entry.probing {
                return (AdmissionDecision::Refuse(Refusal::busy()), None);
            }
            let verdict = entry.admission.decide(now, &known, ratchet, candidate);
            if verdict != AdmissionDecision::Probe {
                return (verdict, None);
            }
            let (sender, receiver) = oneshot::channel();
            let is_sent =
                entry.link.as_ref().is_some_and(|it| it.commands.try_send(LinkCommand::Ping(sender)).is_ok());
            entry.probing = true;
            (verdict, Some((is_sent, receiver)))
        });
        let Some((is_sent, receiver)) = probe else { return verdict };
        let alive = is_sent && matches!(tokio::time::timeout(PROBE_TIMEOUT, receiver).await, Ok(Ok(true)));
        let now = self.services.live.now();
        self.services.live.with_entry(&self.id, |entry| {
            entry.probing = false;
            entry.admission.probed(now, alive, ratchet, candidate)
        })
    }

    async fn admit(&mut self, hello: &Hello) -> Result<(), StoreError> {
        let (services, at) = (self.services.clone(), clock::now());
        let secret = Secret::new(hex::encode(random::<32>()?));
        let presented = hello.identity.session_secret_prev.as_ref();
        let ratchet: Ratchet = self.peer.link.ratchet.advance(presented, &secret);
        let session = HostSession {
            host_id: self.id.clone(),
            boot_id: hello.identity.boot_id.clone(),
            ratchet: ratchet.clone(),
            facts: hello.facts.clone(),
            agent_version: agent_version::of(hello),
            at,
        };
        services.store.host_connected(session).await?;
        self.peer.link.ratchet = ratchet;
        // Using an offered token confirms it, because the host must have persisted it.
        let until = at.after(host_proto::limits::TOKEN_GRACE);
        services.store.confirm_host_token(self.id.clone(), self.peer.token, at, until).await?;
        self.receivers = Some(
            services.live.register_connection(&self.id, self.link_start(at, hello.facts.docker.clone())),
        );
        self.resume_published_tasks().await?;
        services.handle_hello(&self.id, hello).await?;
        services.update_mesh_member(&self.id, &hello.facts, self.peer.address).await?;
        let age = at.0.saturating_sub(self.peer.link.token_created_at.0);
        let host = self.load_host(hello).await?;
        let stored = StateVersion::new(services.epoch_of(&host), host.generation);
        self.stored = Some(stored.clone());
        if let Some(edge) = &mut self.socket.edge {
            edge.settings.epoch.clone_from(&stored.epoch);
            self.generation_floor =
                hello.generation.max(self.peer.link.host.generation).min(MAX_GENERATION_FLOOR);
        }
        let welcome = SessionParams {
            session_id: SessionId::generate(unsigned_millis(at), random()?),
            session_secret: secret,
            time_at: clock::rfc3339(at),
            notice: None,
            reconnect_spread: super::RECONNECT_SPREAD,
            stored,
            token_age: Duration::from_millis(u64::try_from(age).unwrap_or(0)),
        };
        tracing::info!(
            host = %self.id, address = %self.peer.address, agent = %hello.agent.version,
            "host {} connected", host.name
        );
        let now = self.now();
        self.session.handle(now, Input::Admit(welcome));
        for snapshot in services.store.projects_on(self.id.clone()).await? {
            services.enqueue_reconcile(snapshot.project.id);
        }
        services.retry_unplaced();
        services.hub.hosts_changed([self.id.to_string()]);
        Ok(())
    }

    /// Loads the host. If it has applied a state from an epoch that this database does not know, the database was
    /// restored from an older backup, so the host switches to adopting (R26). The session reports a generation that is
    /// ahead within the epoch.
    async fn load_host(&mut self, hello: &Hello) -> Result<Host, StoreError> {
        let (services, id) = (self.services.clone(), self.id.clone());
        let host = services.store.host(id.as_str()).await?.ok_or(StoreError::Missing("host"))?;
        let stored = StateVersion::new(services.epoch_of(&host), host.generation);
        let status = hello.applied().map_or(SyncStatus::Known, |it| sync_status(&stored, Some(&it)));
        if host.adopting {
            services.invalidate_unreported(&id).await?;
            return Ok(host);
        }
        // A host that was away during a known loss is no evidence of another.
        let last_seen = self.peer.link.host.last_seen;
        if status != SyncStatus::Known && last_seen > self.history.lost_at() {
            self.report_rollback().await?;
        }
        // The `hello_ack` of the published wire format names the epoch, so a new one must begin before it.
        if status == SyncStatus::Known || (status == SyncStatus::Ahead && self.socket.edge.is_none()) {
            return Ok(host);
        }
        services.handle_lost_history(&id).await?;
        services.store.host(id.as_str()).await?.ok_or(StoreError::Missing("host"))
    }
}

/// Formats an admission alert for operators.
fn describe_alert(alert: &Alert) -> String {
    match alert {
        Alert::OtherMachine { connected: Some(connected), claimant: candidate } => format!(
            "another machine at {candidate} presented its token and was refused; the host at {connected} \
             stays connected"
        ),
        Alert::OtherMachine { connected: None, claimant: candidate } => {
            format!("another machine at {candidate} presented its token and was refused")
        }
        Alert::CloneDetected { connected, claimant: candidate } => format!(
            "a clone at {candidate} was refused; the host at {connected} stays connected. Join the clone \
             with its own token"
        ),
        Alert::RolledBack => {
            "its on-disk state is stale: a snapshot was restored, or its disk was full".to_owned()
        }
        Alert::Flapping { previous: before, claimant: candidate } => format!(
            "two machines, at {before} and {candidate}, alternate as this host; shut one down or rejoin it"
        ),
    }
}
