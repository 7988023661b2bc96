//! Connection URLs in libpq's format. Hosts and TLS parameters are handled here, the others by the driver.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use tokio_postgres::Config;
use tokio_postgres::config::TargetSessionAttrs;
use tokio_postgres_rustls::MakeRustlsConnect;

use super::commits::Commits;
use super::defaults::{self, Env, process_env};
use super::tls;
use crate::error::StoreError;

const DEFAULT_PORT: u16 = 5432;
const DEFAULT_SOCKET: &str = "/var/run/postgresql";
const LOCAL_PARAMETERS: [&str; 10] = [
    "host",
    "port",
    "passfile",
    "gssencmode",
    "sslmode",
    "sslrootcert",
    "sslcert",
    "sslkey",
    "sslsni",
    "ssl_min_protocol_version",
];
/// Rejected, because ignoring one would connect elsewhere or verify less than requested.
const UNSUPPORTED: [&str; 5] = ["hostaddr", "require_auth", "requirepeer", "sslcrl", "sslcrldir"];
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
    /// Whether a probe has confirmed that connections keep their session, so there is no transaction pooler.
    pub(super) keeps_sessions: AtomicBool,
    pub(crate) commits: Commits,
    passfile: Option<String>,
}

impl Target {
    /// Reads libpq's variables, and the certificate files.
    pub(crate) fn new(url: &str) -> Result<Arc<Self>, StoreError> {
        Self::with_env(url, &process_env).map(Arc::new).map_err(StoreError::InvalidUrl)
    }

    fn with_env(url: &str, env: Env<'_>) -> Result<Self, String> {
        let url = Url::parse(url, env)?;
        let (mode, tls) = tls::configure(&url.local, env)?;
        let location = url.redacted();
        let Url { mut config, hosts, mut local } = url;
        if config.get_user().is_none() {
            config.user(defaults::user(env).ok_or("it has no user name; add one or set PGUSER")?);
        }
        config.ssl_mode(mode).target_session_attrs(TargetSessionAttrs::ReadWrite);
        let passfile = local.remove("passfile").or_else(|| defaults::home_file(".pgpass", env));
        let keeps_sessions = AtomicBool::new(false);
        Ok(Self { config, hosts, tls, location, keeps_sessions, commits: Commits::default(), passfile })
    }

    /// The configuration for one host. The password file is read each time, so a password can be rotated.
    pub(super) fn config_for(&self, host: &str, port: u16) -> Config {
        let mut config = self.config.clone();
        if let (None, Some(file)) = (config.get_password(), &self.passfile) {
            let user = self.config.get_user().unwrap_or_default();
            let name = if host == DEFAULT_SOCKET { "localhost" } else { host };
            let lookup_key = [name, &port.to_string(), self.config.get_dbname().unwrap_or(user), user];
            if let Some(password) = defaults::password(file, lookup_key) {
                config.password(password);
            }
        }
        config.host(host).port(port);
        config
    }
}

/// The URL without its password and parameters, for messages.
pub fn redact_url(url: &str) -> String {
    Url::parse(url, &process_env).map_or_else(|_| "(invalid database URL)".to_owned(), |url| url.redacted())
}

/// Checks a URL and the certificate files that it names, without connecting.
pub fn check_url(url: &str) -> Result<(), StoreError> {
    Target::new(url).map(drop)
}

/// The first TCP host and port of a URL.
pub fn database_address(url: &str) -> Option<(String, u16)> {
    Url::parse(url, &process_env).ok()?.hosts.into_iter().find(|(host, _)| !host.starts_with('/'))
}

struct Url {
    config: Config,
    hosts: Vec<(String, u16)>,
    local: BTreeMap<String, String>,
}

