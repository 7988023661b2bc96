//! Starts the optional features that the application enabled, and performs the session's actions for them.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use opamp_proto::agent::{Action, AgentSession, CommandLog, ConnectionState, Input};
use opamp_proto::{Moment, wire};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

#[cfg(feature = "attestation")]
use crate::attestation_check::{AnchorSource, AttestationCheck};
use crate::connections::routes::{LocalSettings, Routes};
use crate::connections::{self, Job, OtherConnections, OtherConnectionsHook, Prepared, certificate};
use crate::dial::Route;
use crate::hook::blocking;
use crate::runner::Request;
use crate::storage::with_storage;
use crate::{Event, Notification, Storage};
#[cfg(feature = "packages")]
use crate::{Packages, packages};

/// Capacity of the outgoing custom message queue.
const CUSTOM_QUEUE_CAPACITY: usize = 64;

/// The builder's options for the optional features.
#[derive(Default)]
pub(crate) struct Options {
    pub(crate) connection_settings: bool,
    pub(crate) request_certificate: bool,
    pub(crate) command_status: bool,
    #[cfg(feature = "attestation")]
    pub(crate) attestation: Option<AnchorSource>,
    pub(crate) other_connections: Option<OtherConnectionsHook>,
    pub(crate) telemetry_hook: Option<connections::TelemetryHook>,
    #[cfg(feature = "packages")]
    pub(crate) packages: Option<Packages>,
    #[cfg(feature = "own-telemetry")]
    pub(crate) telemetry: Option<crate::OwnTelemetry>,
}

pub(crate) struct OptionalFeatures {
    options: Options,
    local: Arc<LocalSettings>,
    storage: Arc<Mutex<dyn Storage>>,
    /// The outcome of the last write. A candidate that is not on disk must not be tried.
    last_write: Result<(), String>,
    accepted: watch::Sender<Arc<Routes>>,
    candidate: Option<Arc<Routes>>,
    on_trial: bool,
    jobs: mpsc::UnboundedSender<Job>,
    package_offers: watch::Sender<wire::PackagesAvailable>,
    /// Whether the next of those offers retries failed packages.
    may_retry_packages: Arc<AtomicBool>,
    workers: JoinSet<()>,
    pub(crate) results: mpsc::Receiver<Request>,
    next_renewal_check: Moment,
    #[cfg(feature = "attestation")]
    pub(crate) attestation: Option<AttestationCheck>,
}

impl OptionalFeatures {
    pub(crate) async fn start(
        mut options: Options,
        session: &mut AgentSession,
        local: LocalSettings,
        storage: Arc<Mutex<dyn Storage>>,
    ) -> Result<Self, String> {
        if options.request_certificate && !local.durable {
            return Err("requesting a certificate needs durable storage, such as FileStorage".to_owned());
        }
        session.enable_custom_messages(CUSTOM_QUEUE_CAPACITY);
        if options.command_status {
            session.enable_command_status(load_commands(&storage).await);
        }
        #[cfg(feature = "attestation")]
        let attestation = match options.attestation.take() {
            Some(source) => Some(AttestationCheck::start(source, session, storage.clone()).await?),
            None => None,
        };
        if options.connection_settings {
            let settings = wire::OpAmpConnectionSettings {
                destination_endpoint: local.route.endpoint.as_str().to_owned(),
                certificate: local
                    .tls
                    .key_pem()
                    .map(|private_key| wire::TlsCertificate { private_key, ..Default::default() }),
                ..Default::default()
            };
            let state = with_storage(&storage, |storage| storage.load_connection()).await?;
            session.enable_connection_settings(settings, state.unwrap_or_default());
        }
        let (local, settings) = (Arc::new(local), session.connection_state().accepted.clone());
        let ((jobs, queued), (sender, results)) = (mpsc::unbounded_channel(), mpsc::channel(16));
        let _ = jobs.send(Job::Restore(Box::new(settings.clone())));
        let base = local.clone();
        let routes = blocking(move || base.routes(&settings)).await;
        let accepted = watch::Sender::new(Arc::new(
            routes.map_err(|reason| format!("stored connection settings: {reason}"))?,
        ));
        let (package_offers, mut workers) = (watch::Sender::default(), JoinSet::new());
        let may_retry_packages = Arc::new(AtomicBool::new(false));
        #[cfg(feature = "packages")]
        if let Some(packages) = options.packages.take() {
            let (offers, routes, sender) = (package_offers.subscribe(), accepted.subscribe(), sender.clone());
            let may_retry = may_retry_packages.clone();
            let worker =
                blocking(move || packages::worker::Worker::open(packages, offers, routes, sender, may_retry))
                    .await?;
            session.enable_packages();
            session.handle(Moment::default(), worker.status());
            workers.spawn(worker.run());
        }
        if options.connection_settings {
            let worker = connections::Worker {
                local: local.clone(),
                hook: options.other_connections.take(),
                applied: OtherConnections::new(),
                telemetry_hook: options.telemetry_hook.take(),
            };
            workers.spawn(worker.run(queued, sender));
        }
        Ok(Self {
            options,
            local,
            storage,
            last_write: Ok(()),
            accepted,
            candidate: None,
            on_trial: false,
            jobs,
            package_offers,
            may_retry_packages,
            workers,
            results,
            next_renewal_check: Moment::default(),
            #[cfg(feature = "attestation")]
            attestation,
        })
    }

