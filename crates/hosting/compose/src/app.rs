//! Writes Compose files for people who have none: the services of a proposed app, a Dockerfile or an image, and an
//! override file that adds a domain, databases and volumes to any project. Everything after this module treats them as
//! ordinary files.

mod copy;
mod describe;
mod proposed;
mod proposed_file;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

pub use detect::{SqliteAddress, VARIABLES_SECRET};
use hosting_model::ImageRef;
use hosting_model::database::{AppDatabase, Database};
use hosting_model::service::{domain, is_resource_name};
use serde_json::{Value, json};

pub use self::proposed::{BuildSettings, Circumstances, Detection, Inputs, Proposed, Record};
pub use self::proposed_file::Purpose;
use super::dockerfile::port_of_web_server;
use super::environment::EnvFiles;
use super::problem::Problems;
use super::{Input, Service, Severity, project};

/// The name of the file that stands in for a missing Compose file.
pub const GENERATED_FILE: &str = "compose.generated.yaml";
/// The name of the override file.
pub const OVERRIDE_FILE: &str = "compose.app.yaml";
/// The variable with the hash of the commit that a Git source deploys.
pub const COMMIT_VARIABLE: &str = "MUSTER_COMMIT";
/// Stands in for an env file that Git ignores. A service that reads it gets the project's variables.
pub const ENV_FILE_STAND_IN: &str =
    "# Muster puts the project's variables here.\nMUSTER_PROJECT_VARIABLES=true\n";
pub(crate) const STAND_IN_MARKER: &str = "MUSTER_PROJECT_VARIABLES";
const MAX_VOLUMES: usize = 50;
/// The name of a generated service.
const SERVICE: &str = "web";

/// What to add to a project.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Settings {
    /// The service that gets the domain and the connection variables.
    pub service: Option<String>,
    /// Its HTTP port.
    pub port: Option<u16>,
    pub domain: Option<String>,
    pub databases: Vec<AppDatabase>,
    /// Where the backups go.
    pub backup_target: Option<String>,
    /// The paths in the service's container that get a volume.
    pub volumes: Vec<String>,
    /// Whether another project runs the same files; see [`Settings::copy_file`].
    pub is_copy: bool,
    /// The other services that get the connection variables.
    pub database_clients: Vec<String>,
    /// How to build and start an app that has no Compose file.
    pub build: BuildSettings,
}

/// A generated file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Generated {
    /// Empty if there is nothing to add.
    pub text: String,
    pub warnings: Vec<String>,
}

/// The lines of a service, by the mapping that they belong to.
#[derive(Default)]
struct Lines {
    keys: Vec<String>,
    environment: Vec<String>,
    depends_on: Vec<String>,
    extension: Vec<String>,
    /// The names of the volumes that it mounts.
    volumes: Vec<String>,
}

impl Lines {
    /// Gives it a database's URL, and lets it wait for that database.
    fn connect(&mut self, database: AppDatabase) {
        self.environment.push(database.connection());
        self.wait_for(database.name());
    }

    fn wait_for(&mut self, service: &str) {
        self.depends_on.push(format!("{}: {{condition: service_healthy}}", key(service)));
    }

    fn text(&self, service: &str) -> String {
        let mut text = format!("  {}:\n", key(service));
        text.extend(self.keys.iter().map(|key| format!("    {key}\n")));
        for (key, entries) in [
            ("environment", &self.environment),
            ("depends_on", &self.depends_on),
            ("x-muster", &self.extension),
        ] {
            text.extend(
                (!entries.is_empty()).then(|| format!("    {key}:\n      {}\n", entries.join("\n      "))),
            );
        }
        text
    }

    /// Mounts a volume at each path, and names it after the service and the path.
    fn mount_volumes<'a>(&mut self, service: &str, paths: impl IntoIterator<Item = &'a String>) {
        let mut mounts = Vec::new();
        for path in paths {
            let words = path
                .split(|character: char| !character.is_ascii_alphanumeric())
                .filter(|word| !word.is_empty());
            let mut name =
                format!("{:.60}", [service].into_iter().chain(words).collect::<Vec<_>>().join("-"));
            if self.volumes.contains(&name) {
                name = format!("{name}_{}", self.volumes.len());
            }
            mounts.push(format!("{name}:{path}"));
            self.volumes.push(name);
        }
        self.keys.extend((!mounts.is_empty()).then(|| format!("volumes: {}", quote(&json!(mounts)))));
    }
}

