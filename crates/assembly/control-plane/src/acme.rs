//! `--acme`: serves the console and API on a port of their own, with a certificate from a public CA. A handshake does
//! not tell which CA a client trusts, so the other ports keep their certificate, and no agent, host or CLI context
//! notices the change. The leader orders the certificate and stores it; every server serves it and answers challenges.

mod order;
mod ports;
pub(crate) mod record;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use hosting_core::domains::Ingress;
use server_base::{Context, error_chain};

use self::order::Orders;
use self::ports::{ConsolePort, OpenPort};
use self::record::Stored;
use crate::config::AcmeConfig;

/// How often a server reads the stored record.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

type Error = Box<dyn std::error::Error + Send + Sync>;

#[derive(Debug)]
pub(crate) struct Acme {
    config: AcmeConfig,
    /// The owner of the ACME account. Set once this server is the leader.
    ingress: OnceLock<Arc<Ingress>>,
}

impl Acme {
    pub(crate) fn new(config: AcmeConfig) -> Arc<Self> {
        Arc::new(Self { config, ingress: OnceLock::new() })
    }

    /// Makes this server the one that orders certificates.
    pub(crate) fn lead(&self, ingress: Arc<Ingress>) {
        let _ = self.ingress.set(ingress);
    }

    /// Serves `router` on the port of `--acme-listen`. No failure stops the server.
    pub(crate) fn start(self: &Arc<Self>, context: &Context, router: Router) {
        let state = (self.clone(), context.clone(), router);
        context.supervise("public certificate", &state, |(acme, context, router)| acme.run(context, router));
    }

    async fn run(self: Arc<Self>, context: Context, router: Router) {
        let mut task =
            Task { console: ConsolePort::new(router), challenges: None, orders: Orders::default() };
        let mut last_error = None;
        loop {
            let error = task.step(&self, &context).await.err().map(|error| error_chain(&*error));
            if let Some(error) = error.as_ref().filter(|_| error != last_error) {
                tracing::warn!("cannot serve the public certificate: {error}");
            }
            last_error = error;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

struct Task {
    console: ConsolePort,
    /// A follower's port 80, while the leader's order is open.
    challenges: Option<OpenPort>,
    orders: Orders,
}

impl Task {
    async fn step(&mut self, acme: &Acme, context: &Context) -> Result<(), Error> {
        let config = &acme.config;
        let mut stored = Stored::load(&context.store).await?;
        // An unusable stored certificate must not prevent its renewal.
        let served = self.console.update(config, context, &stored.record).await;
        if let Some(ingress) = acme.ingress.get() {
            self.challenges = None;
            stored.record.serve_error = served.as_ref().err().map(|error| error_chain(&**error));
            self.orders.step(config, context, ingress, stored).await?;
        } else {
            self.challenges = stored.record.thumbprint.as_ref().and_then(|thumbprint| {
                self.challenges.take().or_else(|| ports::answer_challenges(config, context, thumbprint).ok())
            });
        }
        served
    }
}
