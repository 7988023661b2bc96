//! The Compose file of a proposed app. Its processes share one build, its variables and its volumes.

use std::collections::BTreeSet;

use detect::{DatabaseValue, Value, Variable};
use hosting_model::database::{AppDatabase, ConnectionPart};
use serde_json::json;

use super::proposed::{Proposed, service_name};
use super::{Generated, Lines, Settings, key, quote};
use crate::variables::{AddressPart, generated_variable};

/// The port of a command that is given for a Dockerfile without one. The command reads it from `PORT`.
const ASSUMED_PORT: u16 = 8080;

/// What a file is written for.
#[derive(Clone, Copy)]
pub enum Purpose<'a> {
    /// One deployment. [`Settings::override_file`] follows it.
    Deployment,
    /// The user keeps it, so it has the settings' domain, databases and volumes too.
    Keep {
        /// Whether the project runs already. Naming an image's volumes would then take it off their data.
        is_deployed: bool,
        /// The variables that the directory's `.env` or the shell sets. Those values are for development.
        local: &'a BTreeSet<String>,
        /// The names of the project's variables.
        stored: &'a BTreeSet<String>,
    },
}

impl Settings {
    /// Fails if two services would have the same name.
    pub fn proposed_file(&self, proposed: &Proposed, purpose: Purpose<'_>) -> Result<Generated, String> {
        let (web, app) = (self.service_name(), &proposed.app);
        let defined = self.defined_databases(proposed, purpose);
        let mut services = Vec::new();
        let mut warnings = Vec::new();
        if proposed.has_web() {
            let (lines, assumed) = self.web_lines(proposed, purpose);
            services.push((web, lines));
            warnings = assumed;
        }
        for (name, worker) in &app.workers {
            let is_database = defined.iter().any(|database| database.name() == name);
            if is_database || proposed.added.contains(name) || (proposed.has_web() && name == web) {
                return Err(format!("the process {name} has the name of another service; rename it"));
            }
            let mut lines = Lines::default();
            lines.keys.push(format!("command: {}", quote(&json!(worker.command.0))));
            lines.keys.push("init: true".to_owned());
            // Procfiles are written for Heroku, which gives a running task this long.
            lines.keys.push("stop_grace_period: 30s".to_owned());
            // The image's check is for the web process.
            lines.keys.extend(proposed.has_health_check.then(|| "healthcheck: {disable: true}".to_owned()));
            lines.extension.push("project_variables: true".to_owned());
            // The web service is ready only after its job, and after the databases of an override file.
            if proposed.has_web() && (app.job.is_some() || !proposed.added.is_empty()) {
                let condition = if self.port_of(proposed).is_some() { "healthy" } else { "started" };
                lines.depends_on.push(format!("{}: {{condition: service_{condition}}}", key(web)));
            }
            services.push((name.as_str(), lines));
        }
        let environment = self.environment(proposed, purpose);
        let build = self.build_line(proposed, purpose);
        let paths = self.volume_paths(proposed, purpose);
        let shares_volumes = self.has_only_uploads(proposed);
        for (name, lines) in &mut services {
            if shares_volumes {
                lines.extension.push("share_volumes: true".to_owned());
                let process = app.workers.get(*name).or(app.web.as_ref());
                if process.is_some_and(|process| process.is_scheduler(name)) {
                    lines.extension.push("singleton: true".to_owned());
                } else {
                    lines.keys.push("deploy: {update_config: {order: start-first}}".to_owned());
                }
            }
            lines.keys.insert(0, build.clone());
            lines.environment.extend_from_slice(&environment);
            lines.mount_volumes(web, paths.iter().copied());
            for database in &defined {
                lines.wait_for(database.name());
            }
        }
        if let Some((_, first)) = services.first_mut() {
            first.extension.extend(app.job.iter().map(|job| {
                format!("jobs: {{release: {{command: {}, pre_deploy: true}}}}", quote(&json!(job.command.0)))
            }));
            if !proposed.has_web() {
                first.extension.push(format!("backup: {}", self.backup()));
            }
        }
        Ok(Generated { text: self.write(&services, &defined, &[], &proposed.database_images), warnings })
    }

    /// The databases whose services the file defines.
    fn defined_databases(&self, proposed: &Proposed, purpose: Purpose<'_>) -> Vec<AppDatabase> {
        let names = proposed.app.databases.iter().map(|database| service_name(database.engine));
        let own = names.filter(|name| !proposed.added.contains(*name));
        let mut defined: BTreeSet<AppDatabase> = own.filter_map(AppDatabase::named).collect();
        if let Purpose::Keep { .. } = purpose {
            defined.extend(&self.databases);
        }
        defined.into_iter().collect()
    }

    /// Whether the app has volumes, and all are known to hold only uploads.
    fn has_only_uploads(&self, proposed: &Proposed) -> bool {
        let found = &proposed.app.volumes;
        let is_found = |path: &String| found.iter().any(|volume| volume.path == *path);
        !found.is_empty()
            && found.iter().all(|volume| volume.only_uploads)
            && proposed.app.unkept_data.is_none()
            && self.volumes.iter().chain(&proposed.image_volumes).all(is_found)
    }