impl Settings {
    /// Adds a database by its name.
    pub fn add_database(&mut self, name: &str) -> Result<(), String> {
        let Some(database) = AppDatabase::named(name) else {
            let mut names: Vec<_> = AppDatabase::all().map(AppDatabase::name).collect();
            let last = names.pop().unwrap_or_default();
            return Err(format!("unknown database \"{name:.40}\"; use {} or {last}", names.join(", ")));
        };
        self.databases.push(database);
        self.databases.sort();
        self.databases.dedup();
        Ok(())
    }

    /// Returns why these settings cannot be written, if they cannot.
    pub fn validate(&self) -> Result<(), String> {
        if let Some(name) = &self.domain {
            domain::parse(name)?;
        }
        if self.port == Some(0) {
            return Err("the port must be between 1 and 65535".to_owned());
        }
        self.build.validate()?;
        let mut names = self.service.iter().chain(&self.backup_target).chain(&self.database_clients);
        if let Some(name) = names.find(|name| !is_resource_name(name)) {
            return Err(format!(
                "invalid name \"{name:.40}\"; use letters, digits, dots, underscores and hyphens"
            ));
        }
        if self.volumes.len() > MAX_VOLUMES {
            return Err(format!("at most {MAX_VOLUMES} volumes can be added"));
        }
        if let Some(path) = self.volumes.iter().find(|path| !is_mount_point(path)) {
            return Err(format!(
                "invalid volume \"{path:.80}\"; give a directory in the container, such as /app/uploads"
            ));
        }
        for first in &self.databases {
            let variable = first.url_variable;
            let rival = self.databases.iter().find(|other| *other > first && other.url_variable == variable);
            if let Some(second) = rival {
                return Err(format!(
                    "{} and {} both set {variable}; choose one",
                    first.name(),
                    second.name()
                ));
            }
        }
        Ok(())
    }

    /// A whole project for an image, in one file.
    pub fn image_file(&self, image: &ImageRef) -> Generated {
        let image = image.to_string();
        let (mut lines, warnings) = self.service_lines(port_of_web_server(&image), false);
        lines.keys.insert(0, format!("image: {}", quote(&json!(image))));
        lines.mount_volumes(SERVICE, BTreeSet::from_iter(&self.volumes));
        lines
            .extension
            .extend(self.domain.iter().map(|domain| format!("domains: {}", quote(&json!(domain)))));
        for database in &self.databases {
            lines.connect(*database);
        }
        let text = self.write(&[(self.service_name(), lines)], &self.databases, &[], &BTreeMap::new());
        Generated { text, warnings }
    }

