//! The demo's app, and its release that crashes. Both are ordinary deployments.

use api_base::ClientError;
use hosting_api::Client;
use hosting_api::services::{Deploy, Deployment, TextFile};
use tokio::sync::{mpsc, oneshot};

pub const PROJECT: &str = "demo-shop";
pub const IMAGE: &str = "muster-demo-shop:1";
const COMPOSE_FILE: &str = include_str!("shop.yaml");
const BAD_EDIT: (&str, &str) = (":-EUR}", ":-EURO}");

/// Where the app runs.
#[derive(Debug)]
pub enum Host {
    Simulated,
    /// This machine. Each message asks `muster dev` to put the image into its engine.
    Docker(mpsc::Sender<oneshot::Sender<Result<(), String>>>),
}

impl Host {
    pub(super) async fn load_image(&self) -> Result<(), String> {
        let Self::Docker(requests) = self else { return Ok(()) };
        let (answer, answered) = oneshot::channel();
        requests.send(answer).await.map_err(|error| error.to_string())?;
        answered.await.map_err(|error| error.to_string())?
    }
}

/// Whether a release of the app has run.
pub async fn is_deployed(client: &Client) -> Result<bool, ClientError> {
    match client.project(PROJECT).await {
        Err(error) if matches!(error.status(), Some(403 | 404)) => Ok(false),
        project => Ok(project?.services.iter().any(|it| it.release.is_some())),
    }
}

/// Deploys the app, or its bad release if it is deployed already.
pub async fn deploy_next(client: &Client) -> Result<Option<Deployment>, ClientError> {
    let (text, message) = match is_deployed(client).await? {
        true => (COMPOSE_FILE.replace(BAD_EDIT.0, BAD_EDIT.1), "Demo: a release with a mistyped setting"),
        false => (COMPOSE_FILE.to_owned(), "Demo: the first release"),
    };
    let files = vec![TextFile { name: "compose.yaml".to_owned(), text }];
    client.deploy(PROJECT, &Deploy { files, message: message.to_owned(), ..Deploy::default() }).await
}
