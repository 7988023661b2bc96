//! The task that owns an agent session. It feeds commands, timers and server messages into the session, and routes its
//! outputs to the server, storage and the application. Network I/O runs in a separate transport task, which can be
//! dropped at any time.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use opamp_proto::agent::{
    self, Action, AgentSession, CustomMessageError, Input, Output, Restarting, Saved, Transport,
};
use opamp_proto::{InstanceUid, Moment};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::connections::Prepared;
use crate::dial::Route;
use crate::events::{Event, Notification, Queue, RemoteConfig};
use crate::flows::OptionalFeatures;
use crate::storage::{Storage, with_storage};
use crate::ws::WsCommand;
use crate::{Endpoint, http, ws};

/// An input from a transport task, tagged with its generation so that inputs from old connections can be discarded.
type TaggedInput = (u64, Request);

/// A request to the runner from the application, a worker or a transport task.
pub(crate) enum Request {
    Input(Input),
    /// A payload, and the endpoint that sent it.
    Received(Endpoint, Bytes),
    Custom(opamp_proto::wire::CustomMessage, oneshot::Sender<Result<(), CustomMessageError>>),
    RenewCertificate,
    RetryPackages,
    Prepared(Prepared),
    Notify(Notification),
}

pub(crate) struct Runner {
    pub(crate) features: OptionalFeatures,
    pub(crate) session: AgentSession,
    pub(crate) route: Arc<Route>,
    pub(crate) storage: Arc<Mutex<dyn Storage>>,
    pub(crate) commands: mpsc::UnboundedReceiver<Request>,
    pub(crate) events: Arc<Queue>,
    pub(crate) uid: watch::Sender<InstanceUid>,
    /// Dropped last, which signals `Client::stop` that the runner has finished.
    pub(crate) running: watch::Sender<()>,
    pub(crate) started_at: Instant,
    pub(crate) transport_task: Option<TransportTask>,
    pub(crate) generation: u64,
    pub(crate) inputs: (mpsc::Sender<TaggedInput>, mpsc::Receiver<TaggedInput>),
}

/// A task that holds the connection to the server.
pub(crate) struct TransportTask {
    task: JoinHandle<()>,
    sender: TransportSender,
}

enum TransportSender {
    WebSocket(mpsc::UnboundedSender<WsCommand>),
    Http(mpsc::UnboundedSender<(InstanceUid, Bytes)>),
}

/// Sends inputs from a transport task to the runner, which discards them once the task has been replaced.
pub(crate) struct InputSender {
    generation: u64,
    sender: mpsc::Sender<TaggedInput>,
}

impl InputSender {
    pub(crate) async fn send(&self, input: Input) {
        self.request(Request::Input(input)).await;
    }

    pub(crate) async fn received(&self, endpoint: Endpoint, payload: Bytes) {
        self.request(Request::Received(endpoint, payload)).await;
    }

    async fn request(&self, request: Request) {
        // An error means that the runner has stopped, so this task is about to be dropped.
        let _ = self.sender.send((self.generation, request)).await;
    }
}

impl Runner {
    pub(crate) async fn run(mut self) {
        self.handle(Input::Start);
        let mut abandoned = false;
        while self.process_outputs().await {
            #[cfg(feature = "own-telemetry")]
            self.features.update_telemetry(&self.session);
            let renewal = self.features.renewal_check(self.session.connection_state());
            let next = self.session.poll_timeout().into_iter().chain(renewal).min();
            let timer = async {
                match next {
                    Some(moment) => {
                        tokio::time::sleep_until(self.started_at + Duration::from_millis(moment.0)).await
                    }
                    None => std::future::pending().await,
                }
            };
            let request = tokio::select! {
                // Stop when the application has dropped its last handle.
                command = self.commands.recv(), if !abandoned => {
                    abandoned = command.is_none();
                    command.unwrap_or(Request::Input(Input::Stop))
                }
                Some(result) = self.features.results.recv() => result,
                Some((generation, request)) = self.inputs.1.recv() => {
                    if generation != self.generation {
                        continue;
                    }
                    request
                }
                () = timer => Request::Input(Input::Timer),
            };
            self.handle_request(request).await;
        }
        self.abort_transport().await;
        self.features.stop().await;
        self.events.end();
        drop(self.running);
    }