    fn volume_paths<'a>(&'a self, proposed: &'a Proposed, purpose: Purpose<'_>) -> BTreeSet<&'a String> {
        let mut paths: BTreeSet<&String> = proposed.app.volumes.iter().map(|volume| &volume.path).collect();
        if let Purpose::Keep { is_deployed, .. } = purpose {
            paths.extend(&self.volumes);
            paths.extend(proposed.image_volumes.iter().filter(|_| !is_deployed));
        }
        paths
    }

    fn port_of(&self, proposed: &Proposed) -> Option<u16> {
        self.port.or(proposed.port).or(proposed.app.web.as_ref().map(|_| ASSUMED_PORT))
    }

    /// Without the `build` key.
    fn web_lines(&self, proposed: &Proposed, purpose: Purpose<'_>) -> (Lines, Vec<String>) {
        let command = proposed.app.web.as_ref().filter(|_| !proposed.is_generated);
        // A command from outside the image gets `PORT`, which the image may not set.
        let port = proposed.port.filter(|_| command.is_none());
        let settings = Self { port: self.port_of(proposed), ..self.clone() };
        let (mut lines, warnings) = settings.service_lines(port, proposed.has_health_check);
        lines.keys.extend(command.map(|web| format!("command: {}", quote(&json!(web.command.0)))));
        // As process 1, a program without a signal handler would ignore SIGTERM.
        lines.keys.extend(proposed.app.web.as_ref().map(|_| "init: true".to_owned()));
        if let Purpose::Keep { .. } = purpose {
            lines
                .extension
                .extend(self.domain.iter().map(|domain| format!("domains: {}", quote(&json!(domain)))));
        }
        (lines, warnings)
    }

    /// The server passes the project's own values of the Dockerfile's arguments, so only defaults are written.
    fn build_line(&self, proposed: &Proposed, purpose: Purpose<'_>) -> String {
        let public = proposed
            .app
            .variables
            .iter()
            .filter(|variable| proposed.build_arguments.contains(&variable.name));
        let arguments: Vec<String> =
            public.filter_map(|variable| self.variable_line(proposed, variable, purpose)).collect();
        let context = match proposed.context.as_str() {
            "" | "." => ".".to_owned(),
            other => quote(&json!(other)),
        };
        if arguments.is_empty() {
            return format!("build: {context}");
        }
        format!("build: {{context: {context}, args: {{{}}}}}", arguments.join(", "))
    }

    /// The lines of `environment` that every process has.
    fn environment(&self, proposed: &Proposed, purpose: Purpose<'_>) -> Vec<String> {
        let mut lines = Vec::new();
        let mut names = BTreeSet::new();
        for found in &proposed.app.databases {
            let Some(database) = AppDatabase::named(service_name(found.engine)) else { continue };
            for (name, value) in &found.variables {
                let Some(text) = connection_value(database, value) else { continue };
                lines.push(format!("{}: {}", key(name), json!(text)));
                names.insert(name.as_str());
            }
        }
        let added = proposed.added.iter().filter_map(|name| AppDatabase::named(name));
        for database in added.chain(self.databases.iter().copied()) {
            if names.insert(database.url_variable) {
                lines.push(database.connection());
            }
        }
        // The port is the settings' to decide.
        let others = proposed.app.variables.iter().filter(|variable| variable.name != "PORT");
        let others = others.filter(|variable| !names.contains(variable.name.as_str()));
        lines.extend(others.filter_map(|variable| self.variable_line(proposed, variable, purpose)));
        lines
    }

    /// `None` if the variable has no value but the project's own.
    fn variable_line(
        &self,
        proposed: &Proposed,
        variable: &Variable,
        purpose: Purpose<'_>,
    ) -> Option<String> {
        let name = &variable.name;
        let address = |part: AddressPart, without_domain: &str| {
            format!("${{{}:-{without_domain}}}", part.variable(self.service_name()))
        };
        let value = match &variable.value {
            Value::Generated => format!("${{{}}}", generated_variable(name)),
            Value::Fixed(text) => text.replace('$', "$$"),
            Value::OwnUrl => address(
                AddressPart::Url,
                &format!("http://localhost:{}", self.port_of(proposed).unwrap_or(80)),
            ),
            // Without a domain, visitors come by whatever names the host has.
            Value::OwnHosts => address(AddressPart::Hosts, "*"),
            Value::OwnHost => address(AddressPart::Host, "localhost"),
            // No proposal checks it any more.
            Value::Needed if matches!(purpose, Purpose::Keep { .. }) => {
                return Some(format!("{}: \"${{{name}:?}}\"", key(name)));
            }
            Value::Needed | Value::Optional => return None,
        };
        // A brace or a new line would end a default early.
        let mut is_default =
            !matches!(&variable.value, Value::Fixed(text) if text.contains(['{', '}', '\n']));
        if let Purpose::Keep { local, stored, .. } = purpose
            && local.contains(name)
        {
            if stored.contains(name) {
                return None;
            }
            is_default = false;
        }
        let text = if is_default { format!("${{{name}:-{value}}}") } else { value };
        Some(format!("{}: {}", key(name), json!(text)))
    }
}

/// As Compose text, with a reference to the password.
fn connection_value(database: AppDatabase, value: &DatabaseValue) -> Option<String> {
    let part = match value {
        DatabaseValue::Url | DatabaseValue::UrlWithScheme(_) => ConnectionPart::Url,
        DatabaseValue::JdbcUrl => ConnectionPart::JdbcUrl,
        DatabaseValue::Host => ConnectionPart::Host,
        DatabaseValue::Port => ConnectionPart::Port,
        DatabaseValue::User => ConnectionPart::User,
        DatabaseValue::Password => ConnectionPart::Password,
        DatabaseValue::Name => ConnectionPart::Database,
    };
    let text = database.part(part, &database.password_reference())?;
    let DatabaseValue::UrlWithScheme(scheme) = value else { return Some(text) };
    Some(format!("{}://{}", scheme.replace('$', "$$"), text.split_once("://")?.1))
}
