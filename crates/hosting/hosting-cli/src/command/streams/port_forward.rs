//! `muster port-forward`: each local connection gets a stream of its own, so none can stall or end another.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::BytesMut;
use cli_base::args::Global;
use cli_base::failure::Failure;
use cli_base::output;
use cli_base::output::sanitize;
use cli_base::runtime::{runtime, stop_signal};
use hosting_api::Client;
use hosting_api::client::streams::{OpenStream, Received};
use hosting_api::streams::{StreamEvent, StreamRequest, TcpRequest};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::{CHUNK_SIZE, failure, open};
use crate::args::streams::{PortForwardArgs, Target};
use crate::client;

pub fn port_forward(args: PortForwardArgs, global: &Global) -> Result<(), Failure> {
    let shared = Arc::new((client(&args.target.connection, global)?, args.target));
    runtime()?.block_on(async {
        let (client, target) = &*shared;
        let mut lines = Vec::new();
        for (local, remote) in args.ports {
            let OpenStream { replica, host, .. } =
                open(client, target, &request(target, remote, true)).await?;
            let listen_error = |error| {
                Failure::of(&error).at(&format!("cannot listen on {} port {local}", args.address)).hint(
                    format!("Choose another local port as LOCAL:{remote}, or any free one as :{remote}."),
                )
            };
            let listener = TcpListener::bind((args.address, local)).await.map_err(listen_error)?;
            let address = listener.local_addr().map_err(listen_error)?;
            lines.push(format!(
                "Forwarding {address} to port {remote} of {} on {}",
                sanitize(&replica),
                sanitize(&host)
            ));
            tokio::spawn(accept(listener, remote, shared.clone()));
        }
        let stop = stop_signal()?;
        output::line(&lines.join("\n"))?;
        stop.await;
        Ok(())
    })
}

fn request(target: &Target, port: u16, dry_run: bool) -> StreamRequest {
    let request =
        TcpRequest { port, dry_run, replica: target.replica, allow_host_access: target.allow_host_access };

    StreamRequest::Tcp(request)
}

async fn accept(listener: TcpListener, port: u16, shared: Arc<(Client, Target)>) {
    loop {
        let Ok((mut socket, peer)) = listener.accept().await else {
            // Out of file descriptors, or the peer has already disconnected.
            tokio::time::sleep(Duration::from_millis(50)).await;
            continue;
        };
        let shared = shared.clone();
        tokio::spawn(async move {
            let (client, target) = &*shared;
            let _ = socket.set_nodelay(true);
            let forwarded = async {
                forward(&mut socket, open(client, target, &request(target, port, false)).await?).await
            };
            if let Err(error) = forwarded.await {
                let _ = socket.set_zero_linger();
                output::warning(&format!("connection from {peer}: {}", sanitize(&error.to_string())));
            }
        });
    }
}

/// Copies both ways. Dropping the stream early resets the connection in the replica.
async fn forward(socket: &mut TcpStream, stream: OpenStream) -> Result<(), Failure> {
    let OpenStream { mut input, mut output, .. } = stream;
    let (mut reader, mut writer) = socket.split();
    let sent_eof = AtomicBool::new(false);
    let upload = async {
        loop {
            let mut buffer = BytesMut::with_capacity(CHUNK_SIZE);
            if reader.read_buf(&mut buffer).await? == 0 {
                sent_eof.store(true, Ordering::Relaxed);
                input.request(&StreamRequest::Eof).await;
                break;
            }
            if !input.data(buffer.freeze()).await {
                break;
            }
        }
        std::future::pending::<std::io::Result<()>>().await
    };
    let download = async {
        let mut received_eof = false;
        loop {
            let written = match output.next().await {
                Ok(Received::Stdout(data)) => writer.write_all(&data).await,
                Ok(Received::Event(StreamEvent::Eof)) => {
                    received_eof = true;
                    writer.shutdown().await
                }
                Ok(_) => Ok(()),
                // The server closes the WebSocket once it has received all input.
                Err(_) if received_eof && sent_eof.load(Ordering::Relaxed) => return Ok(()),
                Err(error) => return Err(failure(error)),
            };
            if written.is_err() {
                return Ok(());
            }
        }
    };
    // An abort by the local peer is not an error.
    tokio::select! {
        _ = upload => Ok(()),
        result = download => result,
    }
}
