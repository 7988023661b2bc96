//! Mutual TLS between servers. Each derives the same CA key from the master key and issues itself a certificate, so
//! holding the key file is what makes a server a member, and there is nothing else to distribute or renew.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use hyper_rustls::{FixedServerNameResolver, HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::{Client, connect::HttpConnector};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use outbound::dns::Resolver;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::pki_types::{PrivateKeyDer, ServerName};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig};

use crate::ca::derived_key;
use crate::secrets::Sealer;

/// The name in every member's certificate.
const NAME: &str = "muster-cluster";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Shorter than the listener's idle timeout.
const POOL_IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// An error generating the cluster's certificates.
#[derive(Debug, thiserror::Error)]
#[error("cannot set up TLS between servers")]
pub struct TlsError(#[source] Box<dyn std::error::Error + Send + Sync>);

#[derive(Debug)]
pub(super) struct Transport {
    pub(super) server: Arc<ServerConfig>,
    pub(super) client: Client<HttpsConnector<HttpConnector<Resolver>>, Body>,
}

impl Transport {
    pub(super) fn new(sealer: &Sealer) -> Result<Self, TlsError> {
        Self::try_new(sealer).map_err(TlsError)
    }

    fn try_new(sealer: &Sealer) -> Result<Self, Box<dyn std::error::Error + Send + Sync>> {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.distinguished_name.push(DnType::CommonName, "Muster cluster CA");
        let ca = CertifiedIssuer::self_signed(params, derived_key(sealer, "cluster-ca")?)?;
        let key = KeyPair::generate()?;
        let chain = vec![CertificateParams::new([NAME.to_owned()])?.signed_by(&key, &ca)?.der().clone()];
        let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());

        let mut roots = RootCertStore::empty();
        roots.add(ca.der().clone())?;
        let (roots, provider) = (Arc::new(roots), Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
        let client_verifier =
            WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone()).build()?;
        let server = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_client_cert_verifier(client_verifier)
            .with_single_cert(chain.clone(), key.clone_key())?;
        let client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_root_certificates(roots)
            .with_client_auth_cert(chain, key)?;

        let mut tcp = HttpConnector::new_with_resolver(Resolver);
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(client)
            .https_only()
            .with_server_name_resolver(FixedServerNameResolver::new(ServerName::try_from(NAME)?))
            .enable_http1()
            .wrap_connector(tcp);
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(POOL_IDLE_TIMEOUT)
            .build(connector);
        Ok(Self { server: Arc::new(server), client })
    }
}
