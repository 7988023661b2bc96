//! The machine's boot id (R11) and facts.

use host_proto::message::{DockerFacts, Facts};

use crate::options::Options;

/// Returns the kernel's boot id, which changes at each boot.
pub(crate) fn boot_id() -> String {
    std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default().trim().to_owned()
}

pub(crate) fn facts(options: &Options, docker: Option<DockerFacts>) -> Facts {
    host_drivers::facts::read(engine_facts(options, docker), &options.data_dir)
}

/// Returns the engine's facts with the current host access permission.
pub(crate) fn engine_facts(options: &Options, docker: Option<DockerFacts>) -> Option<DockerFacts> {
    docker.map(|facts| DockerFacts { host_access: Some(options.host_access_file().exists()), ..facts })
}
