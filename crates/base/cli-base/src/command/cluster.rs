//! `muster cluster`.

use api_base::cluster::ClusterServer;

use crate::args::Global;
use crate::args::cluster::{ClusterArgs, ClusterVerb};
use crate::context::client;
use crate::failure::Failure;
use crate::output::{self, sanitize};
use crate::runtime::runtime;

/// Lists the servers.
pub fn cluster(args: ClusterArgs, global: &Global) -> Result<(), Failure> {
    let ClusterVerb::Status { output, connection } = args.verb;
    runtime()?.block_on(async {
        let cluster = client(&connection, global)?.cluster().await?;
        let table = || {
            output::table(&["epoch", "address", "role", "agents", "started"], cluster.servers.iter().map(row))
        };
        output::value(output.format, &cluster, table, || {
            cluster.servers.iter().map(|it| it.epoch.to_string()).collect()
        })
    })
}

fn row(server: &ClusterServer) -> Vec<String> {
    let role = if server.leader { "leader" } else { "follower" };
    let placeholder = if server.address.is_empty() { "starting" } else { "unreachable" };
    let agents = server.connected_agents.map_or_else(|| placeholder.to_owned(), |count| count.to_string());
    vec![
        server.epoch.to_string(),
        sanitize(&server.address),
        role.to_owned(),
        agents,
        sanitize(&server.started_at),
    ]
}
