//! Adds a Collector to a project that sets `x-muster.telemetry`. It is an ordinary global service under Muster's
//! supervisor, and its configuration is delivered as project secrets.

use host_proto::desired::telemetry::{BINARY_PATH, OTLP_HTTP_PORT};
use hosting_api::services::telemetry::SetAppTelemetry;
use hosting_api::services::{Deploy, TextFile};
use hosting_core::services::deploy::{
    DeployError, PlanRefusal, PlanWarning, TelemetryRefusal, ValidatedDeployment,
};
use hosting_model::service::{ContainerSpec, NetworkSpec, SharedResources, TelemetryRole};
use model::scope::owning_project;
use serde_json::{Value, json};

use super::{Settings, has_collector, is_in_scope};
use crate::context::Context;

/// The name of the service, and the prefix of its secrets.
const NAME: &str = "muster-collector";
const OTLP_GRPC_PORT: u16 = 4317;
const ENDPOINT: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";

impl Context {
    /// Adds the Collector to a request that needs one, and points the services at it.
    pub(crate) async fn add_collector(&self, validated: &mut ValidatedDeployment) -> Result<(), DeployError> {
        let is_source = |service: &compose::Service| service.spec.container.telemetry.is_some();
        if !validated.compose.services.iter().any(is_source) {
            return Ok(());
        }
        let settings = self.collector_settings(validated).await?;
        let project = &mut validated.compose;
        let sources = project.services.iter().filter(|service| is_source(service));
        let mut networks: Vec<_> =
            project.networks.iter().filter(|network| !network.external).cloned().collect();
        networks.retain(|network| {
            sources.clone().any(|service| service.spec.shared.network(&network.name).is_some())
        });
        if networks.iter().all(|network| network.internal) {
            networks.push(NetworkSpec { name: NAME.to_owned(), ..NetworkSpec::default() });
            project.networks.extend(networks.last().cloned());
            project.networks.sort_by(|a, b| a.name.cmp(&b.name));
        }
        for service in project.services.iter_mut().filter(|service| is_source(service)) {
            if networks.iter().any(|network| service.spec.shared.network(&network.name).is_some()) {
                set_endpoint(&mut service.spec.container);
            } else {
                validated.warnings.push(PlanWarning::CollectorUnreachable { service: service.name.clone() });
            }
        }
        if project.services.iter().any(|service| is_source(service) && !service.spec.domains.is_empty()) {
            validated.warnings.extend(self.request_export_warnings().await?);
        }
        let opamp = url::Url::parse(&self.info.opamp_endpoint).ok();
        let opamp_port = opamp.and_then(|url| url.port_or_known_default()).unwrap_or_default();
        let added = ValidatedDeployment::parse(
            &project.name,
            &request(&settings, &networks, self.collector_files(&settings, &project.name)),
        )?;
        for mut service in added.compose.services {
            service.spec.container.telemetry = Some(TelemetryRole::Collector { opamp_port });
            service.spec.shared = SharedResources::of(&service.spec.container, &project.networks, &[]);
            project.services.push(service);
        }
        validated.contents.extend(added.contents);
        Ok(())
    }

    async fn collector_settings(
        &self,
        validated: &ValidatedDeployment,
    ) -> Result<SetAppTelemetry, DeployError> {
        let refuse = |reason| DeployError::from(PlanRefusal::Telemetry(reason));
        let compose::Project { name, services, networks, secrets, .. } = &validated.compose;
        let names =
            services.iter().map(|service| &service.name).chain(networks.iter().map(|network| &network.name));
        if let Some(taken) =
            names.chain(secrets.iter().map(|secret| &secret.name)).find(|name| name.starts_with(NAME))
        {
            return Err(refuse(TelemetryRefusal::ReservedName { prefix: NAME, name: taken.clone() }));
        }
        if validated.adopt.is_some() {
            return Err(refuse(TelemetryRefusal::Adoption));
        }
        let project = owning_project(name);
        let Settings { shared, mut own } = Settings::load(self).await?;
        if let Some(own) = own.remove(project) {
            return Ok(own);
        }
        // Anyone who can exec into the Collector can read the backend's credentials and the enrolment token. A project that
        // has a Collector has the shared ones already.
        if is_in_scope(self, project).await?
            && !self.store.project(name.as_str()).await?.iter().any(has_collector)
        {
            return Err(refuse(TelemetryRefusal::Scoped { project: project.to_owned() }));
        }
        shared.ok_or_else(|| refuse(TelemetryRefusal::NoBackend))
    }

    /// Returns warnings if the ingress would not export all requests.
    async fn request_export_warnings(&self) -> Result<Vec<PlanWarning>, DeployError> {
        if !self.services.ingress.snapshot().await?.rows.settings.access_log {
            return Ok(vec![PlanWarning::AccessLogOff]);
        }
        let hosts = self.store.hosts().await?;
        let outdated = scheduler::ingress::hosts(&hosts).into_iter().filter(|host| !host.facts.telemetry);
        Ok(outdated.map(|host| PlanWarning::RequestsNotExported { host: host.name.clone() }).collect())
    }

