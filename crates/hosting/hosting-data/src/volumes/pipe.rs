//! Joins blocking readers and writers to streams of chunks.

use std::io::{self, BufWriter, Read, Write};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use server_base::blobs::s3::Chunks;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_util::io::{StreamReader, SyncIoBridge};

const CHUNK_SIZE: usize = 256 << 10;
/// A client that has stopped reading would keep a thread, and keep its repository from being pruned.
const STALL_TIMEOUT: Duration = Duration::from_mins(10);

enum Message {
    Chunk(Bytes),
    End,
}

struct Sender(mpsc::Sender<Message>);

impl Sender {
    fn send(&self, message: Message) -> io::Result<()> {
        let sent = Handle::current().block_on(self.0.send_timeout(message, STALL_TIMEOUT));
        sent.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

impl Write for Sender {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.send(Message::Chunk(Bytes::copy_from_slice(bytes))).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Streams what `work` writes on a blocking thread. The stream ends with an error unless `work` succeeds, so that a part
/// never passes for the whole.
pub(super) fn produce<T, E>(
    work: impl FnOnce(&mut dyn Write) -> Result<T, E> + Send + 'static,
) -> (Chunks, JoinHandle<Result<T, E>>)
where
    T: Send + 'static,
    E: From<io::Error> + Send + 'static,
{
    let (sender, receiver) = mpsc::channel(2);
    let result = tokio::task::spawn_blocking(move || -> Result<T, E> {
        let mut output = BufWriter::with_capacity(CHUNK_SIZE, Sender(sender));
        let value = work(&mut output)?;
        output.flush()?;
        output.get_ref().send(Message::End)?;
        Ok(value)
    });
    let chunks = stream::try_unfold(receiver, |mut receiver| async move {
        match receiver.recv().await {
            Some(Message::Chunk(chunk)) => Ok(Some((chunk, receiver))),
            Some(Message::End) => Ok(None),
            None => Err(io::Error::from(io::ErrorKind::ConnectionAborted)),
        }
    });
    (chunks.boxed(), result)
}

/// Reads block, so use it on a blocking thread.
pub(super) fn reader(chunks: Chunks) -> impl Read + Send + 'static {
    SyncIoBridge::new(StreamReader::new(chunks))
}
