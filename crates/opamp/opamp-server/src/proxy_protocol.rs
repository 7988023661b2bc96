//! The PROXY protocol, versions 1 and 2, with which a TCP load balancer passes on the client's address.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::net::TcpStream;

const V1: &[u8] = b"PROXY ";
const V2: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";
const MAX_V1: usize = 107;

/// Consumes a header, if the stream starts with one, and returns the client's address. `None` without a header, or with
/// one that names no client, as in a health check. Anyone can send a header: call this only for trusted peers, and with
/// a timeout.
///
/// # Errors
/// When the header is malformed or the stream breaks.
pub async fn read_header(stream: &mut TcpStream) -> io::Result<Option<SocketAddr>> {
    let mut start = [0; V2.len()];
    loop {
        let length = stream.peek(&mut start).await?;
        match &start[..length] {
            peeked if peeked.starts_with(V1) => return read_v1(stream).await,
            V2 => return read_v2(stream).await,
            // Peeking again would return immediately.
            peeked @ [_, ..] if V1.starts_with(peeked) || V2.starts_with(peeked) => {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            _ => return Ok(None),
        }
    }
}

fn malformed() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "malformed PROXY protocol header")
}

pub(crate) async fn read_v1(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<SocketAddr>> {
    let mut line = String::new();
    while !line.ends_with("\r\n") {
        if line.len() >= MAX_V1 {
            return Err(malformed());
        }
        line.push(stream.read_u8().await?.into());
    }
    match line.trim_end().split(' ').collect::<Vec<_>>()[1..] {
        ["UNKNOWN", ..] => Ok(None),
        ["TCP4" | "TCP6", ip, _, port, _] => {
            let address = ip.parse().ok().zip(port.parse().ok()).ok_or_else(malformed)?;
            Ok(Some(SocketAddr::new(address.0, address.1)))
        }
        _ => Err(malformed()),
    }
}

pub(crate) async fn read_v2(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<SocketAddr>> {
    let mut head = [0; 16];
    stream.read_exact(&mut head).await?;
    let [.., command, family, high, low] = head;
    let mut body = vec![0; u16::from_be_bytes([high, low]).into()];
    stream.read_exact(&mut body).await?;
    match (command, family) {
        (0x21, 0x11) => source::<4>(&body).map(Some).ok_or_else(malformed),
        (0x21, 0x21) => source::<16>(&body).map(Some).ok_or_else(malformed),
        (0x20 | 0x21, _) => Ok(None),
        _ => Err(malformed()),
    }
}

/// Two addresses of `N` bytes come first, then their ports.
fn source<const N: usize>(body: &[u8]) -> Option<SocketAddr>
where
    IpAddr: From<[u8; N]>,
{
    let port = u16::from_be_bytes(*body.get(2 * N..)?.first_chunk()?);
    Some(SocketAddr::new(IpAddr::from(*body.first_chunk::<N>()?), port))
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    /// Returns the client address from a header. The header is sent in two pieces, and the data after it must stay
    /// unread.
    async fn client(header: &[u8]) -> io::Result<Option<String>> {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
        let mut sender = TcpStream::connect(listener.local_addr()?).await?;
        let (mut stream, _) = listener.accept().await?;
        let bytes = [header, b"POST"].concat();
        let send = async move {
            sender.write_all(&bytes[..1]).await?;
            tokio::time::sleep(Duration::from_millis(2)).await;
            sender.write_all(&bytes[1..]).await
        };
        let (client, ()) = tokio::try_join!(read_header(&mut stream), send)?;
        let mut rest = String::new();
        stream.read_to_string(&mut rest).await?;
        assert_eq!(rest, "POST");
        Ok(client.map(|it| it.to_string()))
    }

    #[tokio::test]
    async fn both_versions_name_the_client_and_a_header_is_optional() {
        let v4 = [V2, &[0x21, 0x11, 0, 15, 192, 0, 2, 1, 10, 0, 0, 1, 0, 7, 0, 80, 4, 0, 0]].concat();
        let v6 = [V2, &[0x21, 0x21, 0, 36], &[0; 15], &[2], &[0; 16], &[1, 0, 0, 80]].concat();
        for (header, expected) in [
            (&b"PROXY TCP4 192.0.2.1 10.0.0.1 7 80\r\n"[..], Some("192.0.2.1:7")),
            (b"PROXY TCP6 2001:db8::1 ::1 7 80\r\n", Some("[2001:db8::1]:7")),
            (b"PROXY UNKNOWN\r\n", None),
            (&v4, Some("192.0.2.1:7")),
            (&v6, Some("[::2]:256")),
            (&[V2, &[0x20, 0, 0, 0]].concat(), None),
            (b"", None),
        ] {
            assert_eq!(client(header).await.unwrap().as_deref(), expected);
        }
    }

    #[tokio::test]
    async fn a_malformed_header_is_an_error() {
        let (long, short) = ([V1, &[b'x'; 200]].concat(), [V2, &[0x21, 0x11, 0, 1, 9]].concat());
        for header in [&b"PROXY TCP4 host 10.0.0.1 7 80\r\n"[..], b"PROXY \r\n", &long, &short] {
            assert_eq!(client(header).await.unwrap_err().kind(), io::ErrorKind::InvalidData);
        }
    }
}
