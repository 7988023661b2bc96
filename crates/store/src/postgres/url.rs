//! Connection URLs in libpq's format. Hosts and TLS parameters are handled here, the others by the driver.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use percent_encoding::percent_decode_str;
use tokio_postgres::Config;
use tokio_postgres::config::TargetSessionAttrs;
use tokio_postgres_rustls::MakeRustlsConnect;

use super::tls;
use crate::error::StoreError;

const DEFAULT_PORT: u16 = 5432;
const DEFAULT_SOCKET: &str = "/var/run/postgresql";
const OWN_PARAMETERS: [&str; 6] = ["host", "port", "sslmode", "sslrootcert", "sslcert", "sslkey"];
const ESCAPE_HINT: &str = "percent-encode special characters in the user name and password";

/// Where and how to connect.
pub(crate) struct Target {
    /// Without hosts.
    pub(super) config: Config,
    /// Names, addresses or socket directories.
    pub(super) hosts: Vec<(String, u16)>,
    pub(super) tls: MakeRustlsConnect,
    /// The URL without its password and parameters.
    pub(crate) location: String,
}

/// As in libpq: `PGUSER`, or the process's account. The driver would ask NSS for it, which a static binary must not.
fn default_user() -> Option<String> {
    let listed = || {
        let uid = nix::unistd::geteuid().to_string();
        let passwd = std::fs::read_to_string("/etc/passwd").ok()?;
        let line = passwd.lines().find(|line| line.split(':').nth(2) == Some(&uid))?;
        line.split(':').next().map(str::to_owned)
    };
    std::env::var("PGUSER").ok().or_else(listed).or_else(|| std::env::var("USER").ok())
}

impl Target {
    /// Reads the certificate files that the URL names, `PGUSER` and `PGPASSWORD`.
    pub(crate) fn new(url: &str) -> Result<Arc<Self>, StoreError> {
        let url = Url::parse(url).map_err(StoreError::InvalidUrl)?;
        let (mode, tls) = tls::configure(&url.own).map_err(StoreError::InvalidUrl)?;
        let location = url.redacted();
        let Url { mut config, hosts, .. } = url;
        if config.get_user().is_none() {
            let unknown = || StoreError::InvalidUrl("it has no user name; add one or set PGUSER".to_owned());
            config.user(default_user().ok_or_else(unknown)?);
        }
        if let (None, Ok(password)) = (config.get_password(), std::env::var("PGPASSWORD")) {
            config.password(password);
        }
        config.ssl_mode(mode).target_session_attrs(TargetSessionAttrs::ReadWrite);
        Ok(Arc::new(Self { config, hosts, tls, location }))
    }
}

/// The URL without its password and parameters, for messages.
pub fn redact_url(url: &str) -> String {
    Url::parse(url).map_or_else(|_| "(invalid database URL)".to_owned(), |url| url.redacted())
}

/// Checks a URL and the certificate files that it names, without connecting.
pub fn check_url(url: &str) -> Result<(), StoreError> {
    Target::new(url).map(drop)
}

/// The first TCP host and port of a URL.
pub fn database_address(url: &str) -> Option<(String, u16)> {
    Url::parse(url).ok()?.hosts.into_iter().find(|(host, _)| !host.starts_with('/'))
}

struct Url {
    config: Config,
    hosts: Vec<(String, u16)>,
    own: BTreeMap<String, String>,
}

impl Url {
    /// Errors never quote the URL: a misplaced part of it can be the password.
    fn parse(url: &str) -> Result<Self, String> {
        let rest = url.strip_prefix("postgres://").or_else(|| url.strip_prefix("postgresql://"));
        let rest = rest.ok_or("expected postgres://USER:PASSWORD@HOST:PORT/DATABASE")?;
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (authority, database) = rest.split_once('/').unwrap_or((rest, ""));
        let (credentials, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
        if database.contains('@') {
            return Err(ESCAPE_HINT.to_owned());
        }
        let (mut own, mut passed) = (BTreeMap::new(), String::new());
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let is_name = |name: &str| name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
            match pair.split_once('=').filter(|(name, _)| is_name(name)) {
                None => return Err(format!("invalid parameter; {ESCAPE_HINT}")),
                Some(("hostaddr", _)) => return Err("hostaddr is not supported; use host".to_owned()),
                Some((name, value)) if OWN_PARAMETERS.contains(&name) => {
                    own.insert(name.to_owned(), decode(value)?);
                }
                Some(_) => passed.extend([&pair.replace('@', "%40"), "&"]),
            }
        }
        // With these defaults, a database host that vanishes is noticed within about five seconds.
        let defaults = "application_name=muster&keepalives_idle=2&keepalives_interval=1&keepalives_retries=3";
        let mut config: Config = format!("postgres://?{defaults}&{passed}")
            .parse()
            .map_err(|error: tokio_postgres::Error| super::PostgresError::from(error).message)?;
        if config.get_tcp_user_timeout().is_none() {
            config.tcp_user_timeout(Duration::from_secs(6));
        }
        let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
        if !user.is_empty() && config.get_user().is_none() {
            config.user(decode(user)?);
        }
        if !password.is_empty() && config.get_password().is_none() {
            config.password(percent_decode_str(password).collect::<Vec<u8>>());
        }
        if !database.is_empty() && config.get_dbname().is_none() {
            config.dbname(decode(database)?);
        }
        Ok(Self { config, hosts: parse_hosts(hosts, &own)?, own })
    }

