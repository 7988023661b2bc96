//! A TLS stream on rustls's unbuffered API. Records pass through the stack, so an idle connection owns no buffer, whereas
//! rustls's buffered connection keeps 4 KiB.

use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BytesMut};
use rustls::ServerConfig;
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{ConnectionState, EncodeError, EncryptError, UnbufferedStatus};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;

/// Maximum bytes per read: one whole record.
const MAX_READ: usize = 17 * 1024;
/// Maximum plaintext per write.
const MAX_WRITE: usize = 64 * 1024;
/// Enough for the headers and tags of one write, so that it is rarely encrypted twice.
const OVERHEAD: usize = 128;
/// Maximum size of an incomplete record or handshake message.
const MAX_PARTIAL: usize = 80 * 1024;

pub(crate) struct TlsStream {
    tcp: TcpStream,
    tls: Box<UnbufferedServerConnection>,
    /// Received, but not a complete message.
    partial: Vec<u8>,
    /// Decrypted, but not read.
    plaintext: BytesMut,
    /// Encrypted, but not sent.
    unsent: BytesMut,
    peer_closed: bool,
    closed: bool,
    failed: bool,
}

#[derive(Clone, Copy)]
enum Outgoing<'a> {
    Data(&'a [u8]),
    CloseNotify,
}

impl TlsStream {
    /// Performs the handshake. A permit is held only during computation, since peers that stall mid-handshake would
    /// otherwise take them all.
    pub(crate) async fn accept(
        tcp: TcpStream,
        config: Arc<ServerConfig>,
        permits: &Semaphore,
    ) -> io::Result<Self> {
        let tls = Box::new(UnbufferedServerConnection::new(config).map_err(io::Error::other)?);
        let (partial, plain, unsent) = Default::default();
        let mut stream = Self {
            tcp,
            tls,
            partial,
            plaintext: plain,
            unsent,
            peer_closed: false,
            closed: false,
            failed: false,
        };
        while stream.tls.is_handshaking() {
            poll_fn(|cx| stream.poll_send(cx)).await?;
            stream.tcp.readable().await?;
            let _permit = permits.acquire().await;
            let _ = poll_fn(|cx| Poll::Ready(stream.poll_receive(cx))).await?;
        }
        Ok(stream)
    }

    /// Returns the client's leaf certificate.
    pub(crate) fn peer_certificate(&self) -> Option<&[u8]> {
        Some(self.tls.peer_certificates()?.first()?)
    }

