//! A byte stream that charges the bytes of an incomplete message to the server's memory budget. The codec buffers them,
//! so a thousand half-sent messages could otherwise take gigabytes.

use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use crate::budget::{Budget, Reservation, UNMETERED_BYTES};
use crate::tls::TlsStream;

/// Maximum bytes read and discarded after sending a close frame.
const MAX_DISCARD_BYTES: usize = 64 * 1024 * 1024;

/// Bytes read per system call, even if the codec's buffer has less room.
const READ_AHEAD: usize = 8 * 1024;

/// The header of a control frame from a client, in bytes.
const CONTROL_HEADER: usize = 6;

/// The stream under a WebSocket. The built-in listener's streams are stored inline, since each box in hyper's wrapper
/// costs a cache miss per message.
pub(crate) enum Socket {
    Tcp(TcpStream),
    Tls(TlsStream),
    Other(Box<TokioIo<Upgraded>>),
}

impl Socket {
    /// Extracts the socket from an upgraded connection, with any bytes read past the handshake.
    pub(crate) fn from_upgraded(upgraded: Upgraded) -> (Self, Bytes) {
        Self::downcast(upgraded, Self::Tls)
            .or_else(|upgraded| Self::downcast(upgraded, Self::Tcp))
            .unwrap_or_else(|upgraded| (Self::Other(Box::new(TokioIo::new(upgraded))), Bytes::new()))
    }

    fn downcast<T: Stream + 'static>(
        upgraded: Upgraded,
        wrap: fn(T) -> Self,
    ) -> Result<(Self, Bytes), Upgraded> {
        let parts = upgraded.downcast::<TokioIo<T>>()?;
        // Copy, because even an empty `read_buf` keeps hyper's 8 KiB buffer alive.
        Ok((wrap(parts.io.into_inner()), Bytes::copy_from_slice(&parts.read_buf)))
    }

    fn stream(&mut self) -> Pin<&mut dyn Stream> {
        Pin::new(match self {
            Self::Tcp(tcp) => tcp,
            Self::Tls(tls) => tls,
            Self::Other(other) => &mut **other,
        })
    }
}

trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

/// Handle through which the connection tells the stream that counted bytes were consumed.
#[derive(Debug, Clone)]
pub(crate) struct ReadProgress(Arc<ProgressState>);

#[derive(Debug, Default)]
struct ProgressState {
    complete: AtomicBool,
    control_bytes: AtomicUsize,
}

impl ReadProgress {
    /// Marks a message as complete.
    pub(crate) fn mark_complete(&self) {
        self.0.complete.store(true, Ordering::Relaxed);
    }

    /// Marks a control frame as consumed. A fragmented message may still be incomplete around it.
    pub(crate) fn mark_control(&self, payload: usize) {
        self.0.control_bytes.fetch_add(CONTROL_HEADER + payload, Ordering::Relaxed);
    }
}

/// A stream that charges the memory budget.
pub(crate) struct Metered {
    socket: Socket,
    buffered: Bytes,
    received: usize,
    progress: Option<ReadProgress>,
    budget: Arc<Budget>,
    reservation: Option<Box<Reservation>>,
    is_shut_down: bool,
    discarded: usize,
}

impl Metered {
    pub(crate) const fn new(socket: Socket, buffered: Bytes, budget: Arc<Budget>) -> Self {
        Self {
            socket,
            buffered,
            received: 0,
            progress: None,
            budget,
            reservation: None,
            is_shut_down: false,
            discarded: 0,
        }
    }

    /// Returns the handle for reporting complete messages.
    pub(crate) fn progress(&mut self) -> ReadProgress {
        self.progress.get_or_insert_with(|| ReadProgress(Arc::default())).clone()
    }

    fn charge(&mut self, bytes: usize) -> io::Result<()> {
        if let Some(ReadProgress(state)) = &self.progress {
            self.received = self.received.saturating_sub(state.control_bytes.swap(0, Ordering::Relaxed));
            if state.complete.swap(false, Ordering::Relaxed) {
                self.received = 0;
                self.reservation = None;
            }
        }
        self.received += bytes;
        if self.received <= UNMETERED_BYTES {
            return Ok(());
        }
        let reservation =
            self.reservation.get_or_insert_with(|| Box::new(Reservation::empty(self.budget.clone())));
        if reservation.grow_to(self.received) {
            return Ok(());
        }
        Err(io::Error::new(io::ErrorKind::OutOfMemory, "too many bytes are being received at once"))
    }
}

impl AsyncRead for Metered {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = buf.filled().len();
        match &mut this.socket {
            // Taking the rest also frees the allocation.
            _ if !this.buffered.is_empty() => {
                buf.put_slice(&this.buffered.split_to(this.buffered.len().min(buf.remaining())));
            }
            Socket::Tcp(tcp) if buf.remaining() < READ_AHEAD => {
                let mut space = [MaybeUninit::uninit(); READ_AHEAD];
                let mut read = ReadBuf::uninit(&mut space);
                ready!(Pin::new(tcp).poll_read(cx, &mut read))?;
                let (fits, rest) = read.filled().split_at(read.filled().len().min(buf.remaining()));
                buf.put_slice(fits);
                this.buffered = Bytes::copy_from_slice(rest);
            }
            socket => ready!(socket.stream().poll_read(cx, buf))?,
        }
        Poll::Ready(this.charge(buf.filled().len() - before))
    }
}

impl AsyncWrite for Metered {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().socket.stream().poll_write(cx, buf)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().socket.stream().poll_flush(cx)
    }

    /// Shuts down the write side, then reads and discards a bounded amount of what the peer still sends.
    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if !this.is_shut_down {
            ready!(this.socket.stream().poll_shutdown(cx))?;
            this.is_shut_down = true;
        }
        this.poll_discard(cx)
    }
}

impl Metered {
    fn poll_discard(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut scratch = [0u8; 4096];
        while self.discarded < MAX_DISCARD_BYTES {
            let mut buf = ReadBuf::new(&mut scratch);
            match self.socket.stream().poll_read(cx, &mut buf) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(Ok(())) if !buf.filled().is_empty() => self.discarded += buf.filled().len(),
                Poll::Ready(_) => break,
            }
        }
        Poll::Ready(Ok(()))
    }
}
