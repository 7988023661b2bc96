//! Shared state for handlers, created once at startup.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use store::Store;
use tokio::sync::watch;
use tokio::time::Instant;

use super::client_address::TrustedProxies;
use super::streams::Streams;
use crate::auth::{LoginThrottle, Passwords};
use crate::ca::CertificateSource;
use crate::events::Hub;
use crate::history::History;
use crate::secrets::Sealer;
use crate::status::StatusBoard;
use crate::tasks::{Supervisor, stopped};

/// Shared by all handlers; clones are cheap.
#[derive(Debug, Clone)]
pub struct Context(Arc<Inner>);

/// The fields of a `Context`.
#[derive(Debug)]
pub struct Inner {
    pub store: Store,
    /// Encrypts secrets at rest.
    pub sealer: Sealer,
    /// Change notifications for consoles.
    pub hub: Arc<Hub>,
    /// Whether unattended work is frozen.
    pub history: History,
    /// The sources of conditions.
    pub status: StatusBoard,
    /// Password hashing.
    pub passwords: Passwords,
    /// Rate limit for failed logins and joins.
    pub throttle: LoginThrottle,
    /// Failed logins since the server started.
    pub logins_failed: AtomicU64,
    /// Proxies whose forwarded headers are trusted.
    pub proxies: TrustedProxies,
    /// Open event and log streams.
    pub streams: Arc<Streams>,
    /// The server certificate; `None` without TLS.
    pub certificates: Option<Arc<CertificateSource>>,
    /// The URL of `--acme`, once its certificate is served.
    pub acme_url: std::sync::OnceLock<String>,
    /// When the server started.
    pub started: Instant,
    /// Incremented whenever access may have been reduced, so that streams recheck their caller.
    pub access_changed: watch::Sender<u64>,
    /// Set to true at shutdown, which ends streams.
    pub stopping: watch::Receiver<bool>,
    pub supervisor: Supervisor,
    /// Version and public addresses.
    pub info: ServerMetadata,
}

/// Static information about the server.
#[derive(Debug, Clone)]
pub struct ServerMetadata {
    /// The version of this binary.
    pub version: String,
    /// When the data was restored from a backup, in RFC 3339.
    pub restored_at: Option<String>,
    /// SHA-256 of the built-in CA's public key.
    pub ca_fingerprint: Option<String>,
    /// The built-in CA's certificate.
    pub ca_pem: Option<String>,
    /// Whether this is `muster dev`.
    pub development: bool,
    /// The URL that agents connect to.
    pub opamp_endpoint: String,
    /// The URL of the console and API.
    pub public_url: String,
    /// Whether the console is reached over TLS: cookies are then `Secure`.
    pub secure: bool,
}

impl Context {
    /// Runs `task` with a clone of `state` until the server stops, and restarts it after a panic.
    pub fn supervise<S, F>(&self, name: impl Into<String>, state: &S, task: impl Fn(S) -> F + Send + 'static)
    where
        S: Clone + Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let state = state.clone();
        self.spawn(self.supervisor.run(name, move || task(state.clone())));
    }

    /// Runs one piece of work, unless the server stops first. Tasks that must keep running use [`Self::supervise`].
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut stopping = self.stopping.clone();
        tokio::spawn(async move {
            tokio::select! {
                () = task => {}
                () = stopped(&mut stopping) => {}
            }
        });
    }

    pub fn new(inner: Inner) -> Self {
        Self(Arc::new(inner))
    }

    /// The host and port of the public URL, as written, because image references contain them.
    pub fn public_authority(&self) -> String {
        let url = self.info.public_url.parse::<http::Uri>().unwrap_or_default();
        url.authority().map(ToString::to_string).unwrap_or_default()
    }

    /// The URL for browsers and other clients that trust only public CAs.
    pub fn console_url(&self) -> &str {
        self.acme_url.get().unwrap_or(&self.info.public_url)
    }

    /// Notifies streams that access may have been reduced.
    pub fn notify_access_changed(&self) {
        self.access_changed.send_modify(|count| *count += 1);
    }
}

impl std::ops::Deref for Context {
    type Target = Inner;

    fn deref(&self) -> &Inner {
        &self.0
    }
}

impl AsRef<Self> for Context {
    fn as_ref(&self) -> &Self {
        self
    }
}
