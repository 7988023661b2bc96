//! HTTP ingress. [`Proxy`] runs in netd and serves a [`Config`]; [`acme`] runs in the agent of the primary ingress host, or for
//! DNS-01 in the server; [`certificate`] validates what the server stores.

pub mod acme;
pub mod certificate;
pub mod password;
mod proxy;

pub use proxy::path::{Ambiguous, Prefixes};
pub use proxy::{Config, Options, Proxy, Status};

/// Path prefix of HTTP-01 challenges.
const CHALLENGE_PATH: &str = "/.well-known/acme-challenge/";

type BoxError = Box<dyn std::error::Error + Send + Sync>;

fn provider() -> std::sync::Arc<rustls::crypto::CryptoProvider> {
    rustls::crypto::aws_lc_rs::default_provider().into()
}

fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
