//! Server settings: `RawConfig` as given on the command line, and the validated `Config`. Errors name the flag.

mod acme;
mod parse;
mod storage;

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

pub(crate) use acme::AcmeConfig;
pub use acme::RawAcme;
use hosting::Ranges;
pub use hosting::{DEFAULT_MESH_RANGE, DEFAULT_NETWORK_RANGE};
pub use model::duration::parse_duration;
use opamp_proto::limits::MessageLimit;
pub(crate) use parse::public_url;
use parse::{
    drain_timeout, duration, max_message, parse_advertise_address, parse_listen_address, ranges,
    require_loopback, retention, size, timers, tls_mode,
};
use server_base::ca::CertificateFiles;
use server_base::http::client_address::TrustedProxies;
pub use storage::{BlobLocation, DatabaseUrl, Storage};

/// The default of `--cluster-listen`.
pub const DEFAULT_CLUSTER_LISTEN: &str = "0.0.0.0:5051";
/// The default of `--max-admissions`.
pub const DEFAULT_MAX_ADMISSIONS: u64 = 10_000;

/// The database's file in the data directory.
pub(crate) const DATABASE: &str = "muster.db";
/// The CA certificate's file in the data directory.
pub(crate) const CA_FILE: &str = "ca.pem";

/// Unvalidated flag values.
#[derive(Debug, Clone)]
pub struct RawConfig {
    /// `--data-dir`: the data directory; created if it does not exist.
    pub data_dir: PathBuf,
    /// `--opamp-listen`: where agents connect.
    pub opamp_listen: String,
    /// `--listen`: console and API.
    pub listen: String,
    /// `--insecure-http`: no TLS; only on loopback addresses.
    pub insecure_http: bool,
    /// `--public-url`: the console's URL as seen by users and agents.
    pub public_url: Option<String>,
    /// `--tls-cert`: a user-supplied certificate chain.
    pub tls_cert: Option<PathBuf>,
    /// `--tls-key`: its key.
    pub tls_key: Option<PathBuf>,
    /// `--acme` and its flags.
    pub acme: Option<RawAcme>,
    /// `--trusted-proxy`: addresses or networks whose `X-Forwarded-*` headers are trusted.
    pub trusted_proxies: Vec<String>,
    /// `--key-file`: the key that secrets are sealed with; `master.key` in the data directory by default.
    pub key_file: Option<PathBuf>,
    /// `--max-message`: the largest OpAMP message after decompression, such as `16MiB`.
    pub max_message: String,
    /// `--max-agents`: maximum number of known agents; 0 for no limit.
    pub max_agents: u64,
    /// `--agent-expiry`: how long a disconnected agent is retained, such as `30d`; 0 for no expiry.
    pub agent_expiry: String,
    /// `--audit-retention`: how long audit entries are kept; 0: forever.
    pub audit_retention: String,
    /// `--release-retention`: how long releases are kept; 0: forever. `None`: the installation's default.
    pub release_retention: Option<String>,
    /// `--deployment-retention`: how long deployments are kept; 0: forever. `None`: the installation's default.
    pub deployment_retention: Option<String>,
    /// `--revision-retention`: how long revisions are kept; 0: forever.
    pub revision_retention: String,
    /// `--trash-retention`: how long the trash keeps what is deleted; 0: until it is purged.
    pub trash_retention: String,
    /// `--rollout-patience`: how long a rollout waits for agents that disconnected before responding, such as `5m`.
    /// With 0 it waits indefinitely if no other agent of the batch remains.
    pub rollout_patience: String,
    /// `--host-offline-after`: how long a host may be unresponsive before it is removed from routes and DNS.
    pub host_offline_after: String,
    /// `--failover-after`: how long a host may be offline before its stateless replicas are rescheduled.
    pub failover_after: String,
    /// `--public-metrics`: `/metrics` needs no token.
    pub public_metrics: bool,
    /// `--disk-reserve`: the free space below which the server alerts, beyond the size of its database.
    pub disk_reserve: String,
    /// The server's version, as reported by the API and recorded in the database.
    pub version: String,
    /// Address range for project networks on hosts; empty for 10.208.0.0/12.
    pub network_range: String,
    /// Address range for hosts in the mesh; empty for 10.98.0.0/16.
    pub mesh_range: String,
    /// `--database-url`: PostgreSQL instead of SQLite.
    pub database_url: Option<DatabaseUrl>,
    /// `--cluster-listen`: where other servers connect. Used only with PostgreSQL.
    pub cluster_listen: String,
    /// `--cluster-advertise`: the `HOST:PORT` at which other servers reach this one.
    pub cluster_advertise: Option<String>,
    /// `--blob-store`: a directory or `s3://BUCKET/PREFIX`; the data directory by default.
    pub blob_store: Option<String>,
    /// `--drain-timeout`: how long shutdown takes to disconnect agents; 20 s on PostgreSQL and 0 on SQLite by default.
    pub drain_timeout: Option<String>,
    /// `--max-admissions`: how many connecting agents may wait for the database at once; 0: no limit.
    pub max_admissions: u64,
}

