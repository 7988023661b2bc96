//! `muster mesh`: tunnel health and per-host overrides.

use cli_base::args::Global;
use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::output::{bytes, sanitize};
use cli_base::runtime::runtime;
use hosting_api::Client;
use hosting_api::mesh::{Mesh, MeshHost, MeshSettings};

use super::{key_value_lines, or_dash, print_or_watch};
use crate::args::mesh::{MeshArgs, MeshSet, MeshStatus, MeshVerb};
use crate::client;

/// Shows or configures the mesh.
pub fn mesh(args: MeshArgs, global: &Global) -> Result<(), Failure> {
    match args.verb {
        MeshVerb::Status(args) => runtime()?.block_on(status(&args, global)),
        MeshVerb::Set(args) => runtime()?.block_on(set(args, global)),
    }
}

async fn status(args: &MeshStatus, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    print_or_watch(&client, args.watch, async || {
        if let Some(name) = &args.host {
            let host = find(&client, name).await?;
            return output::value(args.output.format, &host, || details(&host), || vec![host.name.clone()]);
        }
        let mesh = client.mesh().await?;
        let names = || mesh.hosts.iter().map(|it| it.name.clone()).collect();
        output::value(args.output.format, &mesh, || overview(&mesh), names)
    })
    .await
}

async fn set(args: MeshSet, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let host = find(&client, &args.host).await?;
    let before = if args.reset { MeshSettings::default() } else { host.settings };
    let settings = MeshSettings { endpoint: args.endpoint.or(before.endpoint), mtu: args.mtu.or(before.mtu) };
    let stored = client.set_mesh_settings(&host.id, &settings).await?;
    output::value(
        args.output.format,
        &stored,
        || key_value_lines(&overrides(&stored)),
        || vec![host.name.clone()],
    )
}

async fn find(client: &Client, name: &str) -> Result<MeshHost, Failure> {
    let found = client.mesh().await?.hosts.into_iter().find(|it| it.name == name || it.id == name);
    found.ok_or_else(|| {
        Failure::new(Kind::NotFound, format!("host {name:?} not found; see `muster hosts list`"))
    })
}

fn overview(mesh: &Mesh) -> String {
    if mesh.hosts.is_empty() {
        return "No hosts yet. Add one with `muster hosts add`.".to_owned();
    }
    let rows = mesh.hosts.iter().map(|host| {
        let up = host.links.iter().filter(|it| it.state == "up").count();
        let links = format!("{up}/{}", host.links.len());
        vec![
            sanitize(&host.name),
            sanitize(&host.state),
            sanitize(&host.address),
            links,
            or_dash(host.backend.as_deref()),
            mesh.mtu.to_string(),
        ]
    });
    output::table(&["host", "state", "address", "peers up", "wireguard", "mtu"], rows)
        + &problems(&mesh.hosts)
}

fn details(host: &MeshHost) -> String {
    let mut fields = vec![
        ("host", sanitize(&host.name)),
        ("state", sanitize(&host.state)),
        ("address", sanitize(&host.address)),
        ("public key", sanitize(&host.public_key)),
        ("wireguard", or_dash(host.backend.as_deref())),
    ];
    fields.extend(overrides(&host.settings));
    let links = host.links.iter().map(|it| {
        let rtt = or_dash(it.rtt_ms.map(|ms| format!("{ms:.1} ms")).as_deref());
        vec![
            sanitize(&it.peer),
            sanitize(&it.state),
            or_dash(it.endpoint.as_deref()),
            rtt,
            bytes(it.rx_bytes),
            bytes(it.tx_bytes),
        ]
    });
    let networks = host
        .networks
        .iter()
        .map(|it| vec![sanitize(&it.name), sanitize(&it.subnet), or_dash(it.mesh_subnet.as_deref())]);
    let mut parts = vec![key_value_lines(&fields)];
    if !host.links.is_empty() {
        parts.push(output::table(&["peer", "state", "endpoint", "rtt", "received", "sent"], links));
    }
    if !host.networks.is_empty() {
        parts.push(output::table(&["network", "subnet", "from other hosts"], networks));
    }
    parts.join("\n\n") + &problems(std::slice::from_ref(host))
}

fn overrides(settings: &MeshSettings) -> [(&'static str, String); 2] {
    [("endpoint", settings.endpoint.clone()), ("mtu", settings.mtu.map(|it| it.to_string()))]
        .map(|(name, value)| (name, sanitize(value.as_deref().unwrap_or("automatic"))))
}

/// A paragraph with one line per problem.
fn problems(hosts: &[MeshHost]) -> String {
    let mut lines = Vec::new();
    for host in hosts {
        let all = host.problems.iter().chain(host.links.iter().filter_map(|it| it.problem.as_ref()));
        lines.extend(all.map(|problem| sanitize(&format!("{}: {problem}", host.name))));
    }
    if lines.is_empty() { String::new() } else { format!("\n\n{}", lines.join("\n")) }
}
