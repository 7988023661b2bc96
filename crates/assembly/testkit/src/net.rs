//! Connections for test peers: TCP, or in memory for servers that run on a paused clock.

use std::cell::RefCell;
use std::io;
use std::net::SocketAddr;

use tokio::io::DuplexStream;
use tokio::net::TcpStream;
use tokio_util::either::Either;

const BUFFER_SIZE: usize = 1 << 20;

pub type Stream = Either<TcpStream, DuplexStream>;
/// Takes the server's end of a connection. Returns false if the server has stopped.
type Listener = Box<dyn Fn(DuplexStream) -> bool>;

thread_local! {
    static LISTENERS: RefCell<Vec<Listener>> = const { RefCell::new(Vec::new()) };
}

/// Returns a new address whose connections from this thread are passed to `accept`.
pub fn listen(accept: impl Fn(DuplexStream) -> bool + 'static) -> SocketAddr {
    LISTENERS.with_borrow_mut(|listeners| {
        listeners.push(Box::new(accept));
        SocketAddr::from(([127, 0, 0, 1], u16::try_from(listeners.len()).unwrap()))
    })
}

pub async fn connect(address: SocketAddr) -> io::Result<Stream> {
    let in_memory = LISTENERS.with_borrow(|listeners| {
        let accept = listeners.get(usize::from(address.port()).checked_sub(1)?)?;
        let (client, server) = tokio::io::duplex(BUFFER_SIZE);
        Some(accept(server).then_some(client).ok_or(io::ErrorKind::ConnectionRefused))
    });
    Ok(match in_memory {
        Some(client) => Either::Right(client?),
        None => Either::Left(TcpStream::connect(address).await?),
    })
}
