//! Agent installation: a script that embeds the server's CA certificate and the agent's hash for each architecture,
//! plus the binaries. The join command includes the script's hash, so none of it can be tampered with in transit
//! (JOIN-10).

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use aws_lc_rs::digest;
use hosting_model::hosting::Subnet;

/// The install script template.
const SCRIPT: &str = include_str!("install.sh");
/// Subdirectory of the data directory that holds the binaries, named like `muster-aarch64`.
const DIRECTORY: &str = "agents";

/// The agent binaries that this server distributes.
#[derive(Debug)]
pub struct AgentBinaries {
    directory: PathBuf,
    /// The address range from which hosts allocate container networks.
    networks: Subnet,
    binaries: OnceLock<BTreeMap<String, AgentBinary>>,
}

/// The agent binary for one architecture.
#[derive(Debug, Clone)]
pub(crate) struct AgentBinary {
    pub(crate) path: PathBuf,
    /// SHA-256 in hexadecimal.
    pub(crate) sha256: String,
    /// Length in bytes.
    pub(crate) size: u64,
}

impl AgentBinaries {
    /// Uses the binaries in `data_dir`, plus the running executable for its own architecture.
    pub fn new(data_dir: &Path, networks: Subnet) -> Self {
        Self { directory: data_dir.join(DIRECTORY), networks, binaries: OnceLock::new() }
    }

    /// Returns all binaries by architecture. The first call reads and hashes them, so call it on a blocking thread.
    pub(crate) fn all(&self) -> &BTreeMap<String, AgentBinary> {
        self.binaries.get_or_init(|| {
            let mut all = BTreeMap::new();
            for entry in std::fs::read_dir(&self.directory).into_iter().flatten().flatten() {
                let name = entry.file_name().to_string_lossy().into_owned();
                let Some(arch) = name.strip_prefix("muster-") else { continue };
                if let Ok(binary) = read(&entry.path()) {
                    all.insert(arch.to_owned(), binary);
                }
            }
            // Hosts run Linux, so a server on another system cannot offer its own binary.
            if cfg!(target_os = "linux")
                && !all.contains_key(std::env::consts::ARCH)
                && let Ok(own) = std::env::current_exe().and_then(|path| read(&path))
            {
                all.insert(std::env::consts::ARCH.to_owned(), own);
            }
            all
        })
    }

    /// Renders the install script for this server.
    pub(crate) fn script(&self, url: &str, ca_pem: Option<&str>) -> String {
        let hashes: String = self
            .all()
            .iter()
            .map(|(arch, binary)| format!("    {arch}) echo {} ;;\n", binary.sha256))
            .collect();
        SCRIPT
            .replace("@URL@", url)
            .replace("@AUTHORITY@", ca_pem.unwrap_or_default().trim_end())
            .replace("@NETWORKS@", &self.networks.to_string())
            .replace("@HASHES@", hashes.trim_end())
    }

    /// Returns the join command to run on a machine. Over HTTPS it skips certificate verification, because the machine
    /// does not trust the server's CA yet; the script's hash protects it instead.
    pub fn command(&self, url: &str, ca_pem: Option<&str>, token: &str) -> String {
        let hash = hex::encode(digest::digest(&digest::SHA256, self.script(url, ca_pem).as_bytes()));
        let insecure = if url.starts_with("https://") { "k" } else { "" };
        format!(
            "curl -fsS{insecure} {url}{INSTALL_PATH} -o muster-join.sh && \
             echo '{hash}  muster-join.sh' | sha256sum -c >/dev/null && sh muster-join.sh '{token}'"
        )
    }
}

/// URL path of the install script.
pub(crate) const INSTALL_PATH: &str = "/api/agent/v1/install.sh";

fn read(path: &Path) -> io::Result<AgentBinary> {
    let mut file = std::fs::File::open(path)?;
    // AWS-LC is faster than `sha2` on CPUs without SHA extensions, and the first join command waits for this.
    let mut hasher = digest::Context::new(&digest::SHA256);
    let mut buffer = vec![0; 1 << 20];
    let mut size = 0;
    loop {
        let count = io::Read::read(&mut file, &mut buffer)?;
        if count == 0 {
            break;
        }
        size += u64::try_from(count).unwrap_or(0);
        hasher.update(&buffer[..count]);
    }
    Ok(AgentBinary { path: path.to_owned(), sha256: hex::encode(hasher.finish()), size })
}

#[cfg(test)]
mod tests {
    use super::AgentBinaries;

    #[test]
    fn script_contains_the_network_range() {
        let dir = tempfile::tempdir().unwrap();
        let agents = AgentBinaries::new(dir.path(), "10.64.0.0/12".parse().unwrap());
        let script = agents.script("https://muster.example.org:5050", None);
        assert!(
            script.contains(
                r#"export MUSTER_AGENT_NETWORK_RANGE="${MUSTER_AGENT_NETWORK_RANGE:-10.64.0.0/12}""#
            )
        );
        let filled = script.replace(r#""$@""#, "");
        assert!(!filled.contains('@'), "a gap is left: {script}");
    }
}
