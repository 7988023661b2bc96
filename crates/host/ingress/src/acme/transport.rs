//! The ACME client's HTTPS transport. Unlike instant-acme's own, it resolves names without libc and honours `HTTPS_PROXY`.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::header::{HOST, RETRY_AFTER};
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Body;
use hyper_util::rt::TokioIo;
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};
use outbound::proxy::Proxy;
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;

use crate::BoxError;

const MAX_RESPONSE: usize = 1 << 20;

#[derive(Clone)]
pub(super) struct Transport {
    tls: TlsConnector,
    retry_after_s: Arc<AtomicU64>,
}

impl Transport {
    pub(super) fn new(ca_pem: &str) -> Result<Self, BoxError> {
        let mut roots = RootCertStore::empty();
        if ca_pem.is_empty() {
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        } else {
            roots = crate::certificate::roots(ca_pem)?;
        }
        if roots.is_empty() {
            return Err(
                "no CA certificates found; install ca-certificates on the primary ingress host, or for DNS-01 on the server".into()
            );
        }
        let config =
            ClientConfig::builder_with_provider(crate::provider()).with_safe_default_protocol_versions()?;
        let config = config.with_root_certificates(roots).with_no_client_auth();
        Ok(Self { tls: Arc::new(config).into(), retry_after_s: Arc::default() })
    }

    /// The `Retry-After` of the last response; 0 without one.
    pub(super) fn retry_after_ms(&self) -> u64 {
        self.retry_after_s.load(Relaxed).saturating_mul(1000)
    }

    pub(super) async fn send(
        self,
        mut request: Request<BodyWrapper<Bytes>>,
    ) -> Result<Response<Bytes>, BoxError> {
        let url = std::mem::take(request.uri_mut()).into_parts();
        let authority = url.authority.ok_or("the URL has no host")?;
        *request.uri_mut() = url.path_and_query.ok_or("the URL has no path")?.into();
        request.headers_mut().insert(HOST, authority.as_str().try_into()?);
        let (host, port) = (authority.host().trim_matches(['[', ']']), authority.port_u16().unwrap_or(443));
        let stream = match Proxy::from_env(host, port)? {
            Some(proxy) => {
                let (host, port) = proxy.address();
                proxy
                    .tunnel(outbound::dns::connect(host, port).await.map_err(|error| error.to_string()))
                    .await?
            }
            None => outbound::dns::connect(host, port).await?,
        };
        let name = host.to_owned().try_into()?;
        let response = exchange(self.tls.connect(name, stream).await?, request).await?;
        self.retry_after_s.store(retry_after(&response).unwrap_or_default().as_secs(), Relaxed);
        Ok(response)
    }
}

impl HttpClient for Transport {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>> {
        let sent = self.clone().send(request);
        Box::pin(async move { Ok(sent.await.map_err(Error::Other)?.map(Full::new).into()) })
    }
}

fn retry_after(response: &Response<Bytes>) -> Option<Duration> {
    let value = response.headers().get(RETRY_AFTER)?.to_str().ok()?;
    let date = || httpdate::parse_http_date(value).ok()?.duration_since(SystemTime::now()).ok();
    value.parse().ok().map(Duration::from_secs).or_else(date)
}

/// Sends one HTTP/1.1 request on a new connection.
pub(super) async fn exchange<S, B>(stream: S, request: Request<B>) -> Result<Response<Bytes>, BoxError>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    B: Body<Data = Bytes, Error = std::convert::Infallible> + Send + 'static,
{
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    let (head, body) = sender.send_request(request).await?.into_parts();
    Ok(Response::from_parts(head, Limited::new(body, MAX_RESPONSE).collect().await?.to_bytes()))
}
