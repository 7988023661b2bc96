//! Chooses a certificate by SNI. Names without one get a self-signed certificate.

use std::fmt;
use std::sync::Arc;

use arc_swap::ArcSwap;
use rustls::ServerConfig;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio_rustls::TlsAcceptor;

use super::table::Table;
use crate::{BoxError, certificate};

struct Resolver {
    table: Arc<ArcSwap<Table>>,
    fallback: Arc<CertifiedKey>,
}

pub(super) fn acceptor(table: Arc<ArcSwap<Table>>) -> Result<TlsAcceptor, BoxError> {
    let key = rcgen::KeyPair::generate()?;
    let mut params = rcgen::CertificateParams::new(["no-certificate.invalid".to_owned()])?;
    params.distinguished_name.push(rcgen::DnType::CommonName, "Muster fallback certificate");
    let fallback = Arc::new(certificate::load(&params.self_signed(&key)?.pem(), &key.serialize_pem())?);
    let mut config = ServerConfig::builder_with_provider(crate::provider())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(Resolver { table, fallback }));
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec(), b"http/1.0".to_vec()];
    config.ticketer = rustls::crypto::aws_lc_rs::Ticketer::new()?;
    Ok(Arc::new(config).into())
}

impl ResolvesServerCert for Resolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let table = self.table.load();
        Some(hello.server_name().and_then(|name| table.certificate(name)).unwrap_or(&self.fallback).clone())
    }
}

impl fmt::Debug for Resolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Resolver")
    }
}
