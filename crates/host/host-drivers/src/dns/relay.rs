//! Forwards queries upstream. Only the id and source port change, so record types and options that this server does not
//! know pass through.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use hickory_proto::op::{Message, ResponseCode};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, Interest};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

use super::answer::Transport;

/// Timeout per upstream server, as in Docker.
const TIMEOUT: Duration = Duration::from_secs(4);
/// After this delay the next server is queried too, because the engine's resolver waits only four seconds.
const STAGGER: Duration = Duration::from_millis(1_500);

/// Queries the servers in order and returns the first usable response, or else the last error response.
pub(super) async fn forward(servers: &[SocketAddr], query: &[u8], transport: Transport) -> Option<Vec<u8>> {
    let (mut remaining, mut pending, mut last) = (servers.iter(), FuturesUnordered::new(), None);
    loop {
        if let Some(server) = remaining.next() {
            pending.push(exchange(*server, query, transport));
        }
        match timeout(STAGGER, pending.next()).await {
            Ok(Some(Some(response))) if usable(&response) => return Some(response),
            Ok(Some(response)) => last = response.or(last),
            Ok(None) => return last,
            Err(_) => {}
        }
    }
}

async fn exchange(server: SocketAddr, query: &[u8], transport: Transport) -> Option<Vec<u8>> {
    let response = match transport {
        Transport::Udp => timeout(TIMEOUT, over_udp(server, query)).await,
        Transport::Tcp => timeout(TIMEOUT, over_tcp(server, query)).await,
    };
    let response = response.unwrap_or_else(|elapsed| Err(elapsed.into()));
    response.inspect_err(|error| tracing::debug!(%server, "DNS server {server} failed: {error}")).ok()
}

/// Whether to accept a response. After SERVFAIL, REFUSED or NOTIMP, another server may do better.
fn usable(response: &[u8]) -> bool {
    let code = response.get(3).map_or(0, |byte| byte & 0x0F);
    ![ResponseCode::ServFail, ResponseCode::Refused, ResponseCode::NotImp]
        .iter()
        .any(|bad| u16::from(*bad) == u16::from(code))
}

async fn over_udp(server: SocketAddr, query: &[u8]) -> io::Result<Vec<u8>> {
    let local_ip: IpAddr = match server {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((local_ip, 0)).await?;
    socket.connect(server).await?;
    let id = random_id()?;
    socket.send(&with_id(query, id)).await?;
    loop {
        // A pending query holds no buffer.
        socket.ready(Interest::READABLE | Interest::ERROR).await?;
        let mut buffer = vec![0; 65_535];
        let length = socket.recv(&mut buffer).await?;
        if is_response_to(&buffer[..length], query, id) {
            return Ok(with_id(&buffer[..length], [query[0], query[1]]));
        }
    }
}

async fn over_tcp(server: SocketAddr, query: &[u8]) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(server).await?;
    let id = random_id()?;
    let length = u16::try_from(query.len()).map_err(io::Error::other)?;
    let mut message = length.to_be_bytes().to_vec();
    message.extend(with_id(query, id));
    stream.write_all(&message).await?;
    let length = stream.read_u16().await?;
    let mut response = vec![0; usize::from(length)];
    stream.read_exact(&mut response).await?;
    if is_response_to(&response, query, id) {
        return Ok(with_id(&response, [query[0], query[1]]));
    }
    Err(io::Error::other("the response does not match the query"))
}

/// Returns an unpredictable query id, to resist spoofing.
fn random_id() -> io::Result<[u8; 2]> {
    let mut id = [0; 2];
    getrandom::fill(&mut id).map_err(io::Error::other)?;
    Ok(id)
}

fn with_id(message: &[u8], id: [u8; 2]) -> Vec<u8> {
    let mut message = message.to_vec();
    if let Some(start) = message.get_mut(..2) {
        start.copy_from_slice(&id);
    }
    message
}

/// Whether a response matches the query's id and question.
fn is_response_to(response: &[u8], query: &[u8], id: [u8; 2]) -> bool {
    if response.get(..2) != Some(&id) || response.get(2).is_none_or(|byte| byte & 0x80 == 0) {
        return false;
    }
    match (Message::from_vec(response), Message::from_vec(query)) {
        // An error response may omit the question.
        (Ok(response), Ok(query)) => response.queries.is_empty() || response.queries == query.queries,
        // If a message cannot be parsed, the id and port must suffice.
        _ => true,
    }
}