    /// Generates the Collector's configuration files. Remote configuration is merged over the pipelines, but cannot
    /// change the ports that the services send to.
    fn collector_files(&self, settings: &SetAppTelemetry, project: &str) -> Vec<(&'static str, String)> {
        let literal = |text: &str| text.replace('$', "$$");
        let endpoint = literal(&self.info.opamp_endpoint);
        let mut supervisor = json!({
            "server": {
                "endpoint": endpoint.strip_prefix("http").map_or(endpoint.clone(), |rest| format!("ws{rest}")),
                "headers": { "Authorization": format!("Bearer {}", literal(settings.enrolment_token.as_deref().unwrap_or_default())) },
            },
            "capabilities": { "accepts_remote_config": true, "accepts_restart_command": true, "reports_available_components": true },
            "agent": {
                "executable": settings.executable.as_deref().map(literal),
                "run_as": "10001",
                "passthrough_logs": true,
                "config_files": [path("pipelines"), "$REMOTE_CONFIG", path("receiver")],
                "description": { "non_identifying_attributes": { "host.name": "${env:MUSTER_HOST_NAME}", "muster.project": project } },
            },
            "allow": { "paths": [], "executables": [] },
            "storage": { "directory": "/.muster-state" },
        });
        let ca = self.info.ca_pem.clone().map(|pem| ("ca", pem));
        if ca.is_some() {
            supervisor["server"]["tls"] =
                json!({ "ca_file": path("ca"), "include_system_ca_certs_pool": true });
        }
        let pipeline = json!({ "receivers": ["otlp"], "processors": ["memory_limiter/muster"], "exporters": ["otlp_http/muster"] });
        let pipelines = json!({
            "processors": { "memory_limiter/muster": { "check_interval": "1s", "limit_mib": 400 } },
            "exporters": { "otlp_http/muster": {
                "endpoint": settings.endpoint.as_deref().map(literal),
                "headers": format!("${{file:{}}}", path("headers")),
                // In records, because the default of 1,000 requests would last only seconds of an outage.
                "sending_queue": {
                    "sizer": "items",
                    "queue_size": 1_000_000,
                    "batch": { "flush_timeout": "200ms", "min_size": 8192, "max_size": 8192 },
                },
            } },
            "service": { "pipelines": { "logs/muster": pipeline, "metrics/muster": pipeline, "traces/muster": pipeline } },
        });
        let [grpc, http] =
            [OTLP_GRPC_PORT, OTLP_HTTP_PORT].map(|port| json!({ "endpoint": format!("0.0.0.0:{port}") }));
        let receiver = json!({ "receivers": { "otlp": { "protocols": { "grpc": grpc, "http": http } } } });
        let headers: Value =
            settings.headers.iter().flatten().map(|(name, value)| (name, literal(value))).collect();
        let files = [
            ("supervisor", supervisor),
            ("pipelines", pipelines),
            ("receiver", receiver),
            ("headers", headers),
        ];
        files.into_iter().map(|(name, value)| (name, format!("{value:#}"))).chain(ca).collect()
    }
}

fn path(file: &str) -> String {
    format!("/run/secrets/{NAME}-{file}")
}

/// Builds a deploy request for the Collector as a standalone project.
fn request(settings: &SetAppTelemetry, networks: &[NetworkSpec], files: Vec<(&str, String)>) -> Deploy {
    let networks: Value = networks.iter().map(|network| (&network.name, json!({}))).collect();
    let secrets = files.iter().map(|(name, _)| (format!("{NAME}-{name}"), json!({ "environment": name })));
    let service = json!({
        "image": settings.image,
        "entrypoint": [BINARY_PATH, "supervisor", "--config", path("supervisor")],
        "command": [],
        // The supervisor creates its directory, and then switches to `run_as`.
        "user": "0",
        "restart": "always",
        "stop_grace_period": "15s",
        "deploy": { "mode": "global" },
        "networks": networks,
        "secrets": secrets.clone().map(|(name, _)| name).collect::<Value>(),
        "x-muster": { "health": { "tcp": OTLP_HTTP_PORT, "interval": "2s", "start_period": "90s" } },
    });
    let text =
        json!({ "services": { NAME: service }, "networks": networks, "secrets": secrets.collect::<Value>() });
    let mut request = Deploy::default();
    request.files.push(TextFile { name: "x-muster.telemetry".to_owned(), text: format!("{text:#}") });
    request.variables.extend(files.into_iter().map(|(name, text)| (name.to_owned(), text)));
    request
}

/// Points a service at the Collector, on the port of its OTLP protocol, unless it already has an endpoint.
fn set_endpoint(ContainerSpec { env, .. }: &mut ContainerSpec) {
    if env.get(ENDPOINT).is_none_or(String::is_empty) {
        let protocol =
            env.entry("OTEL_EXPORTER_OTLP_PROTOCOL".to_owned()).or_insert_with(|| "http/protobuf".to_owned());
        let port = if protocol == "grpc" { OTLP_GRPC_PORT } else { OTLP_HTTP_PORT };
        env.insert(ENDPOINT.to_owned(), format!("http://{NAME}:{port}"));
    }
}
