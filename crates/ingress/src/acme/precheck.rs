//! Fetches a challenge the way the CA would, so that a wrong DNS record does not count against the CA's rate limits.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use host_proto::desired::AcmeOrder;
use host_proto::message::CertFailure::{self, DnsMismatch, Unreachable};
use http::{Request, header};
use http_body_util::Empty;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use super::transport::exchange;
use crate::CHALLENGE_PATH;

const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// Time for the other ingress hosts to apply a new route.
const SETTLE: Duration = Duration::from_secs(3);
const MAX_ADDRESSES: usize = 16;

/// Passes if one address answers correctly and none answers wrongly: a host that is down must not prevent renewals.
pub(super) async fn run(
    order: &AcmeOrder,
    port: u16,
    thumbprint: &str,
    ours: &[IpAddr],
) -> Result<(), (CertFailure, String)> {
    let name = &order.name;
    let fix = format!("point it to an ingress host ({})", list(ours));
    let resolved = outbound::dns::addresses(name).await;
    let mut addresses =
        resolved.map_err(|_| (DnsMismatch, format!("DNS has no address for {name}; {fix}")))?;
    addresses.truncate(MAX_ADDRESSES);
    let settled = Instant::now() + SETTLE;
    let answers = loop {
        let answers = join_all(addresses.iter().map(|ip| probe(order, (*ip, port).into(), thumbprint))).await;
        if answers.iter().all(|it| *it == Some(true)) || Instant::now() >= settled {
            break answers;
        }
        sleep(SETTLE / 6).await;
    };
    let elsewhere =
        |found| (DnsMismatch, format!("DNS points to another address: {name} resolves to {found}; {fix}"));
    match addresses.iter().zip(&answers).find(|(_, answer)| **answer == Some(false)) {
        Some((ip, _)) if ours.contains(ip) => Err((
            Unreachable,
            format!("another program answers on {ip} port {port}; see `muster ingress status`"),
        )),
        Some((ip, _)) => Err(elsewhere(ip.to_string())),
        None if answers.contains(&Some(true)) => Ok(()),
        None if addresses.iter().any(|ip| ours.contains(ip)) => Err((
            Unreachable,
            format!("{name} ({}) does not answer on port {port}; check the firewall", list(&addresses)),
        )),
        None => Err(elsewhere(format!("{}, where port {port} does not answer", list(&addresses)))),
    }
}

/// Whether an address gives the right answer; `None` if it gives none.
async fn probe(order: &AcmeOrder, address: SocketAddr, thumbprint: &str) -> Option<bool> {
    let request =
        Request::get(format!("{CHALLENGE_PATH}{}", order.cert_id)).header(header::HOST, &order.name);
    let request = request.body(Empty::<Bytes>::new()).ok()?;
    let fetch = async { exchange(TcpStream::connect(address).await?, request).await };
    let response = timeout(PROBE_TIMEOUT, fetch).await.ok()?.ok()?;
    Some(*response.body() == format!("{}.{thumbprint}", order.cert_id))
}

fn list(addresses: &[IpAddr]) -> String {
    addresses.iter().take(8).map(IpAddr::to_string).collect::<Vec<_>>().join(", ")
}