/// Validated settings.
#[derive(Debug, Clone)]
pub struct Config {
    pub(crate) data_dir: PathBuf,
    pub(crate) opamp_listen: SocketAddr,
    pub(crate) listen: SocketAddr,
    pub(crate) tls: TlsMode,
    pub(crate) acme: Option<AcmeConfig>,
    pub(crate) public_url: Option<PublicUrl>,
    pub(crate) trusted_proxies: TrustedProxies,
    pub(crate) key_file: PathBuf,
    pub(crate) max_message: MessageLimit,
    pub(crate) max_agents: Option<u64>,
    pub(crate) agent_expiry: Option<Duration>,
    pub(crate) retention: server_base::retention::Periods,
    pub(crate) trash_retention: hosting::TrashRetention,
    pub(crate) rollout_patience: Option<Duration>,
    pub(crate) timers: hosting::Timers,
    pub(crate) public_metrics: bool,
    pub(crate) disk_reserve: u64,
    pub(crate) version: String,
    /// Address ranges for containers and hosts.
    pub(crate) ranges: Ranges,
    /// Interval at which agent changes are flushed to the database.
    pub(crate) write_behind: Duration,
    /// PostgreSQL, or `None` for SQLite.
    pub database_url: Option<DatabaseUrl>,
    /// Where other servers connect.
    pub cluster_listen: SocketAddr,
    /// The `HOST:PORT` at which other servers reach this one.
    pub cluster_advertise: Option<String>,
    /// Where large files are stored, or `None` for the data directory.
    pub blob_store: Option<BlobLocation>,
    /// The period over which shutdown disconnects agents.
    pub drain_timeout: Duration,
    /// How many connecting agents may wait for the database at once.
    pub max_admissions: usize,
}

/// The source of the TLS certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum TlsMode {
    /// Issued by the built-in CA.
    BuiltInCa,
    /// Supplied by the user.
    Files(CertificateFiles),
    /// No TLS; loopback only.
    Off,
}

/// A parsed `--public-url`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PublicUrl {
    /// The URL without a trailing slash.
    pub(crate) text: String,
    /// Its host, without brackets or port.
    pub(crate) host: String,
    /// Whether it is https.
    pub(crate) secure: bool,
}

/// An invalid setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigError {
    pub flag: &'static str,
    /// The problem and how to fix it.
    pub reason: String,
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.flag, self.reason)
    }
}

impl std::error::Error for ConfigError {}

fn invalid<T>(flag: &'static str, reason: impl Into<String>) -> Result<T, ConfigError> {
    Err(ConfigError { flag, reason: reason.into() })
}

impl RawConfig {
    /// Creates a configuration with the given paths, addresses and version, and defaults for the rest.
    pub fn new(
        data_dir: impl Into<PathBuf>,
        opamp_listen: impl Into<String>,
        listen: impl Into<String>,
        version: impl Into<String>,
    ) -> Self {
        Self {
            data_dir: data_dir.into(),
            opamp_listen: opamp_listen.into(),
            listen: listen.into(),
            insecure_http: false,
            public_url: None,
            tls_cert: None,
            tls_key: None,
            acme: None,
            trusted_proxies: Vec::new(),
            key_file: None,
            max_message: "16MiB".to_owned(),
            max_agents: 0,
            agent_expiry: "30d".to_owned(),
            audit_retention: "0".to_owned(),
            release_retention: None,
            deployment_retention: None,
            revision_retention: "0".to_owned(),
            rollout_patience: "5m".to_owned(),
            trash_retention: "48h".to_owned(),
            host_offline_after: "60s".to_owned(),
            failover_after: "2m".to_owned(),
            public_metrics: false,
            disk_reserve: "1GiB".to_owned(),
            network_range: String::new(),
            mesh_range: String::new(),
            version: version.into(),
            database_url: None,
            cluster_listen: DEFAULT_CLUSTER_LISTEN.to_owned(),
            cluster_advertise: None,
            blob_store: None,
            drain_timeout: None,
            max_admissions: DEFAULT_MAX_ADMISSIONS,
        }
    }

