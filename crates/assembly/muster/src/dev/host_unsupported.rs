//! Replaces the demo host on platforms other than Linux, which have no host agent.

use std::net::SocketAddr;
use std::path::Path;

/// Uninhabited: there is never a demo host to run.
#[derive(Debug, Clone)]
pub(super) enum Options {}

pub(super) fn options(_data_dir: &Path) -> Result<Options, String> {
    Err("hosts must run Linux".to_owned())
}

pub(super) fn app_host(options: &Options) -> control_plane::dev::app::Host {
    match *options {}
}

pub(super) async fn run(
    options: Options,
    _server: SocketAddr,
    _client: Option<hosting_api::Client>,
    _stop: impl Future<Output = ()>,
) -> anyhow::Result<()> {
    match options {}
}
