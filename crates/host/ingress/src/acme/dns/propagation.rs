//! Waits until a zone's name servers have a TXT value, so that the CA is not asked too early. Caches are not involved.

use std::time::Duration;

use futures_util::future::join_all;
use hickory_proto::op::{Message, Query};
use hickory_proto::rr::{Name, RData, RecordType};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, sleep, timeout};

use super::{TxtRecord, parse_name_server};
use crate::BoxError;

const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const QUERY_TIMEOUT: Duration = Duration::from_secs(12);
/// Extra delay after propagation: public name servers are often anycast, and the CA reaches other instances.
const SETTLE_DELAY: Duration = Duration::from_secs(10);
const MAX_SERVERS: usize = 16;

/// A server that does not respond is skipped. If none does, as behind a firewall, the CA is asked after the full wait.
pub(super) async fn wait(txt: TxtRecord<'_>, configured: &[String]) -> Result<(), String> {
    let mut servers = configured.to_vec();
    if servers.is_empty() {
        let found = outbound::dns::name_servers(txt.zone).await;
        servers = found.inspect_err(|error| tracing::warn!("{error}")).unwrap_or_default();
    }
    servers.truncate(MAX_SERVERS);
    let deadline = Instant::now() + PROPAGATION_TIMEOUT;
    loop {
        let answers = join_all(servers.iter().map(|it| has_record(it, txt))).await;
        let missing = servers.iter().zip(&answers).find(|(_, answer)| **answer == Some(false));
        match missing {
            None if answers.contains(&Some(true)) => break,
            _ if Instant::now() < deadline => sleep(POLL_INTERVAL).await,
            None => return Ok(()),
            Some((server, _)) => {
                return Err(format!(
                    "the name server {server} does not have the record {} after {} s; check the zone, or set --dns-name-server",
                    txt.name,
                    PROPAGATION_TIMEOUT.as_secs()
                ));
            }
        }
    }
    if configured.is_empty() {
        sleep(SETTLE_DELAY).await;
    }
    Ok(())
}

/// Whether the server has the record. `None` if it does not respond.
async fn has_record(server: &str, txt: TxtRecord<'_>) -> Option<bool> {
    let mut query = Message::query();
    query.metadata.recursion_desired = true;
    query.add_query(Query::query(Name::from_ascii(format!("{}.", txt.name)).ok()?, RecordType::TXT));
    let response = timeout(QUERY_TIMEOUT, exchange(server, &query.to_vec().ok()?)).await.ok()?.ok()?;
    let is_ours =
        |data: &RData| matches!(data, RData::TXT(it) if it.txt_data.concat() == txt.value.as_bytes());
    Some(Message::from_vec(&response).ok()?.answers.iter().any(|it| is_ours(&it.data)))
}

/// Sends one DNS message over TCP and returns the response.
pub(super) async fn exchange(server: &str, message: &[u8]) -> Result<Vec<u8>, BoxError> {
    let (host, port) = parse_name_server(server).ok_or("invalid name server")?;
    let mut stream = outbound::dns::connect(&host, port).await?;
    stream.write_all(&[&u16::try_from(message.len())?.to_be_bytes()[..], message].concat()).await?;
    let mut response = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut response).await?;
    Ok(response)
}
