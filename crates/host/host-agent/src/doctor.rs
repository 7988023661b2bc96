//! `muster agent doctor`: gathers facts about this machine without changing it. `checks` evaluates them.

mod checks;

use std::path::PathBuf;

pub use checks::{Check, Problem};
use host_drivers::docker::{Engine, EngineInfo, EngineOptions, FileDirs};
use host_proto::message::{Disk, UsedSubnet};
use reconcile::firewall::Subnet;

use crate::domains;
use crate::options::Options;
use crate::run::{RunError, network_range};

/// The default ports of the ingress proxy.
const INGRESS_PORTS: [u16; 2] = [80, 443];

/// Inputs of the checks.
#[derive(Debug, Clone)]
struct Facts {
    /// The engine's `/info`, or the error.
    engine: Result<EngineInfo, String>,
    has_nft: bool,
    /// The directories whose files are mounted into containers.
    mounted_dirs: [PathBuf; 2],
    range: Subnet,
    /// The machine's own subnets and routes.
    used_subnets: Vec<UsedSubnet>,
    /// A hint that names the firewall blocking the ingress ports, with the fix; or why it could not be checked.
    firewall: Result<Option<String>, String>,
    /// TCP ports on which other programs listen.
    used_ports: Vec<u16>,
    disks: Vec<Disk>,
}

/// Checks whether this machine can be a host. It need not have joined.
///
/// # Errors
/// If a setting is invalid.
pub async fn diagnose(options: &Options) -> Result<Vec<Check>, RunError> {
    let (engine, firewall, (used_ports, _), nft) = tokio::join!(
        engine(options),
        domains::firewall::find(INGRESS_PORTS),
        domains::foreign_ports(options),
        tokio::process::Command::new(options.nft.first().map_or("nft", String::as_str))
            .arg("--version")
            .output(),
    );
    let docker = engine.as_ref().ok().map(|it| it.facts.clone());
    Ok(checks::all(&Facts {
        engine,
        has_nft: nft.is_ok(),
        mounted_dirs: [options.files(), options.secrets()],
        range: network_range(options)?,
        used_subnets: host_drivers::used_subnets::from_interfaces_and_routes(),
        firewall,
        used_ports,
        disks: crate::machine::facts(options, docker).disk,
    }))
}

async fn engine(options: &Options) -> Result<EngineInfo, String> {
    let options = EngineOptions {
        socket: options.docker.clone(),
        // Nothing is listed or created, so any ID will do.
        host: "hst_doctor".parse().map_err(|_| "invalid host ID")?,
        files: FileDirs { files: options.files(), secrets: options.secrets() },
        allow_host_paths: Vec::new(),
        host_access_file: None,
        program: None,
    };
    let info = async { Engine::connect(options).await?.info().await };
    info.await.map_err(|error| error.text)
}

#[cfg(test)]
mod tests;
