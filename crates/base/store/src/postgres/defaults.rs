//! libpq's defaults for parameters that a URL omits: the service file, `PG*` variables, the password file and
//! `~/.postgresql`.

use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

/// Looks up an environment variable. Empty ones count as unset.
pub(super) type Env<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The environment variable for each parameter. Session format and host selection variables are omitted, because Muster
/// sets those itself.
const VARIABLES: [(&str, &str); 23] = [
    ("host", "PGHOST"),
    ("hostaddr", "PGHOSTADDR"),
    ("port", "PGPORT"),
    ("dbname", "PGDATABASE"),
    ("user", "PGUSER"),
    ("password", "PGPASSWORD"),
    ("passfile", "PGPASSFILE"),
    ("options", "PGOPTIONS"),
    ("application_name", "PGAPPNAME"),
    ("connect_timeout", "PGCONNECT_TIMEOUT"),
    ("channel_binding", "PGCHANNELBINDING"),
    ("require_auth", "PGREQUIREAUTH"),
    ("requirepeer", "PGREQUIREPEER"),
    ("gssencmode", "PGGSSENCMODE"),
    ("sslmode", "PGSSLMODE"),
    ("sslnegotiation", "PGSSLNEGOTIATION"),
    ("sslrootcert", "PGSSLROOTCERT"),
    ("sslcert", "PGSSLCERT"),
    ("sslkey", "PGSSLKEY"),
    ("sslcrl", "PGSSLCRL"),
    ("sslcrldir", "PGSSLCRLDIR"),
    ("sslsni", "PGSSLSNI"),
    ("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION"),
];

pub(super) fn process_env(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// A parameter with its variable, for messages.
pub(super) fn label(parameter: &str) -> String {
    let variable = VARIABLES.iter().find(|(name, _)| *name == parameter);
    variable.map_or_else(|| parameter.to_owned(), |(_, variable)| format!("{parameter} ({variable})"))
}

/// Returns parameters from the service file, then from variables. The first value of a parameter wins.
pub(super) fn parameters(service: Option<String>, env: Env<'_>) -> Result<Vec<(String, String)>, String> {
    let mut found = match service.or_else(|| env("PGSERVICE")) {
        Some(name) => service_parameters(&name, env)?,
        None => Vec::new(),
    };
    found.extend(VARIABLES.iter().filter_map(|(name, variable)| Some(((*name).to_owned(), env(variable)?))));
    if env("PGREQUIRESSL").is_some_and(|value| value.starts_with('1')) {
        found.push(("sslmode".to_owned(), "require".to_owned()));
    }
    Ok(found)
}

fn service_parameters(name: &str, env: Env<'_>) -> Result<Vec<(String, String)>, String> {
    let user_file = env("PGSERVICEFILE").or_else(|| home_file(".pg_service.conf", env));
    let system = PathBuf::from(env("PGSYSCONFDIR").as_deref().unwrap_or("/etc/postgresql-common"));
    let section = |file: PathBuf| {
        let text = std::fs::read_to_string(file).ok()?;
        let mut lines = text.lines().map(str::trim).filter(|line| !line.starts_with('#'));
        lines.find(|line| *line == format!("[{name}]"))?;
        let pairs = lines.take_while(|line| !line.starts_with('[')).filter_map(|line| line.split_once('='));
        Some(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    };
    let mut files = user_file.map(PathBuf::from).into_iter().chain([system.join("pg_service.conf")]);
    files.find_map(section).ok_or_else(|| format!("service {name:?} not found; check PGSERVICEFILE"))
}

/// The path of a file in the home directory, if it exists.
pub(super) fn home_file(name: &str, env: Env<'_>) -> Option<String> {
    let path = format!("{}/{name}", env("HOME").or_else(|| passwd_field(5))?);
    std::fs::exists(&path).ok()?.then_some(path)
}

/// The process's account name. The driver would ask NSS for it, which a static binary must not.
pub(super) fn user(env: Env<'_>) -> Option<String> {
    passwd_field(0).or_else(|| env("USER"))
}

fn passwd_field(field: usize) -> Option<String> {
    let uid = nix::unistd::geteuid().to_string();
    let passwd = std::fs::read_to_string("/etc/passwd").ok()?;
    let line = passwd.lines().find(|line| line.split(':').nth(2) == Some(&uid))?;
    line.split(':').nth(field).map(str::to_owned)
}

/// The password for a host, port, database and user. As in libpq, a file that others can access is ignored.
pub(super) fn password(file: &str, target_fields: [&str; 4]) -> Option<String> {
    if std::fs::metadata(file).ok()?.permissions().mode() & 0o077 != 0 {
        tracing::warn!(file, "ignoring a password file that other users can access; set its mode to 0600");
        return None;
    }
    let text = std::fs::read_to_string(file).ok()?;
    text.lines().filter(|line| !line.starts_with('#')).map(fields).find_map(|fields| {
        let matches = fields
            .iter()
            .zip(target_fields)
            .all(|(field, target_fields)| field == "*" || field == target_fields);
        fields.into_iter().nth(4).filter(|_| matches)
    })
}

fn fields(line: &str) -> Vec<String> {
    let (mut fields, mut field, mut chars) = (Vec::new(), String::new(), line.chars());
    while let Some(next) = chars.next() {
        match next {
            ':' => fields.push(std::mem::take(&mut field)),
            '\\' => field.push(chars.next().unwrap_or(next)),
            _ => field.push(next),
        }
    }
    fields.push(field);
    fields
}
