//! Generic mode, for programs without OpAMP: their configuration files and network health checks.

use opamp_proto::wire;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use url::{Position, Url};

use crate::plan::{Desired, Files};
use crate::policy::REFUSED;
use crate::settings::{Generic, base_name};

fn local_files(mode: &Generic, desired: &Desired) -> Files {
    let reread = desired.local.iter().map(|(path, body)| (base_name(path), body.clone()));
    mode.files.clone().into_iter().chain(reread).collect()
}

/// The local files, overlaid with the remote ones. `None` while a remote file has no local default.
pub(crate) fn compose(mode: &Generic, desired: &Desired) -> Result<Option<Files>, String> {
    let mut remote = Files::new();
    for (name, file) in desired.remote_files() {
        let allowed = mode.remote_files.iter().find(|allowed| name.is_empty() || name == *allowed);
        let allowed = allowed.ok_or_else(|| {
            let names = mode.remote_files.join(", ");
            format!("{REFUSED}: {name:?} is not in agent.remote_files [{names}]")
        })?;
        if remote.insert(allowed.clone(), file.body.clone()).is_some() {
            return Err(format!("{allowed:?} was offered twice, once as the unnamed file"));
        }
    }
    let runnable = !remote.is_empty() || mode.remote_files.iter().all(|name| mode.files.contains_key(name));
    Ok(runnable.then(|| local_files(mode, desired).into_iter().chain(remote).collect()))
}

/// The files that the server may manage. Other local files can hold secrets and stay on the machine.
pub(crate) fn effective_config(mode: &Generic, desired: &Desired) -> wire::AgentConfigMap {
    let mut config_map: std::collections::BTreeMap<_, _> =
        desired.remote_files().map(|(name, file)| (name.clone(), file.clone())).collect();
    if config_map.is_empty() {
        let defaults =
            local_files(mode, desired).into_iter().filter(|(name, _)| mode.remote_files.contains(name));
        config_map.extend(
            defaults.map(|(name, body)| (name, wire::AgentConfigFile { body, ..Default::default() })),
        );
    }
    wire::AgentConfigMap { config_map }
}

/// Splits `HOST:PORT` or `[IPV6]:PORT`.
pub(crate) fn host_and_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((host.trim_matches(['[', ']']), port.parse().ok()?))
}

pub(crate) async fn check_tcp(address: &str) -> Result<TcpStream, String> {
    let (host, port) = host_and_port(address).unwrap_or_default();
    outbound::dns::connect(host, port).await.map_err(|error| format!("cannot connect to {address}: {error}"))
}

/// Healthy if a GET returns a status from 200 to 399.
pub(crate) async fn check_http(url: &Url) -> Result<(), String> {
    let address = format!("{}:{}", url.host_str().unwrap_or_default(), url.port().unwrap_or(80));
    let (target, mut stream) = (&url[Position::BeforePath..Position::AfterQuery], check_tcp(&address).await?);
    let request = format!("GET {target} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    let failed = |error| format!("GET {target}: {error}");
    stream.write_all(request.as_bytes()).await.map_err(failed)?;
    let mut line = String::new();
    BufReader::new(stream.take(1024)).read_line(&mut line).await.map_err(failed)?;
    match line.split_whitespace().nth(1).and_then(|code| code.parse::<u16>().ok()) {
        Some(200..400) => Ok(()),
        Some(code) => Err(format!("GET {target} returned {code}")),
        None => Err(format!("GET {target} got no HTTP response")),
    }
}