    fn redacted(&self) -> String {
        let hosts = self.hosts.iter().map(|(host, port)| match host.contains(':') {
            true => format!("[{host}]:{port}"),
            false => format!("{}:{port}", host.replace('/', "%2F")),
        });
        let user = self.config.get_user().map(|user| format!("{user}@")).unwrap_or_default();
        let database = self.config.get_dbname().unwrap_or_default();
        format!("postgres://{user}{}/{database}", hosts.collect::<Vec<_>>().join(","))
    }
}

/// The `host` and `port` parameters take precedence over the authority. One port applies to all hosts.
fn parse_hosts(authority: &str, own: &BTreeMap<String, String>) -> Result<Vec<(String, u16)>, String> {
    let (mut hosts, mut ports) = (Vec::new(), Vec::new());
    for entry in authority.split(',') {
        let (host, port) = entry.rsplit_once(':').filter(|_| !entry.ends_with(']')).unwrap_or((entry, ""));
        hosts.push(decode(host.trim_matches(['[', ']']))?);
        ports.push(port);
    }
    if let Some(list) = own.get("host") {
        hosts = list.split(',').map(str::to_owned).collect();
    }
    if let Some(list) = own.get("port") {
        ports = list.split(',').collect();
    }
    if ports.len() != 1 && ports.len() != hosts.len() {
        return Err("the numbers of hosts and ports differ".to_owned());
    }
    let entry = |(host, port): (String, &str)| {
        let port = if port.is_empty() { Ok(DEFAULT_PORT) } else { port.parse() };
        let port = port.map_err(|_| format!("invalid port; {ESCAPE_HINT}"))?;
        Ok((if host.is_empty() { DEFAULT_SOCKET.to_owned() } else { host }, port))
    };
    hosts.into_iter().zip(ports.into_iter().cycle()).map(entry).collect()
}

fn decode(text: &str) -> Result<String, String> {
    let decoded = percent_decode_str(text).decode_utf8();
    decoded.map(String::from).map_err(|_| "it contains invalid UTF-8".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libpq_forms_are_understood_and_shown_without_the_password() {
        for (url, shown) in [
            ("postgres://u:hunter2@db/m", "postgres://u@db:5432/m"),
            (
                "postgresql://u:hun@ter2@a:1,[::1],[::2]:3/m?sslmode=require",
                "postgres://u@a:1,[::1]:5432,[::2]:3/m",
            ),
            (
                "postgres:///m?host=/run/pg&port=7&user=u@x&password=hun@ter2",
                "postgres://u@x@%2Frun%2Fpg:7/m",
            ),
            ("postgres://u@%2Frun%2Fpg/m", "postgres://u@%2Frun%2Fpg:5432/m"),
        ] {
            assert_eq!(redact_url(url), shown);
        }
        assert_eq!(Url::parse("postgres://u:a%2Fb@db").unwrap().config.get_password(), Some(&b"a/b"[..]));
    }

    #[test]
    fn errors_name_the_cause_and_never_the_password() {
        for (url, cause) in [
            ("mysql://u:hunter2@db/m", "expected postgres://"),
            ("postgres://u:1/hunter2@db/m", "percent-encode"),
            ("postgres://u:1?hunter2@db/m?sslmode=require", "percent-encode"),
            ("postgres://u:hunter2/m", "invalid port"),
            ("postgres://u:hunter2@db/m?colour=red", "colour"),
            ("postgres://u:hunter2@db/m?sslmode=always", "sslmode"),
            ("postgres://u:hunter2@db/m?sslmode=verify-ca", "sslrootcert"),
            ("postgres://u:hunter2@db/m?sslrootcert=/no/such.pem", "/no/such.pem"),
        ] {
            let error = check_url(url).unwrap_err().to_string();
            assert!(error.contains(cause) && !error.contains("hunter2"), "{error}");
        }
    }
}