    async fn handle_request(&mut self, request: Request) {
        let now = self.now();
        match request {
            Request::Input(Input::Timer) => {
                self.features.renew(&mut self.session, now, false);
                self.handle(Input::Timer);
            }
            Request::Input(input) => self.handle(input),
            Request::Received(endpoint, payload) => {
                let input = self.verify(&endpoint, payload).await;
                self.handle(input);
            }
            Request::Custom(message, reply) => {
                let _ = reply.send(self.session.send_custom_message(now, message));
            }
            Request::RenewCertificate => self.features.renew(&mut self.session, now, true),
            Request::RetryPackages => self.features.retry_packages(),
            Request::Prepared(prepared) => self.session.handle(now, self.features.prepared(prepared)),
            Request::Notify(notification) => self.events.notify(notification),
        }
    }

    /// Turns a payload into the session's input.
    #[cfg_attr(not(feature = "attestation"), allow(unused_variables))]
    async fn verify(&mut self, endpoint: &Endpoint, payload: Bytes) -> Input {
        #[cfg(feature = "attestation")]
        if let Some(check) = self.features.attestation.as_mut().filter(|_| self.session.accepts_messages()) {
            return match check.open(&mut self.session, endpoint, &payload).await {
                Ok(message) => Input::Attested(Box::new(message)),
                Err(cause) => {
                    tracing::warn!(%endpoint, %cause, "refused a message from the server");
                    self.events.notify(Notification::AttestationFailed(cause.clone()));
                    Input::AttestationFailed(cause.to_string())
                }
            };
        }
        Input::Received(payload)
    }

    fn handle(&mut self, input: Input) {
        if matches!(input, Input::Failed(_)) && self.route.endpoint.transport() == Transport::WebSocket {
            // The transport task has ended; the next one gets a new generation.
            self.transport_task = None;
        } else if matches!(input, Input::Failed(_)) && !Arc::ptr_eq(&self.route, &self.features.route()) {
            // The HTTP transport task's route is stale, for example because its certificate has expired.
            self.transport_task = None;
        }
        let now = self.now();
        self.session.handle(now, input);
    }

    /// Milliseconds since the runner started, rounded up so that a fired timer is never early.
    fn now(&self) -> Moment {
        let elapsed = self.started_at.elapsed();
        Moment(u64::try_from(elapsed.as_micros().div_ceil(1000)).unwrap_or(u64::MAX))
    }

    /// Executes the session's pending outputs. Returns false once the session has stopped.
    async fn process_outputs(&mut self) -> bool {
        while let Some(output) = self.session.poll_output() {
            match output {
                Output::Action(action) => self.perform(action).await,
                Output::Persist(saved) => self.persist(saved).await,
                Output::Connect => self.connect().await,
                Output::Send { instance_uid, payload } => self.send(instance_uid, payload),
                Output::Close => {
                    if let Some(TransportTask { sender: TransportSender::WebSocket(sender), .. }) =
                        &self.transport_task
                    {
                        let _ = sender.send(WsCommand::Close);
                    }
                }
                Output::Abort => self.abort_transport().await,
                Output::ApplyConfig { hash, config } => {
                    self.events.push(Event::RemoteConfig(RemoteConfig { hash, config }));
                }
                Output::Event(event) => self.emit_event(event),
                Output::Stopped => return false,
            }
        }
        true
    }

    async fn perform(&mut self, action: Action) {
        let switches = matches!(
            action,
            Action::UseCandidateSettings | Action::UseAcceptedSettings | Action::UseLocalSettings
        );
        let now = self.now();
        if let Some(notification) = self.features.perform(action, &mut self.session, now).await {
            self.events.notify(notification);
        }
        if switches {
            self.features.reset_attestation();
            self.abort_transport().await;
            self.route = self.features.route();
        }
    }

