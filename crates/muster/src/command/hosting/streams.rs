//! Shared code for opening the streams of `muster exec` and `muster port-forward`.

pub(crate) mod exec;
pub(crate) mod port_forward;

use api::client::OpenStream;
use api::streams::StreamRequest;
use api::{Client, ClientError};
pub(crate) use exec::exec;
pub(crate) use port_forward::port_forward;

use crate::cli::streams::Target;
use crate::failure::{Failure, Kind};

/// Maximum payload size of one message to the server.
const CHUNK_SIZE: usize = 32 << 10;

async fn open(client: &Client, target: &Target, request: &StreamRequest) -> Result<OpenStream, Failure> {
    let (project, service) = super::split_project_name(&target.service, "service")?;
    client.open_stream(project, service, request).await.map_err(failure)
}

fn failure(error: ClientError) -> Failure {
    match error.status() {
        Some(428) => {
            Failure::new(Kind::Refused, error.to_string()).hint("To continue, add --allow-host-access.")
        }
        _ => error.into(),
    }
}