    /// A file that adds the domain, the databases and the volumes to the files of `input`. `image_port` finds the port of
    /// a service that declares none. A database or a volume that the files define themselves is left to them.
    pub fn override_file(
        &self,
        input: &Input<'_>,
        image_port: impl FnOnce(&Service) -> Option<u16>,
    ) -> Result<Generated, String> {
        if self.domain.is_none() && self.databases.is_empty() && self.volumes.is_empty() {
            return Ok(Generated::default());
        }
        let services = services_of(input)?;
        let app = self.choose_service(&services)?;
        let (defined, added): (Vec<AppDatabase>, Vec<AppDatabase>) = self
            .databases
            .iter()
            .partition(|database| services.iter().any(|service| service.name == database.name()));
        let warnings = defined.iter().map(|database| {
            format!(
                "the Compose files define {} themselves, so Muster adds no database or backup for it",
                database.name()
            )
        });
        let mut warnings: Vec<String> = warnings.collect();
        let mut lines = Lines::default();
        let (mounted, new): (Vec<&String>, Vec<&String>) =
            self.volumes.iter().partition(|path| keeps_data(app, path));
        warnings.extend(
            mounted
                .iter()
                .map(|path| format!("{} already mounts {path}, so Muster adds no volume there", app.name)),
        );
        lines.mount_volumes(&app.name, new);
        if !lines.volumes.is_empty() && app.spec.backup.is_none() {
            lines.extension.push(format!("backup: {}", self.backup()));
        }
        lines
            .extension
            .extend(self.domains_of(app, image_port)?.map(|domains| format!("domains: {}", quote(&domains))));
        let mut networks = own_networks(app, &added)?;
        for database in &added {
            lines.connect(*database);
        }
        let is_empty = lines.extension.is_empty() && lines.volumes.is_empty() && added.is_empty();
        let mut changed = vec![(app.name.as_str(), lines)];
        // A client that the files lack may be in a profile that is not enabled.
        let is_client =
            |service: &&Service| service.name != app.name && self.database_clients.contains(&service.name);
        for client in services.iter().filter(is_client).filter(|_| !added.is_empty()) {
            let reached = own_networks(client, &added)?;
            if !reached.iter().any(|network| networks.contains(network)) {
                networks.extend(reached);
            }
            let mut lines = Lines::default();
            for database in &added {
                lines.connect(*database);
            }
            changed.push((client.name.as_str(), lines));
        }
        let text =
            if is_empty { String::new() } else { self.write(&changed, &added, &networks, &BTreeMap::new()) };
        Ok(Generated { text, warnings })
    }

    /// A file that connects the service to these databases, which an override file among those of `input` has added.
    pub fn client_file(&self, input: &Input<'_>, databases: &[AppDatabase]) -> Result<Generated, String> {
        let services = services_of(input)?;
        let client = self.choose_service(&services)?;
        let reached = own_networks(client, databases)?;
        let mut lines = Lines::default();
        let mut servers = Vec::new();
        for database in databases {
            let Some(server) = services.iter().find(|service| service.name == database.name()) else {
                continue;
            };
            if server.name == client.name {
                return Err(format!("{} is the database itself; name a service that uses it", client.name));
            }
            let waits = client.spec.depends_on.iter().any(|dependency| dependency.service == server.name);
            if waits && client.spec.container.env.contains_key(database.url_variable) {
                continue;
            }
            let mut networks = own_networks(server, databases)?;
            if !reached.iter().any(|network| networks.contains(network)) {
                networks.extend(&reached);
                let keys = vec![format!("networks: {}", quote(&json!(networks)))];
                servers.push((database.name(), Lines { keys, ..Lines::default() }));
            }
            lines.connect(*database);
        }
        if lines.environment.is_empty() {
            return Ok(Generated::default());
        }
        servers.insert(0, (client.name.as_str(), lines));
        Ok(Generated { text: self.write(&servers, &[], &[], &BTreeMap::new()), warnings: Vec::new() })
    }

    fn service_name(&self) -> &str {
        self.service.as_deref().unwrap_or(SERVICE)
    }

    /// The lines of a service that may serve HTTP, apart from what it runs. `detected` is the port that its image names.
    fn service_lines(&self, detected: Option<u16>, has_health_check: bool) -> (Lines, Vec<String>) {
        let mut lines = Lines::default();
        lines.extension.push("project_variables: true".to_owned());
        // Any image may have a `VOLUME`, also from its base.
        lines.extension.push(format!("backup: {}", self.backup()));
        let known = self.port.or(detected);
        let Some(port) = known.or_else(|| self.domain.as_ref().map(|_| 80)) else {
            let warning =
                "no HTTP port is known, so none is published; to serve one, add EXPOSE or give the port";
            return (lines, vec![warning.to_owned()]);
        };
        // A published port would be a way around the domain's certificate and password.
        lines.keys.push(format!("{}: [\"{port}\"]", if self.domain.is_some() { "expose" } else { "ports" }));
        if detected != Some(port) {
            lines.environment.push(format!("PORT: \"{port}\""));
        }
        if !has_health_check {
            lines.extension.push(format!("health: {{tcp: {port}, interval: 3s, start_period: 60s}}"));
        }
        let assumed = "no HTTP port is known, so the domain goes to port 80; add EXPOSE or give the port";
        (lines, known.is_none().then(|| assumed.to_owned()).into_iter().collect())
    }