    /// Makes the server present its signing chain again.
    pub(crate) fn reset_attestation(&mut self) {
        #[cfg(feature = "attestation")]
        if let Some(check) = &mut self.attestation {
            check.reset();
        }
    }

    pub(crate) fn retry_packages(&self) {
        self.may_retry_packages.store(true, Ordering::SeqCst);
    }

    /// The route for the next OpAMP connection.
    pub(crate) fn route(&self) -> Arc<Route> {
        match self.candidate.as_ref().filter(|_| self.on_trial) {
            Some(candidate) => candidate.opamp.clone(),
            None => self.accepted.borrow().opamp_at(SystemTime::now()),
        }
    }

    pub(crate) async fn perform(
        &mut self,
        action: Action,
        session: &mut AgentSession,
        now: Moment,
    ) -> Option<Notification> {
        match action {
            Action::PersistConnection(state) => {
                self.last_write =
                    with_storage(&self.storage, move |storage| storage.save_connection(&state)).await;
                let reason = self.last_write.clone().err()?;
                tracing::error!(reason, "cannot store connection settings");
                return Some(Notification::Event(Event::StorageFailed { reason }));
            }
            Action::PrepareSettings(candidate) => self.prepare(candidate, session, now),
            Action::UseCandidateSettings => self.on_trial = true,
            Action::UseAcceptedSettings => self.on_trial = false,
            Action::UseLocalSettings => {
                tracing::warn!("the server refused the stored credentials; trying the local configuration");
                self.candidate =
                    Some(Arc::new(self.local.local_routes(self.accepted.borrow().telemetry.clone())));
                self.on_trial = true;
            }
            Action::SettingsReset => {
                self.on_trial = false;
                self.next_renewal_check = now;
                self.accepted.send_replace(self.candidate.take()?);
            }
            Action::SettingsResolved(status) => {
                return Some(self.resolved(status, session.connection_state(), now));
            }
            Action::CertificateRefused(reason) => {
                tracing::warn!(reason, "certificate request failed");
                let state = session.connection_state();
                let valid = state
                    .certificate()
                    .and_then(certificate::validity)
                    .is_some_and(|(_, until)| until > SystemTime::now());
                self.next_renewal_check = now
                    + if valid {
                        certificate::next_check_in(state, SystemTime::now())
                    } else {
                        certificate::RETRY_INTERVAL
                    };
                return Some(Notification::CertificateRefused { reason });
            }
            Action::SyncPackages(offer) => drop(self.package_offers.send_replace(offer)),
            Action::ServerCustomCapabilities(names) => {
                return Some(Notification::ServerCustomCapabilities(names));
            }
            Action::CustomMessage(message) => return Some(Notification::CustomMessage(message)),
            Action::PersistCommands(log) => {
                let reason =
                    with_storage(&self.storage, move |storage| storage.save_commands(&log)).await.err()?;
                tracing::error!(reason, "cannot store the status of commands");
                return Some(Notification::Event(Event::StorageFailed { reason }));
            }
            Action::Restart { id } => return Some(Notification::Restart { id }),
            Action::RestartResumed { id } => return Some(Notification::RestartResumed { id }),
            _ => {}
        }
        None
    }