    /// Reads from the socket once, and processes every complete record.
    fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut space = [MaybeUninit::uninit(); MAX_READ];
        let mut read = ReadBuf::uninit(&mut space);
        ready!(Pin::new(&mut self.tcp).poll_read(cx, &mut read))?;
        if read.filled().is_empty() || self.peer_closed {
            return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
        }
        let result = self.process(read.filled_mut(), None);
        // Send any alert or session ticket. Whatever does not fit goes out with the next write.
        let _ = self.poll_send(cx);
        Poll::Ready(result)
    }

    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut self.tcp).poll_write(cx, &self.unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => consume(&mut self.unsent, count),
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Gives rustls what was received, and then what is to be sent. Any error is final.
    fn process(&mut self, received: &mut [u8], outgoing: Option<Outgoing<'_>>) -> io::Result<()> {
        if std::mem::replace(&mut self.failed, true) {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        let mut partial = std::mem::take(&mut self.partial);
        if partial.is_empty() {
            let used = self.drive(received, outgoing)?;
            partial.extend_from_slice(&received[used..]);
        } else {
            partial.extend_from_slice(received);
            let used = self.drive(&mut partial, outgoing)?;
            partial = if used == 0 { partial } else { partial[used..].to_vec() };
        }
        if partial.len() > MAX_PARTIAL {
            return Err(io::Error::other("the TLS handshake message is too large"));
        }
        self.partial = partial;
        self.failed = false;
        Ok(())
    }

    /// Runs the state machine until it needs more input. Returns how much of `input` it has finished with.
    fn drive(&mut self, input: &mut [u8], outgoing: Option<Outgoing<'_>>) -> io::Result<usize> {
        let (mut used, mut failure) = (0, None);
        loop {
            // After a failure, only the alert is still processed.
            if let Some(error) = failure.take_if(|_| !self.tls.wants_write()) {
                return Err(io::Error::new(io::ErrorKind::InvalidData, error));
            }
            let UnbufferedStatus { discard, state } = self.tls.process_tls_records(&mut input[used..]);
            used += discard;
            match (state, outgoing) {
                (Err(error), _) => failure = Some(error),
                (Ok(ConnectionState::ReadTraffic(mut traffic)), _) => {
                    while let Some(record) = traffic.next_record().transpose().map_err(io::Error::other)? {
                        used += record.discard;
                        self.plaintext.extend_from_slice(record.payload);
                    }
                }
                // Early data can be replayed, so it is never processed.
                (Ok(ConnectionState::ReadEarlyData(mut early)), _) => while early.next_record().is_some() {},
                (Ok(ConnectionState::EncodeTlsData(mut data)), _) => append(&mut self.unsent, 0, |out| {
                    data.encode(out).map_err(|it| {
                        if let EncodeError::InsufficientSize(it) = it { it.required_size } else { 0 }
                    })
                })?,
                (Ok(ConnectionState::TransmitTlsData(data)), _) => data.done(),
                (Ok(ConnectionState::PeerClosed), _) => self.peer_closed = true,
                (Ok(ConnectionState::WriteTraffic(mut traffic)), Some(outgoing)) => {
                    let needed =
                        |it| if let EncryptError::InsufficientSize(it) = it { it.required_size } else { 0 };
                    match outgoing {
                        Outgoing::Data(data) => append(&mut self.unsent, data.len(), |out| {
                            traffic.encrypt(data, out).map_err(needed)
                        })?,
                        Outgoing::CloseNotify => append(&mut self.unsent, 0, |out| {
                            traffic.queue_close_notify(out).map_err(needed)
                        })?,
                    }
                    return Ok(used);
                }
                (Ok(_), Some(_)) => return Err(io::ErrorKind::BrokenPipe.into()),
                (Ok(_), None) => return Ok(used),
            }
        }
    }
}

/// Appends the records that `encode` writes. Its error is the buffer size that it needs.
fn append(
    buffer: &mut BytesMut,
    estimate: usize,
    mut encode: impl FnMut(&mut [u8]) -> Result<usize, usize>,
) -> io::Result<()> {
    let start = buffer.len();
    let mut attempt = |room: usize| {
        buffer.resize(start + room, 0);
        encode(&mut buffer[start..])
    };
    let written = attempt(estimate + OVERHEAD).or_else(attempt);
    buffer.truncate(start + written.unwrap_or(0));
    written.map(drop).map_err(|_| io::Error::other("cannot encode a TLS record"))
}

/// Advances a buffer, and frees it once it is empty.
fn consume(buffer: &mut BytesMut, count: usize) {
    buffer.advance(count);
    if buffer.is_empty() {
        *buffer = BytesMut::new();
    }
}

impl AsyncRead for TlsStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while self.plaintext.is_empty() && !self.peer_closed {
            // Checking readiness first avoids the large stack frame of `poll_receive` on an idle connection.
            ready!(self.tcp.poll_read_ready(cx))?;
            ready!(self.poll_receive(cx))?;
        }
        let count = self.plaintext.len().min(buf.remaining());
        buf.put_slice(&self.plaintext[..count]);
        consume(&mut self.plaintext, count);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for TlsStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        if self.closed {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        ready!(self.poll_send(cx))?;
        let data = &buf[..buf.len().min(MAX_WRITE)];
        self.process(&mut [], Some(Outgoing::Data(data)))?;
        let _ = self.poll_send(cx)?;
        Poll::Ready(Ok(data.len()))
    }

    /// Writes hyper's response head and body in one record. Without vectored writes, hyper would copy downloads into
    /// its own buffer.
    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if let Some(first) = bufs.first().filter(|it| bufs.len() == 1 || it.len() >= MAX_READ) {
            return self.poll_write(cx, first);
        }
        let mut joined = Vec::with_capacity(bufs.iter().map(|it| it.len()).sum::<usize>().min(MAX_WRITE));
        bufs.iter().for_each(|it| joined.extend_from_slice(&it[..it.len().min(MAX_WRITE - joined.len())]));
        self.poll_write(cx, &joined)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_send(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !std::mem::replace(&mut self.closed, true) {
            self.process(&mut [], Some(Outgoing::CloseNotify))?;
        }
        ready!(self.poll_send(cx))?;
        Pin::new(&mut self.tcp).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests;