    async fn connect(&mut self) {
        self.features.reset_attestation();
        self.abort_transport().await;
        self.route = self.features.route();
        let (sender, receiver) = mpsc::unbounded_channel();
        let (route, inputs) = (self.route.clone(), self.inputs());
        let task = tokio::spawn(async move {
            let failure = ws::run(&route, receiver, &inputs).await;
            inputs.send(Input::Failed(failure)).await;
        });
        self.transport_task = Some(TransportTask { task, sender: TransportSender::WebSocket(sender) });
    }

    fn send(&mut self, instance_uid: InstanceUid, payload: Bytes) {
        if self.transport_task.is_none() && self.route.endpoint.transport() == Transport::Http {
            self.transport_task = Some(self.spawn_http_transport());
        }
        // If the transport task has just ended, its failure is already queued as the next input.
        match &self.transport_task {
            Some(TransportTask { sender: TransportSender::WebSocket(sender), .. }) => {
                drop(sender.send(WsCommand::Send(payload)))
            }
            Some(TransportTask { sender: TransportSender::Http(sender), .. }) => {
                drop(sender.send((instance_uid, payload)))
            }
            None => {}
        }
    }

    fn spawn_http_transport(&mut self) -> TransportTask {
        self.route = self.features.route();
        let (sender, mut receiver) = mpsc::unbounded_channel::<(InstanceUid, Bytes)>();
        let (route, inputs) = (self.route.clone(), self.inputs());
        let task = tokio::spawn(async move {
            let mut connection = None;
            while let Some((instance_uid, payload)) = receiver.recv().await {
                match http::exchange(&route, &mut connection, instance_uid, &payload).await {
                    Ok((endpoint, body)) => inputs.received(endpoint, body).await,
                    Err(failure) => inputs.send(Input::Failed(failure)).await,
                }
            }
        });
        TransportTask { task, sender: TransportSender::Http(sender) }
    }

    fn inputs(&mut self) -> InputSender {
        self.generation += 1;
        InputSender { generation: self.generation, sender: self.inputs.0.clone() }
    }

    /// Aborts the transport task and waits until the connection is closed, which happens at the task's next
    /// await point.
    async fn abort_transport(&mut self) {
        if let Some(transport) = self.transport_task.take() {
            self.generation += 1;
            transport.task.abort();
            let _ = transport.task.await;
        }
    }

    async fn persist(&mut self, saved: Saved) {
        let _ = self.uid.send(saved.instance_uid);
        let Err(reason) = with_storage(&self.storage, move |storage| storage.save(&saved)).await else {
            return;
        };
        tracing::error!(reason, "the agent's state could not be stored");
        self.events.push(Event::StorageFailed { reason });
    }

    fn emit_event(&mut self, event: agent::Event) {
        let event = match event {
            agent::Event::Connected { server } => {
                tracing::info!(endpoint = %self.route.endpoint, "connected");
                Event::Connected { server }
            }
            agent::Event::Disconnected { reason, next } => {
                let retry_in = match next {
                    Restarting::In(delay) => Some(delay),
                    Restarting::Never => None,
                };
                tracing::info!(endpoint = %self.route.endpoint, reason, ?retry_in, "not connected");
                Event::Disconnected { reason, retry_in }
            }
            agent::Event::FullStateRequested => Event::FullStateRequested,
            agent::Event::InstanceUidChanged { old, new } => {
                self.features.instance_uid_changed();
                Event::InstanceUidChanged { old, new }
            }
            agent::Event::RestartRequested => Event::RestartRequested,
            agent::Event::MessageRefused { reason } => {
                tracing::warn!(reason, "the server refused a message");
                Event::MessageRefused { reason }
            }
            agent::Event::Ignored { reason } => {
                tracing::warn!(reason, "ignored");
                Event::Ignored { reason }
            }
        };
        self.events.push(event);
    }
}
