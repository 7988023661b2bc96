//! The host's name servers and search domains, from its resolv.conf. Under systemd-resolved that is the stub on
//! 127.0.0.53, which netd can reach and which applies split DNS.

use std::collections::HashSet;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use resolv_conf::{Config, ScopedIp};

/// How often the file is checked for changes.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of name servers, which is more than glibc reads.
const MAX_SERVERS: usize = 8;

/// Location of the host's resolver configuration.
#[derive(Debug, Clone)]
pub struct ResolverFiles {
    /// Path of `resolv.conf`.
    pub resolv_conf: PathBuf,
    /// The port on which the listed servers are queried.
    pub port: u16,
}

impl Default for ResolverFiles {
    fn default() -> Self {
        Self { resolv_conf: PathBuf::from("/etc/resolv.conf"), port: 53 }
    }
}

type FileVersion = Option<(SystemTime, u64)>;

/// The host's upstream servers, reloaded on demand.
#[derive(Debug)]
pub(super) struct Upstreams {
    files: ResolverFiles,
    cache: Mutex<Option<CachedServers>>,
}

#[derive(Debug)]
struct CachedServers {
    checked_at: Instant,
    stamp: FileVersion,
    servers: Vec<IpAddr>,
}

impl Upstreams {
    pub(super) fn new(files: ResolverFiles) -> Self {
        Self { files, cache: Mutex::new(None) }
    }

    /// Returns the host's current servers, excluding `own_addresses`.
    pub(super) fn servers(&self, own_addresses: &HashSet<IpAddr>) -> Vec<SocketAddr> {
        let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        if cache
            .as_ref()
            .is_none_or(|cache| now.saturating_duration_since(cache.checked_at) >= CHECK_INTERVAL)
        {
            let stamp = stamp(&self.files.resolv_conf);
            let servers = match cache.take() {
                Some(old) if old.stamp == stamp => old.servers,
                _ => self.load(),
            };
            *cache = Some(CachedServers { checked_at: now, stamp, servers });
        }
        let servers = cache.iter().flat_map(|cache| &cache.servers);
        servers
            .filter(|ip| !own_addresses.contains(ip))
            .map(|ip| SocketAddr::new(*ip, self.files.port))
            .collect()
    }

    fn load(&self) -> Vec<IpAddr> {
        let servers = name_servers(&read(&self.files.resolv_conf));
        tracing::info!(servers = ?servers, "upstream DNS servers: {servers:?}");
        servers
    }
}

fn stamp(path: &Path) -> FileVersion {
    let meta = std::fs::metadata(path).ok()?;
    Some((meta.modified().ok()?, meta.len()))
}

/// The host's search domains, which a new container inherits.
pub(crate) fn host_search_domains() -> Vec<String> {
    search_domains(&read(&ResolverFiles::default().resolv_conf))
}

/// Skips invalid lines, as libc does.
fn read(path: &Path) -> Config {
    Config::parse_with_errors(&std::fs::read(path).unwrap_or_default()).0
}

fn search_domains(config: &Config) -> Vec<String> {
    config.get_last_search_or_domain().filter(|domain| *domain != ".").cloned().collect()
}

/// The usable servers, each once. Scoped addresses such as `fe80::1%eth0` are skipped.
fn name_servers(config: &Config) -> Vec<IpAddr> {
    let mut servers = Vec::new();
    for server in config.nameservers.iter().filter(|server| !matches!(server, ScopedIp::V6(_, Some(_)))) {
        let ip = IpAddr::from(server.clone());
        if !ip.is_unspecified() && !servers.contains(&ip) && servers.len() < MAX_SERVERS {
            servers.push(ip);
        }
    }
    servers
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(text: &str) -> Config {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        read(file.path())
    }

    fn ips(texts: &[&str]) -> Vec<IpAddr> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn the_resolved_stub_and_the_hosts_search_domains_are_used() {
        let stub = "# made by resolved\nnameserver 127.0.0.53\noptions edns0\nsearch corp.example\n";
        assert_eq!(name_servers(&config(stub)), ips(&["127.0.0.53"]));
        assert_eq!(search_domains(&config(stub)), ["corp.example"]);
        assert_eq!(search_domains(&config("domain a\nsearch b c # d\n")), ["b", "c"]);
        assert_eq!(search_domains(&config("search .\n")), [""; 0]);
    }

    #[test]
    fn invalid_resolv_conf_lines_are_skipped() {
        let text = "nameserver\n nameserver\t1.1.1.1 \n;nameserver 2.2.2.2\nnameserver fe80::1%eth0\nnameserver 0.0.0.0\n\
                    nameserver 1.1.1.1\nnameservers 3.3.3.3\n";
        assert_eq!(name_servers(&config(text)), ips(&["1.1.1.1"]));
    }

    #[test]
    fn changed_file_is_reloaded_and_own_addresses_are_excluded() {
        let dir = tempfile::tempdir().unwrap();
        let files = ResolverFiles { resolv_conf: dir.path().join("a"), port: 53 };
        std::fs::write(&files.resolv_conf, "nameserver 1.1.1.1\nnameserver 10.208.1.1\n").unwrap();
        let upstreams = Upstreams::new(files.clone());
        let own_addresses = HashSet::from([IpAddr::from([10, 208, 1, 1])]);
        assert_eq!(upstreams.servers(&own_addresses), ["1.1.1.1:53".parse().unwrap()]);
        std::fs::write(&files.resolv_conf, "nameserver 8.8.8.8\nnameserver 8.8.4.4\n").unwrap();
        upstreams.cache.lock().unwrap().as_mut().unwrap().checked_at -= CHECK_INTERVAL;
        assert_eq!(upstreams.servers(&own_addresses).len(), 2);
        std::fs::remove_file(&files.resolv_conf).unwrap();
        upstreams.cache.lock().unwrap().as_mut().unwrap().checked_at -= CHECK_INTERVAL;
        assert!(upstreams.servers(&own_addresses).is_empty());
    }
}
