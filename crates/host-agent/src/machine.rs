//! What tells one boot of this machine from the next (R11), and what the machine is.

use host_proto::message::{DockerFacts, Facts};

use crate::options::Options;

/// Another one at each boot.
pub(crate) fn boot_id() -> String {
    std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default().trim().to_owned()
}

/// What the machine is.
pub(crate) fn facts(options: &Options, docker: Option<DockerFacts>) -> Facts {
    host_drivers::facts::read(engine_facts(options, docker), &options.data_dir)
}

/// The facts of the engine, with whether host access is permitted at this moment.
pub(crate) fn engine_facts(options: &Options, docker: Option<DockerFacts>) -> Option<DockerFacts> {
    docker.map(|facts| DockerFacts { host_access: Some(options.host_access_file().exists()), ..facts })
}