    /// Validates each setting and their combination.
    pub fn check(self) -> Result<Config, ConfigError> {
        let retention = server_base::retention::Periods {
            without_defaults: retention(&self, "0")?,
            with_defaults: retention(&self, "90d")?,
        };
        let opamp_listen = parse_listen_address("--opamp-listen", &self.opamp_listen, 4320)?;
        let listen = parse_listen_address("--listen", &self.listen, 5050)?;
        if opamp_listen == listen && listen.port() != 0 {
            return invalid(
                "--opamp-listen",
                format!("{listen} is also used by --listen; choose different ports"),
            );
        }
        let acme = acme::check(&self, [listen, opamp_listen])?;
        let tls = tls_mode(self.insecure_http, self.tls_cert, self.tls_key)?;
        if tls == TlsMode::Off {
            require_loopback("--opamp-listen", opamp_listen)?;
            require_loopback("--listen", listen)?;
        }
        let public_url = self.public_url.map(|url| public_url(&url)).transpose()?;
        if let Some(url) = public_url.as_ref().filter(|url| !url.secure && tls != TlsMode::Off) {
            let reason = format!("{} uses http, but this server serves HTTPS; use https://", url.text);
            return invalid("--public-url", reason);
        }
        let Storage { database_url, blob_store, .. } =
            Storage::new(&self.data_dir, self.database_url, self.blob_store.as_deref())?;
        let cluster_listen = parse_listen_address("--cluster-listen", &self.cluster_listen, 5051)?;
        if database_url.is_some() {
            if self.key_file.is_none() {
                let reason = "is required with --database-url, and every server needs the same key; create one \
                              with `muster admin generate-key FILE`, or pass master.key of a migrated installation";
                return invalid("--key-file", reason);
            }
            if cluster_listen.port() != 0 && [opamp_listen, listen].contains(&cluster_listen) {
                return invalid(
                    "--cluster-listen",
                    format!("{cluster_listen} is used twice; choose another port"),
                );
            }
        }
        Ok(Config {
            drain_timeout: drain_timeout(self.drain_timeout.as_deref(), database_url.is_some())?,
            max_admissions: usize::try_from(self.max_admissions)
                .ok()
                .filter(|max| *max > 0)
                .unwrap_or(usize::MAX),
            database_url,
            cluster_listen,
            cluster_advertise: self
                .cluster_advertise
                .filter(|text| !text.is_empty())
                .map(parse_advertise_address)
                .transpose()?,
            blob_store,
            key_file: self.key_file.unwrap_or_else(|| self.data_dir.join("master.key")),
            data_dir: self.data_dir,
            opamp_listen,
            listen,
            tls,
            acme,
            public_url,
            trusted_proxies: TrustedProxies::parse(&self.trusted_proxies)
                .or_else(|reason| invalid("--trusted-proxy", reason))?,
            max_message: max_message(&self.max_message)?,
            max_agents: (self.max_agents > 0).then_some(self.max_agents),
            agent_expiry: duration("--agent-expiry", &self.agent_expiry)?,
            retention,
            rollout_patience: duration("--rollout-patience", &self.rollout_patience)?,
            trash_retention: hosting::TrashRetention(duration("--trash-retention", &self.trash_retention)?),
            timers: timers(&self.host_offline_after, &self.failover_after)?,
            public_metrics: self.public_metrics,
            disk_reserve: size("--disk-reserve", &self.disk_reserve)?,
            version: self.version,
            ranges: ranges(&self.network_range, &self.mesh_range)?,
            write_behind: Duration::from_secs(1),
        })
    }
}

impl Config {
    /// Overrides the one-second flush interval for agent changes, for tests.
    #[must_use]
    pub fn with_write_behind(mut self, interval: Duration) -> Self {
        self.write_behind = interval;
        self
    }

    /// Where the console is served with a public certificate, if `--acme` is on.
    pub fn acme_url(&self) -> Option<&str> {
        self.acme.as_ref().map(|acme| acme.url.as_str())
    }

    pub(crate) fn storage(&self) -> Storage {
        let Self { data_dir, database_url, blob_store, .. } = self;
        Storage {
            data_dir: data_dir.clone(),
            database_url: database_url.clone(),
            blob_store: blob_store.clone(),
        }
    }

    pub(crate) fn database(&self) -> PathBuf {
        self.data_dir.join(DATABASE)
    }

    /// Path of the CA certificate.
    pub(crate) fn ca_file(&self) -> PathBuf {
        self.data_dir.join(CA_FILE)
    }