impl Url {
    /// Errors never quote the URL: a misplaced part of it can be the password.
    fn parse(url: &str, env: Env<'_>) -> Result<Self, String> {
        let mut parameters = split(url)?;
        let service = parameters.remove("service").as_deref().map(decode).transpose()?;
        for (name, value) in defaults::parameters(service, env)? {
            parameters
                .entry(name)
                .or_insert_with(|| utf8_percent_encode(&value, NON_ALPHANUMERIC).to_string());
        }
        let password = parameters.remove("password");
        let (mut local, mut driver_query) = (BTreeMap::new(), String::new());
        for (name, value) in parameters {
            if UNSUPPORTED.contains(&name.as_str()) {
                return Err(format!("{} is not supported; remove it", defaults::label(&name)));
            } else if LOCAL_PARAMETERS.contains(&name.as_str()) {
                local.insert(name, decode(&value)?);
            } else {
                driver_query.extend([&name, "=", &value.replace('@', "%40"), "&"]);
            }
        }
        // With these defaults, a database host that vanishes is noticed within about five seconds.
        let defaults = "application_name=muster&keepalives_idle=2&keepalives_interval=1&keepalives_retries=3";
        let mut config: Config = format!("postgres://?{defaults}&{driver_query}")
            .parse()
            .map_err(|error: tokio_postgres::Error| super::PostgresError::from(error).message)?;
        if config.get_tcp_user_timeout().is_none() {
            config.tcp_user_timeout(Duration::from_secs(6));
        }
        if let Some(password) = password {
            config.password(percent_decode_str(&password).collect::<Vec<u8>>());
        }
        Ok(Self { config, hosts: parse_hosts(&local)?, local })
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

/// The parts of a URL as parameters, still percent-encoded. The query takes precedence over the other parts.
fn split(url: &str) -> Result<BTreeMap<String, String>, String> {
    let rest = url.strip_prefix("postgres://").or_else(|| url.strip_prefix("postgresql://"));
    let rest = rest.ok_or("expected postgres://USER:PASSWORD@HOST:PORT/DATABASE")?;
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (authority, database) = rest.split_once('/').unwrap_or((rest, ""));
    let (credentials, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
    if database.contains('@') {
        return Err(ESCAPE_HINT.to_owned());
    }
    let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
    let (hosts, ports): (Vec<_>, Vec<_>) = hosts
        .split(',')
        .map(|entry| entry.rsplit_once(':').filter(|_| !entry.ends_with(']')).unwrap_or((entry, "")))
        .map(|(host, port)| (host.trim_matches(['[', ']']), port))
        .unzip();
    let (user, database) = (user.replace('&', "%26"), database.replace('&', "%26"));
    let parts = [
        ("user", user),
        ("password", password.to_owned()),
        ("host", hosts.join(",")),
        ("port", ports.join(",")),
        ("dbname", database),
    ];
    let parts = parts.into_iter().filter(|(_, value)| !value.is_empty());
    let mut parameters: BTreeMap<_, _> = parts.map(|(name, value)| (name.to_owned(), value)).collect();
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let is_name = |name: &str| name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
        let pair = pair.split_once('=').filter(|(name, _)| is_name(name));
        let (name, value) = pair.ok_or_else(|| format!("invalid parameter; {ESCAPE_HINT}"))?;
        parameters.insert(name.to_owned(), value.to_owned());
    }
    Ok(parameters)
}

/// One port applies to all hosts.
fn parse_hosts(local: &BTreeMap<String, String>) -> Result<Vec<(String, u16)>, String> {
    let list = |name: &str| local.get(name).map_or("", String::as_str).split(',');
    let hosts: Vec<_> = list("host").map(str::to_owned).collect();
    let ports: Vec<_> = list("port").collect();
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
    fn parses_libpq_forms_and_redacts_the_password() {
        for (url, redacted) in [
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
            assert_eq!(redact_url(url), redacted);
        }
        assert_eq!(target("postgres://u:a%2Fb@db", &[]).unwrap().config.get_password(), Some(&b"a/b"[..]));
    }

    fn target(url: &str, variables: &[(&str, &str)]) -> Result<Target, String> {
        let variables = [variables, &[("HOME", "/no/such/home")]].concat();
        Target::with_env(url, &|name| variables.iter().find(|it| it.0 == name).map(|it| it.1.to_owned()))
    }

    #[test]
    fn url_overrides_service_file_which_overrides_variables() {
        let home = tempfile::tempdir().unwrap();
        let services = "[other]\nport=1\n[main]\n# port=2\nport=3\nuser=listed\n[last]\nhost=wrong\n";
        std::fs::write(home.path().join(".pg_service.conf"), services).unwrap();
        let variables = [
            ("HOME", home.path().to_str().unwrap()),
            ("PGHOST", "a,b"),
            ("PGPORT", "7"),
            ("PGUSER", "env"),
            ("PGDATABASE", "m&n"),
            ("PGOPTIONS", "-c search_path=x"),
        ];
        for (url, location) in [
            ("postgres://", "postgres://env@a:7,b:7/m&n"),
            ("postgres://u@db/x", "postgres://u@db:7/x"),
            ("postgres://u@?service=main", "postgres://u@a:3,b:3/m&n"),
        ] {
            let target = target(url, &variables).unwrap();
            assert_eq!(target.location, location);
            assert_eq!(target.config.get_options(), Some("-c search_path=x"));
        }
    }

    #[test]
    fn a_variable_that_cannot_be_honoured_is_refused_by_name() {
        for variable in ["PGHOSTADDR", "PGSSLCRL", "PGREQUIREAUTH", "PGGSSENCMODE", "PGSSLMODE", "PGSERVICE"]
        {
            let error = target("postgres://u@db/m", &[(variable, "x")]).err().unwrap();
            assert!(error.contains(variable), "{error}");
        }
        assert!(target("postgres://u@db/m?gssencmode=disable", &[("PGGSSENCMODE", "require")]).is_ok());
    }

    #[test]
    fn password_file_is_per_host_and_must_be_private() {
        use std::os::unix::fs::PermissionsExt;
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "a:5432:other:u:wrong\na:*:m:u:o\\:ne\n*:*:*:u:two\n").unwrap();
        let target = target("postgres://u@a,b/m", &[("PGPASSFILE", file.path().to_str().unwrap())]).unwrap();
        assert_eq!(target.config_for("a", 5432).get_password(), Some(&b"o:ne"[..]));
        assert_eq!(target.config_for("b", 5432).get_password(), Some(&b"two"[..]));
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o644)).unwrap();
        assert_eq!(target.config_for("a", 5432).get_password(), None);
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
