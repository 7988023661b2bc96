//! Fetches a challenge the way the CA would, so that a wrong DNS record does not count against the CA's rate limits.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use host_proto::desired::AcmeOrder;
use host_proto::message::CertFailure::{self, DnsMismatch, Unreachable};
use http::{Request, Response, header};
use http_body_util::Empty;
use outbound::trust::{PresentedChain, TrustPolicy};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::TlsConnector;
use url::Url;

use super::transport::exchange;
use crate::{BoxError, CHALLENGE_PATH};

const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// Time for the other ingress hosts to apply a new route.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_ADDRESSES: usize = 16;
/// Let's Encrypt's limit.
const MAX_REDIRECTS: usize = 10;

/// Result of probing one address with a challenge.
#[derive(PartialEq, Eq)]
enum ProbeResult {
    Correct,
    Wrong,
    NoResponse,
    /// The redirects did not end in the correct response. Holds the last URL and the reason.
    Misdirected(String, String),
}

/// Passes if one address answers correctly and none answers wrongly: a host that is down must not prevent renewals.
pub(super) async fn run(
    order: &AcmeOrder,
    port: u16,
    thumbprint: &str,
    ingress_ips: &[IpAddr],
) -> Result<(), (CertFailure, String)> {
    let name = &order.name;
    let fix = format!("point it to an ingress host ({})", format_addresses(ingress_ips));
    let resolved = outbound::dns::addresses(name).await;
    let mut addresses =
        resolved.map_err(|_| (DnsMismatch, format!("DNS has no address for {name}; {fix}")))?;
    addresses.truncate(MAX_ADDRESSES);
    let deadline = Instant::now() + SETTLE_TIMEOUT;
    let results = loop {
        let results = join_all(addresses.iter().map(|ip| probe(order, (*ip, port).into(), thumbprint))).await;
        if results.iter().all(|it| *it == ProbeResult::Correct) || Instant::now() >= deadline {
            break results;
        }
        sleep(SETTLE_TIMEOUT / 6).await;
    };
    if let Some(ProbeResult::Misdirected(url, reason)) =
        results.iter().find(|it| matches!(it, ProbeResult::Misdirected(..)))
    {
        let fix = format!("let {CHALLENGE_PATH} reach an ingress host");
        return Err((Unreachable, format!("{name} redirects the challenge to {url}: {reason}; {fix}")));
    }
    let mismatch =
        |found| (DnsMismatch, format!("DNS points to another address: {name} resolves to {found}; {fix}"));
    match addresses.iter().zip(&results).find(|(_, result)| **result == ProbeResult::Wrong) {
        Some((ip, _)) if ingress_ips.contains(ip) => Err((
            Unreachable,
            format!("another program answers on {ip} port {port}; see `muster ingress status`"),
        )),
        Some((ip, _)) => Err(mismatch(ip.to_string())),
        None if results.contains(&ProbeResult::Correct) => Ok(()),
        None if addresses.iter().any(|ip| ingress_ips.contains(ip)) => Err((
            Unreachable,
            format!(
                "{name} ({}) does not answer on port {port}; check the firewall",
                format_addresses(&addresses)
            ),
        )),
        None => Err(mismatch(format!("{}, where port {port} does not answer", format_addresses(&addresses)))),
    }
}

async fn probe(order: &AcmeOrder, address: SocketAddr, thumbprint: &str) -> ProbeResult {
    let first =
        Url::parse(&format!("http://{}:{}{CHALLENGE_PATH}{}", order.name, address.port(), order.cert_id));
    let Ok(mut url) = first else { return ProbeResult::NoResponse };
    let (expected, mut reason) = (format!("{}.{thumbprint}", order.cert_id), "too many redirects".to_owned());
    for redirects in 0..=MAX_REDIRECTS {
        let fetched = timeout(PROBE_TIMEOUT, fetch(&url, &order.name, address)).await;
        let response = match fetched.unwrap_or_else(|_| Err("no response".into())) {
            Ok(response) => response,
            Err(_) if redirects == 0 => return ProbeResult::NoResponse,
            Err(error) => {
                reason = error.to_string();
                break;
            }
        };
        let location =
            response.headers().get(header::LOCATION).and_then(|it| url.join(it.to_str().ok()?).ok());
        match location.filter(|_| response.status().is_redirection()) {
            Some(next) => url = next,
            None if response.body().trim_ascii_end() == expected.as_bytes() => return ProbeResult::Correct,
            None if redirects == 0 => return ProbeResult::Wrong,
            None => {
                reason = format!("wrong response ({})", response.status());
                break;
            }
        }
    }
    ProbeResult::Misdirected(url.as_str().chars().take(200).collect(), reason)
}

/// Sends one request. Requests for `name` go to `address`, the address being checked.
async fn fetch(url: &Url, name: &str, address: SocketAddr) -> Result<Response<Bytes>, BoxError> {
    let (host, port) = (url.host_str().unwrap_or_default(), url.port_or_known_default().unwrap_or(0));
    // A CA that validates on another port than 80 is a private one, with its own rules.
    let is_usual_port = matches!(port, 80 | 443) || address.port() != 80;
    if !matches!(url.scheme(), "http" | "https") || !is_usual_port || (host != name && url.domain().is_none())
    {
        return Err("the CA follows redirects only to host names, on ports 80 and 443".into());
    }
    let stream = if host == name {
        TcpStream::connect((address.ip(), port)).await?
    } else {
        let resolved = outbound::dns::addresses(host).await?.into_iter().filter(|ip| !is_local(*ip));
        TcpStream::connect(&resolved.map(|ip| SocketAddr::new(ip, port)).collect::<Vec<_>>()[..]).await?
    };
    let request = Request::get(&url[url::Position::BeforePath..url::Position::AfterQuery])
        .header(header::HOST, &url[url::Position::BeforeHost..url::Position::AfterPort])
        .header(header::USER_AGENT, "muster")
        .body(Empty::<Bytes>::new())?;
    if url.scheme() == "http" {
        return exchange(stream, request).await;
    }
    let tls = TlsConnector::from(Arc::new(outbound::trust::client(AnyCertificate)?.with_no_client_auth()));
    exchange(tls.connect(host.to_owned().try_into()?, stream).await?, request).await
}

/// Addresses that no CA can reach, and to which an untrusted redirect must not send us.
fn is_local(ip: IpAddr) -> bool {
    match ip.to_canonical() {
        IpAddr::V4(ip) => ip.is_loopback() || ip.is_link_local() || ip.is_unspecified(),
        IpAddr::V6(ip) => ip.is_loopback() || ip.is_unicast_link_local() || ip.is_unspecified(),
    }
}

/// The CA accepts any certificate here, because the domain may have none yet.
#[derive(Debug)]
struct AnyCertificate;

impl TrustPolicy for AnyCertificate {
    fn verify_chain(&self, _: &PresentedChain<'_>) -> Result<(), rustls::Error> {
        Ok(())
    }
}

fn format_addresses(addresses: &[IpAddr]) -> String {
    addresses.iter().take(8).map(IpAddr::to_string).collect::<Vec<_>>().join(", ")
}