    pub(crate) fn addresses(&self) -> [IpAddr; 2] {
        [self.opamp_listen.ip(), self.listen.ip()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn raw() -> RawConfig {
        RawConfig::new("/nowhere", "127.0.0.1:4320", "127.0.0.1:5050", "0")
    }

    #[test]
    fn invalid_setting_names_its_flag() {
        type Change = fn(&mut RawConfig);
        let cases: [(&str, Change); 23] = [
            ("--database-url", |raw| raw.database_url = Some("mysql://db/muster".to_owned().into())),
            ("--key-file", |raw| raw.database_url = Some("postgres://db/muster".to_owned().into())),
            ("--cluster-listen", |raw| raw.cluster_listen = "5051".to_owned()),
            ("--cluster-advertise", |raw| raw.cluster_advertise = Some("server-1".to_owned())),
            ("--cluster-advertise", |raw| raw.cluster_advertise = Some("0.0.0.0:5051".to_owned())),
            ("--blob-store", |raw| raw.blob_store = Some("gs://bucket".to_owned())),
            ("--drain-timeout", |raw| raw.drain_timeout = Some("soon".to_owned())),
            ("--drain-timeout", |raw| raw.drain_timeout = Some("2h".to_owned())),
            ("--opamp-listen", |raw| raw.opamp_listen = "4320".to_owned()),
            ("--opamp-listen", |raw| raw.opamp_listen = "127.0.0.1:5050".to_owned()),
            ("--listen", |raw| raw.listen = "nowhere:80".to_owned()),
            ("--insecure-http", |raw| (raw.insecure_http, raw.listen) = (true, "0.0.0.0:5050".to_owned())),
            ("--insecure-http", |raw| (raw.insecure_http, raw.tls_cert) = (true, Some("c".into()))),
            ("--tls-cert", |raw| raw.tls_cert = Some("c".into())),
            ("--tls-key", |raw| raw.tls_key = Some("k".into())),
            ("--public-url", |raw| raw.public_url = Some("muster.example.org".to_owned())),
            ("--public-url", |raw| raw.public_url = Some("https://a.example/path".to_owned())),
            ("--trusted-proxy", |raw| raw.trusted_proxies = vec!["10.0.0.0/33".to_owned()]),
            ("--max-message", |raw| raw.max_message = "65MiB".to_owned()),
            ("--max-message", |raw| raw.max_message = "lots".to_owned()),
            ("--max-message", |raw| raw.max_message = "5".to_owned()),
            ("--agent-expiry", |raw| raw.agent_expiry = "a month".to_owned()),
            ("--rollout-patience", |raw| raw.rollout_patience = "long".to_owned()),
        ];
        for (flag, change) in cases {
            let mut raw = raw();
            change(&mut raw);
            let error = raw.check().unwrap_err();
            assert_eq!(error.flag, flag, "{error}");
            assert!(error.to_string().starts_with(&format!("{flag}: ")));
        }
    }

    #[test]
    fn errors_show_matching_example_and_hide_passwords() {
        let mut config = raw();
        config.listen = "5050".to_owned();
        assert!(config.check().unwrap_err().reason.contains("0.0.0.0:5050"));
        for url in
            ["https://me:secret@muster.example.org", "ftp://me:secret@a", "https://me:secret@", "secret@ a"]
        {
            let mut config = raw();
            config.public_url = Some(url.to_owned());
            let text = config.check().unwrap_err().to_string();
            assert!(!text.contains("secret"), "{text}");
        }
    }

    #[test]
    fn parses_valid_settings() {
        let config = RawConfig {
            public_url: Some("https://muster.example.org:8443/".to_owned()),
            max_message: "64MiB".to_owned(),
            max_agents: 5,
            agent_expiry: "0".to_owned(),
            insecure_http: true,
            listen: "localhost:0".to_owned(),
            ..raw()
        };
        let config = config.check().unwrap();
        let url = config.public_url.unwrap();
        assert_eq!(
            (url.text.as_str(), url.host.as_str(), url.secure),
            ("https://muster.example.org:8443", "muster.example.org", true)
        );
        assert_eq!(config.max_message.bytes(), 64 << 20);
        assert_eq!((config.max_agents, config.agent_expiry), (Some(5), None));
        assert_eq!(config.key_file, PathBuf::from("/nowhere/master.key"));
    }

    #[test]
    fn postgresql_drains_by_default_and_its_password_is_hidden() {
        assert_eq!(raw().check().unwrap().drain_timeout, Duration::ZERO);
        let url = "postgres://muster:hunter2@db/muster".to_owned();
        let raw = RawConfig { database_url: Some(url.into()), key_file: Some("key".into()), ..raw() };
        let config = raw.clone().check().unwrap();
        assert_eq!(config.drain_timeout, Duration::from_secs(20));
        assert!(!format!("{raw:?} {config:?}").contains("hunter2"));
        let immediate = RawConfig { drain_timeout: Some("0".to_owned()), ..raw };
        assert_eq!(immediate.check().unwrap().drain_timeout, Duration::ZERO);
    }

    #[test]
    fn durations_have_a_unit() {
        assert_eq!(parse_duration("90s"), Some(Duration::from_secs(90)));
        assert_eq!(parse_duration("30d"), Some(Duration::from_secs(2_592_000)));
        assert_eq!(parse_duration("1m30s"), Some(Duration::from_secs(90)));
        for invalid in ["", "s", "1", "500ms", "-1d", "1.5s", "99999999999d", "é"] {
            assert_eq!(parse_duration(invalid), None, "{invalid}");
        }
    }
}
