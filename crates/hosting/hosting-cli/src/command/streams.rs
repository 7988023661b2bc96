//! Shared code for opening the streams of `muster exec` and `muster port-forward`.

pub(crate) mod exec;
pub(crate) mod port_forward;

use api_base::ClientError;
use cli_base::failure::{Failure, Kind};
pub use exec::exec;
use hosting_api::Client;
use hosting_api::client::streams::OpenStream;
use hosting_api::streams::StreamRequest;
pub use port_forward::port_forward;

use crate::args::streams::Target;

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