    fn prepare(
        &self,
        candidate: Box<wire::ConnectionSettingsOffers>,
        session: &mut AgentSession,
        now: Moment,
    ) {
        if let Err(reason) = &self.last_write {
            return session
                .handle(now, Input::SettingsPrepared(Err(format!("cannot store the settings: {reason}"))));
        }
        let state = session.connection_state();
        let current = state.certificate().map(|certificate| certificate.private_key.clone());
        let keys = current.into_iter().chain([state.csr_key.clone()]).collect();
        let _ = self.jobs.send(Job::Prepare { candidate, accepted: Box::new(state.accepted.clone()), keys });
    }

    pub(crate) fn prepared(&mut self, prepared: Prepared) -> Input {
        Input::SettingsPrepared(prepared.and_then(|(settings, routes)| {
            self.local.tls.check_downgrade(&self.route().endpoint, &routes.opamp.endpoint)?;
            self.candidate = Some(routes);
            Ok(settings)
        }))
    }

    fn resolved(
        &mut self,
        status: wire::ConnectionSettingsStatus,
        state: &ConnectionState,
        now: Moment,
    ) -> Notification {
        let reconnected = std::mem::take(&mut self.on_trial);
        if let Some(routes) = self.candidate.take()
            && status.status() == wire::ConnectionSettingsStatuses::Applied
        {
            tracing::info!("connection settings applied");
            self.accepted.send_replace(routes);
            if reconnected {
                self.next_renewal_check = now + certificate::next_check_in(state, SystemTime::now());
            }
        } else {
            tracing::warn!(reason = status.error_message, "connection settings rejected");
            let _ = self.jobs.send(Job::Restore(Box::new(state.accepted.clone())));
        }
        Notification::ConnectionSettings(status)
    }

    /// When [`Self::renew`] has to run next.
    pub(crate) fn renewal_check(&self, state: &ConnectionState) -> Option<Moment> {
        let idle = state.csr.is_empty() && state.candidate.is_none();
        (self.options.request_certificate && idle).then_some(self.next_renewal_check)
    }

    pub(crate) fn instance_uid_changed(&mut self) {
        self.next_renewal_check = Moment::default();
    }

    /// Sends a CSR if one is due, or if `forced`. A pending request is never replaced.
    pub(crate) fn renew(&mut self, session: &mut AgentSession, now: Moment, forced: bool) {
        let (state, uid) = (session.connection_state(), session.instance_uid());
        if self.renewal_check(state).is_none_or(|check| now < check && !forced) {
            return;
        }
        let due_in = certificate::renewal_in(state, uid, SystemTime::now());
        if !forced && !due_in.is_zero() {
            self.next_renewal_check = now + due_in.min(certificate::RETRY_INTERVAL);
            return;
        }
        self.next_renewal_check = now + certificate::RETRY_INTERVAL;
        #[cfg(feature = "certificate-requests")]
        match certificate::request(uid) {
            Ok(request) => session.handle(now, request),
            Err(error) => tracing::error!(%error, "cannot generate a CSR"),
        }
    }

    #[cfg(feature = "own-telemetry")]
    pub(crate) fn update_telemetry(&self, session: &AgentSession) {
        if let Some(telemetry) = &self.options.telemetry {
            telemetry.update(self.accepted.borrow().clone(), session);
        }
    }

    pub(crate) async fn stop(&mut self) {
        self.workers.shutdown().await;
        #[cfg(feature = "own-telemetry")]
        if let Some(telemetry) = &self.options.telemetry {
            telemetry.stop().await;
        }
    }
}

/// A lost log costs at most the result of a restart, which is no reason to keep the agent from starting.
async fn load_commands(storage: &Arc<Mutex<dyn Storage>>) -> CommandLog {
    match with_storage(storage, |storage| storage.load_commands()).await {
        Ok(log) => log.unwrap_or_default(),
        Err(reason) => {
            tracing::warn!(reason, "cannot read the status of earlier commands; continuing without it");
            CommandLog::default()
        }
    }
}
