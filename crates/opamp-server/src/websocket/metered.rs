//! A byte stream that counts what was received of a message that is not complete, against the server's budget:
//! the codec keeps those bytes, and a thousand half-sent messages would otherwise be gigabytes.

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

use crate::budget::{Budget, FREE, Held};
use crate::tls::TlsStream;

/// How much of what a peer sends after our close frame is read and forgotten, in bytes.
const FORGET_UP_TO: usize = 64 * 1024 * 1024;

/// How many bytes one system call may read, however little room the codec's buffer has.
const READ_AHEAD: usize = 8 * 1024;

/// The header of a control frame from a client, in bytes.
const CONTROL_HEADER: usize = 6;

/// The stream below a WebSocket. Our own are stored inline: each of the boxes in hyper's wrapper costs a cache miss per message.
pub(crate) enum Socket {
    Tcp(TcpStream),
    Tls(TlsStream),
    Other(Box<TokioIo<Upgraded>>),
}

impl Socket {
    /// Takes the socket out of an upgraded connection, with what was read beyond the handshake.
    pub(crate) fn of(upgraded: Upgraded) -> (Self, Bytes) {
        Self::downcast(upgraded, Self::Tls)
            .or_else(|upgraded| Self::downcast(upgraded, Self::Tcp))
            .unwrap_or_else(|upgraded| (Self::Other(Box::new(TokioIo::new(upgraded))), Bytes::new()))
    }

    fn downcast<T: Stream + 'static>(
        upgraded: Upgraded,
        wrap: fn(T) -> Self,
    ) -> Result<(Self, Bytes), Upgraded> {
        let parts = upgraded.downcast::<TokioIo<T>>()?;
        // A copy: even when it is empty, what hyper gives back keeps its read buffer of 8 KiB alive.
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

/// Tells the stream what became of the bytes that it counted.
#[derive(Debug, Clone)]
pub(crate) struct Complete(Arc<Told>);

#[derive(Debug, Default)]
struct Told {
    complete: AtomicBool,
    apart: AtomicUsize,
}

impl Complete {
    /// A message was complete.
    pub(crate) fn mark(&self) {
        self.0.complete.store(true, Ordering::Relaxed);
    }

    /// A control frame was: its bytes are gone, but a message around it may be half there.
    pub(crate) fn mark_control(&self, payload: usize) {
        self.0.apart.fetch_add(CONTROL_HEADER + payload, Ordering::Relaxed);
    }
}

/// A stream with a meter.
pub(crate) struct Metered {
    socket: Socket,
    ahead: Bytes,
    received: usize,
    complete: Option<Complete>,
    budget: Arc<Budget>,
    held: Option<Box<Held>>,
    shut: bool,
    forgotten: usize,
}

impl Metered {
    pub(crate) const fn new(socket: Socket, ahead: Bytes, budget: Arc<Budget>) -> Self {
        Self { socket, ahead, received: 0, complete: None, budget, held: None, shut: false, forgotten: 0 }
    }

    /// The means to tell when a message is complete.
    pub(crate) fn completion(&mut self) -> Complete {
        self.complete.get_or_insert_with(|| Complete(Arc::default())).clone()
    }

    fn count(&mut self, bytes: usize) -> io::Result<()> {
        if let Some(Complete(told)) = &self.complete {
            self.received = self.received.saturating_sub(told.apart.swap(0, Ordering::Relaxed));
            if told.complete.swap(false, Ordering::Relaxed) {
                self.received = 0;
                self.held = None;
            }
        }
        self.received += bytes;
        if self.received <= FREE {
            return Ok(());
        }
        let held = self.held.get_or_insert_with(|| Box::new(Held::nothing(self.budget.clone())));
        if held.grow_to(self.received) {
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
            _ if !this.ahead.is_empty() => {
                buf.put_slice(&this.ahead.split_to(this.ahead.len().min(buf.remaining())));
            }
            Socket::Tcp(tcp) if buf.remaining() < READ_AHEAD => {
                let mut space = [MaybeUninit::uninit(); READ_AHEAD];
                let mut read = ReadBuf::uninit(&mut space);
                ready!(Pin::new(tcp).poll_read(cx, &mut read))?;
                let (fits, rest) = read.filled().split_at(read.filled().len().min(buf.remaining()));
                buf.put_slice(fits);
                this.ahead = Bytes::copy_from_slice(rest);
            }
            socket => ready!(socket.stream().poll_read(cx, buf))?,
        }
        Poll::Ready(this.count(buf.filled().len() - before))
    }
}

impl AsyncWrite for Metered {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().socket.stream().poll_write(cx, buf)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().socket.stream().poll_flush(cx)
    }

    /// Ends our direction, then reads and forgets what the peer still sends, up to a bound.
    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if !this.shut {
            ready!(this.socket.stream().poll_shutdown(cx))?;
            this.shut = true;
        }
        this.poll_forget(cx)
    }
}

impl Metered {
    fn poll_forget(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut scrap = [0u8; 4096];
        while self.forgotten < FORGET_UP_TO {
            let mut buf = ReadBuf::new(&mut scrap);
            match self.socket.stream().poll_read(cx, &mut buf) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(Ok(())) if !buf.filled().is_empty() => self.forgotten += buf.filled().len(),
                Poll::Ready(_) => break,
            }
        }
        Poll::Ready(Ok(()))
    }
}
