//! A plain or TLS connection with a receive buffer, independent of WebSocket and HTTP.

use std::io;

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};
use tokio_rustls::client::TlsStream;

/// One connection to the server.
#[derive(Debug)]
pub(super) enum Stream {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

impl Stream {
    pub(super) async fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::Plain(io) => io.write_all(bytes).await,
            Self::Tls(io) => {
                io.write_all(bytes).await?;
                io.flush().await
            }
        }
    }

    async fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(io) => io.read(buffer).await,
            Self::Tls(io) => io.read(buffer).await,
        }
    }
}

/// Bytes received and not yet consumed.
#[derive(Debug, Default)]
pub(super) struct ReadBuffer {
    bytes: Vec<u8>,
    start: usize,
    end: usize,
}

impl ReadBuffer {
    pub(super) fn unread(&self) -> &[u8] {
        &self.bytes[self.start..self.end]
    }

    /// Discards the first `count` unread bytes.
    pub(super) fn consume(&mut self, count: usize) {
        self.start += count;
        if self.start == self.end {
            self.start = 0;
            self.end = 0;
        }
    }

    /// Reads more bytes. End of stream is always unexpected, and so an error. Cancel safe.
    pub(super) async fn fill(&mut self, stream: &mut Stream) -> io::Result<()> {
        const GROWTH_STEP: usize = 512;
        if self.bytes.len() - self.end < GROWTH_STEP / 2 {
            self.bytes.copy_within(self.start..self.end, 0);
            self.end -= self.start;
            self.start = 0;
            self.bytes.resize(self.end + GROWTH_STEP, 0);
        }
        match stream.read(&mut self.bytes[self.end..]).await? {
            0 => Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the server closed the connection")),
            count => {
                self.end += count;
                Ok(())
            }
        }
    }
}
