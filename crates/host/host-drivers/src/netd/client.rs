//! The agent's client for netd's socket. Each request opens a new connection, since requests are rare and netd may have
//! restarted.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::time::timeout;

use super::config::Config;
use super::item::ItemStatus;
use super::wire::{self, Request, Response, Status};

/// Request timeout. netd responds within milliseconds, and a hung netd must not block the agent.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Delay between connections while waiting for netd to exit.
const RECONNECT_DELAY: Duration = Duration::from_millis(100);

/// A client for netd.
#[derive(Debug, Clone)]
pub struct Client {
    socket: PathBuf,
}

/// A failed request to netd.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// netd is not running.
    #[error("netd is not running: nothing is listening on {}", socket.display())]
    NotRunning {
        socket: PathBuf,
        #[source]
        source: io::Error,
    },
    /// The connection broke.
    #[error("cannot communicate with netd")]
    Io(#[from] io::Error),
    /// netd did not respond in time.
    #[error("netd did not respond within {} seconds", REQUEST_TIMEOUT.as_secs())]
    Timeout,
    /// netd rejected the request or sent an unexpected response.
    #[error("netd rejected the request: {0}")]
    Refused(String),
}

impl Client {
    /// Creates a client without connecting.
    pub fn new(socket: impl AsRef<Path>) -> Self {
        Self { socket: socket.as_ref().to_owned() }
    }

    /// Applies a configuration and returns the status of each item.
    ///
    /// # Errors
    /// If netd is not running or does not respond. It then keeps its previous configuration.
    pub async fn set(&self, config: &Config) -> Result<Vec<ItemStatus>, ClientError> {
        match self.request(Request::Set(Box::new(config.clone()))).await? {
            Response::Results(items) => Ok(items),
            other => Err(unexpected(other)),
        }
    }

    /// Returns netd's status.
    ///
    /// # Errors
    /// If netd is not running or does not respond.
    pub async fn status(&self) -> Result<Status, ClientError> {
        match self.request(Request::Status).await? {
            Response::Status(status) => Ok(*status),
            other => Err(unexpected(other)),
        }
    }

    /// Waits until netd has exited. Returns immediately if it is not running.
    pub async fn wait_for_exit(&self) {
        while let Ok(mut stream) = UnixStream::connect(&self.socket).await {
            // netd closes idle connections too, so reconnect to tell whether it has exited.
            let _ = stream.read(&mut [0]).await;
            tokio::time::sleep(RECONNECT_DELAY).await;
        }
    }

    async fn request(&self, request: Request) -> Result<Response, ClientError> {
        let exchange = async {
            let mut stream = UnixStream::connect(&self.socket)
                .await
                .map_err(|source| ClientError::NotRunning { socket: self.socket.clone(), source })?;
            wire::write(&mut stream, &request).await?;
            let response = wire::read(&mut BufReader::new(stream)).await?;
            response.ok_or_else(|| ClientError::Refused("it closed the connection".to_owned()))
        };
        timeout(REQUEST_TIMEOUT, exchange).await.map_err(|_| ClientError::Timeout)?
    }
}

fn unexpected(response: Response) -> ClientError {
    ClientError::Refused(match response {
        Response::Error(text) => text,
        Response::Results(_) | Response::Status(_) => "unexpected response".to_owned(),
    })
}