    fn choose_service<'a>(&self, services: &'a [Service]) -> Result<&'a Service, String> {
        let only = |matches: &dyn Fn(&Service) -> bool| {
            let mut found = services.iter().filter(|service| matches(service));
            found.next().filter(|_| found.next().is_none())
        };
        let guess = || {
            only(&|_| true)
                .or_else(|| only(&|service| service.build.is_some() && !service.spec.one_shot))
                .or_else(|| only(&|service| !service.spec.domains.is_empty()))
                .or_else(|| only(&|service| !service.spec.ports.is_empty()))
        };
        let named = only(&|service| service.name == self.service_name());
        named.or_else(|| self.service.is_none().then(guess)?).ok_or_else(|| {
            let names: Vec<&str> = services.iter().map(|service| service.name.as_str()).collect();
            format!(
                "choose the service that gets the domain, the database or the volume, with --service: {}",
                names.join(", ")
            )
        })
    }

    /// The service's own domains and the new one, because an override file replaces the whole list.
    fn domains_of(
        &self,
        app: &Service,
        image_port: impl FnOnce(&Service) -> Option<u16>,
    ) -> Result<Option<Value>, String> {
        let Some(name) = &self.domain else { return Ok(None) };
        let (new, spec) = (domain::parse(name)?, &app.spec);
        if spec.domains.iter().any(|domain| domain.key() == new.key()) {
            return Ok(None);
        }
        // A copy's own domains take the new name.
        if self.is_copy && !spec.domains.is_empty() {
            return Ok(None);
        }
        let has_ports = !spec.ports.is_empty() || spec.container.engine.config.contains_key("ExposedPorts");
        let port = self.port.or(spec.domains.first().map(|domain| domain.port));
        let port = port.or_else(|| (!has_ports).then(|| image_port(app))?);
        let own = spec.domains.iter().map(domain_options);
        let new = domain::bind(new, port, spec)?;
        Ok(Some(own.chain([json!({ "name": new.to_string(), "port": new.port })]).collect()))
    }

    /// The services, followed by the databases that this file defines. `images` replace their default ones.
    fn write(
        &self,
        services: &[(&str, Lines)],
        databases: &[AppDatabase],
        networks: &[&str],
        images: &BTreeMap<String, String>,
    ) -> String {
        let blocks: Vec<String> = services.iter().map(|(name, lines)| lines.text(name)).collect();
        let mut text = format!("services:\n{}", blocks.join("\n"));
        let mut volumes: Vec<String> = Vec::new();
        for volume in services.iter().flat_map(|(_, lines)| &lines.volumes) {
            if !volumes.contains(volume) {
                volumes.push(volume.clone());
            }
        }
        text.extend(databases.iter().map(|database| self.database_service(*database, networks, images)));
        volumes.extend(databases.iter().map(|database| format!("{}-data", database.name())));
        if !volumes.is_empty() {
            text.push_str("\nvolumes:\n");
            text.extend(volumes.iter().map(|volume| format!("  {volume}:\n")));
        }
        if !databases.is_empty() {
            text.push_str("\nsecrets:\n");
            text.extend(databases.iter().copied().map(password_secret));
        }
        text
    }

    /// The value of `x-muster.backup`.
    fn backup(&self) -> String {
        match &self.backup_target {
            Some(target) => format!("{{schedule: daily, target: {}}}", quote(&json!(target))),
            None => "daily".to_owned(),
        }
    }

    fn database_service(
        &self,
        database: AppDatabase,
        networks: &[&str],
        images: &BTreeMap<String, String>,
    ) -> String {
        let name = database.name();
        let keys = match images.get(name).filter(|image| image.as_str() != database.image()) {
            Some(image) => database.service_keys.replacen(database.image(), &quote(&json!(image)), 1),
            None => database.service_keys.to_owned(),
        };
        let networks = match networks {
            [] | ["default"] => String::new(),
            _ => format!("    networks: {}\n", quote(&json!(networks))),
        };
        let backup = self.backup();
        format!(
            "\n  {name}:\n{keys}      interval: 5s\n      start_period: 2m\n    restart: unless-stopped\n    \
             secrets: [{name}-password]\n{networks}    x-muster:\n      backup: {backup}\n"
        )
    }
}

