//! Waits until a zone's name servers have a TXT value, so that the CA is not asked too early. Caches are not involved.

use std::time::Duration;

use futures_util::future::join_all;
use hickory_proto::op::{Message, Query};
use hickory_proto::rr::{Name, RData, RecordType};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, sleep, timeout};

use super::{Txt, name_server};
use crate::BoxError;

const LIMIT: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_secs(2);
const QUERY_TIMEOUT: Duration = Duration::from_secs(12);
/// Public name servers are often anycast, and the CA reaches other instances.
const SETTLE: Duration = Duration::from_secs(10);
const MAX_SERVERS: usize = 16;

/// A server that does not answer is left out. If none does, as behind a firewall, the CA is asked after the full wait.
pub(super) async fn wait(txt: Txt<'_>, given: &[String]) -> Result<(), String> {
    let mut servers = given.to_vec();
    if servers.is_empty() {
        let found = outbound::dns::name_servers(txt.zone).await;
        servers = found.inspect_err(|error| tracing::warn!("{error}")).unwrap_or_default();
    }
    servers.truncate(MAX_SERVERS);
    let deadline = Instant::now() + LIMIT;
    loop {
        let answers = join_all(servers.iter().map(|it| has(it, txt))).await;
        let lacking = servers.iter().zip(&answers).find(|(_, answer)| **answer == Some(false));
        match lacking {
            None if answers.contains(&Some(true)) => break,
            _ if Instant::now() < deadline => sleep(PAUSE).await,
            None => return Ok(()),
            Some((server, _)) => {
                return Err(format!(
                    "the name server {server} does not have the record {} after {} s; check the zone, or set --dns-name-server",
                    txt.name,
                    LIMIT.as_secs()
                ));
            }
        }
    }
    if given.is_empty() {
        sleep(SETTLE).await;
    }
    Ok(())
}

/// `None` without an answer.
async fn has(server: &str, txt: Txt<'_>) -> Option<bool> {
    let mut query = Message::query();
    query.metadata.recursion_desired = true;
    query.add_query(Query::query(Name::from_ascii(format!("{}.", txt.name)).ok()?, RecordType::TXT));
    let response = timeout(QUERY_TIMEOUT, exchange(server, &query.to_vec().ok()?)).await.ok()?.ok()?;
    let is_ours =
        |data: &RData| matches!(data, RData::TXT(it) if it.txt_data.concat() == txt.value.as_bytes());
    Some(Message::from_vec(&response).ok()?.answers.iter().any(|it| is_ours(&it.data)))
}

/// One DNS message and its response, over TCP.
pub(super) async fn exchange(server: &str, message: &[u8]) -> Result<Vec<u8>, BoxError> {
    let (host, port) = name_server(server).ok_or("invalid name server")?;
    let mut stream = outbound::dns::connect(&host, port).await?;
    stream.write_all(&[&u16::try_from(message.len())?.to_be_bytes()[..], message].concat()).await?;
    let mut response = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut response).await?;
    Ok(response)
}