/// Whether a file that was written here has a database's service.
pub fn defines(text: &str, database: AppDatabase) -> bool {
    text.contains(&password_secret(database))
}

/// The domain that a file adds, if it is an override file that was written here.
pub fn added_domain(name: &str, text: &str) -> Option<String> {
    let line = text.lines().find_map(|line| line.trim_start().strip_prefix("domains: "));
    let domains: Value = serde_json::from_str(line.filter(|_| name == OVERRIDE_FILE)?).ok()?;
    Some(domains.as_array()?.last()?.get("name")?.as_str()?.to_owned())
}

fn password_secret(database: AppDatabase) -> String {
    format!("  {}-password: {{environment: {}}}\n", database.name(), database.password_variable())
}

/// Whether the files are valid and run nothing but databases, as those for a developer's machine often do.
pub fn has_only_databases(input: &Input<'_>) -> bool {
    let is_database =
        |service: &Service| service.build.is_none() && Database::of(&service.spec.container).is_some();
    services_of(input).is_ok_and(|services| !services.is_empty() && services.iter().all(is_database))
}

/// The project's own networks that a service is on. It needs one to reach any of `databases`.
fn own_networks<'a>(service: &'a Service, databases: &[AppDatabase]) -> Result<Vec<&'a str>, String> {
    let networks = service.spec.shared.networks.iter().filter(|network| !network.external);
    let networks: Vec<&str> = networks.map(|network| network.name.as_str()).collect();
    if networks.is_empty() && !databases.is_empty() {
        return Err(format!(
            "{} is on no network of its project, so it cannot reach a database",
            service.name
        ));
    }
    Ok(networks)
}

/// The services of a project whose env files need not be at hand.
fn services_of(input: &Input<'_>) -> Result<Vec<Service>, String> {
    let mut problems = Problems::new(input.files);
    let project = project::project(input, &EnvFiles::Recording(RefCell::default()), &mut problems);
    let problems = problems.into_list();
    match problems.iter().find(|problem| problem.severity == Severity::Error) {
        Some(error) => Err(error.to_string()),
        None => Ok(project.map(|project| project.services).unwrap_or_default()),
    }
}

fn domain_options(domain: &domain::Domain) -> Value {
    let mut options = json!({
        "name": domain.to_string(), "port": domain.port, "https": domain.https, "strip_path": domain.strip_path,
        "protocol": if domain.h2c { "h2c" } else { "http" },
        "timeout": format!("{}ms", domain.timeout_ms), "max_body_size": domain.max_body_bytes,
    });
    if let Some(probe) = domain::probe_option(domain) {
        options["probe"] = probe.into();
    }
    options
}

fn keeps_data(service: &Service, path: &str) -> bool {
    service.spec.container.mounts.iter().any(|mount| mount.target == path)
}

fn is_mount_point(path: &str) -> bool {
    let is_segment = |segment: &str| !matches!(segment, "" | "." | "..");
    let is_plain =
        path.len() <= 255 && !path.contains(|character: char| character == ':' || character.is_control());
    is_plain && path.strip_prefix('/').is_some_and(|rest| rest.split('/').all(is_segment))
}

/// A name as the key of a mapping, in quotes unless YAML reads it as text.
fn key(name: &str) -> String {
    const NOT_TEXT: [&str; 9] = ["true", "false", "null", "yes", "no", "on", "off", "y", "n"];
    let is_plain = name.starts_with(|first: char| first.is_ascii_alphabetic())
        && name.chars().all(|character| character.is_ascii_alphanumeric() || matches!(character, '_' | '-'))
        && !NOT_TEXT.contains(&name.to_ascii_lowercase().as_str());
    if is_plain { name.to_owned() } else { quote(&json!(name)) }
}

/// JSON is YAML. Doubling `$` keeps Compose from reading a variable.
fn quote(value: &Value) -> String {
    value.to_string().replace('$', "$$")
}
