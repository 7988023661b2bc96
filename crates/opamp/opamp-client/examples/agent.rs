//! A small agent for testing. It prints events as JSON lines, applies any configuration (rejecting those that contain
//! "fail"), and shuts down gracefully on SIGTERM or SIGINT.
//!
//! `agent URL [--token T] [--ca FILE] [--insecure] [--gzip] [--state-dir D] [--interval SECONDS] [--name NAME]
//! [--attribute KEY=VALUE] [--cert FILE --key FILE] [--connection-settings] [--csr] [--packages DIR (--package-key KEY
//! | --allow-unsigned)] [--own-telemetry] [--custom-capability NAME] [--component KIND/NAME] [--command-status]
//! [--trust-anchor FILE | --trust-on-first-use]`
//!
//! It echoes custom messages, and rejects package versions and other connections that contain "fail".

#![allow(clippy::print_stdout, clippy::print_stderr)]

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Write as _;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use opamp_client::attestation::TrustAnchor;
use opamp_client::proto::agent::Status;
use opamp_client::proto::wire::{AgentConfigFile, AgentConfigMap, ComponentDetails, ComponentHealth};
use opamp_client::{
    Builder, Client, Event, Events, FileStorage, HookFuture, Notification, OtherConnections, Package,
    PackageHook, Packages, RemoteConfig, Tls,
};
use tokio::signal::unix::{SignalKind, signal};

#[derive(Default)]
struct Arguments {
    url: String,
    token: Option<String>,
    ca: Option<String>,
    insecure: bool,
    gzip: bool,
    state_dir: Option<String>,
    interval: u64,
    name: String,
    attributes: Vec<String>,
    cert: Option<String>,
    key: Option<String>,
    connection_settings: bool,
    csr: bool,
    packages: Option<String>,
    package_keys: Vec<String>,
    allow_unsigned: bool,
    own_telemetry: bool,
    custom_capabilities: Vec<String>,
    components: Vec<String>,
    command_status: bool,
    trust_anchor: Option<String>,
    trust_on_first_use: bool,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments = Arguments::parse(std::env::args().skip(1))?;
    let (client, events) = start(arguments).await?;
    print_json(&[("event", "started"), ("instance_uid", &client.instance_uid().to_string())]);
    let (mut term, mut int) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    let stop = async {
        tokio::select! { _ = term.recv() => {}, _ = int.recv() => {} }
        client.stop().await;
    };
    tokio::join!(stop, handle_notifications(&client, events));
    Ok(())
}

impl Arguments {
    fn parse(mut args: impl Iterator<Item = String>) -> Result<Self, String> {
        let mut arguments = Self { interval: 30, name: "opamp-client-example".to_owned(), ..Self::default() };
        while let Some(argument) = args.next() {
            let mut value = || args.next().ok_or_else(|| format!("{argument} needs a value"));
            match argument.as_str() {
                "--token" => arguments.token = Some(value()?),
                "--ca" => arguments.ca = Some(value()?),
                "--insecure" => arguments.insecure = true,
                "--gzip" => arguments.gzip = true,
                "--state-dir" => arguments.state_dir = Some(value()?),
                "--interval" => {
                    arguments.interval = value()?.parse().map_err(|_| "--interval needs whole seconds")?
                }
                "--name" => arguments.name = value()?,
                "--attribute" => arguments.attributes.push(value()?),
                "--cert" => arguments.cert = Some(value()?),
                "--key" => arguments.key = Some(value()?),
                "--connection-settings" => arguments.connection_settings = true,
                "--csr" => arguments.csr = true,
                "--packages" => arguments.packages = Some(value()?),
                "--package-key" => arguments.package_keys.push(value()?),
                "--allow-unsigned" => arguments.allow_unsigned = true,
                "--own-telemetry" => arguments.own_telemetry = true,
                "--custom-capability" => arguments.custom_capabilities.push(value()?),
                "--component" => arguments.components.push(value()?),
                "--command-status" => arguments.command_status = true,
                "--trust-anchor" => arguments.trust_anchor = Some(value()?),
                "--trust-on-first-use" => arguments.trust_on_first_use = true,
                url if !url.starts_with("--") && arguments.url.is_empty() => arguments.url = argument,
                _ => return Err(format!("unknown argument {argument}")),
            }
        }
        if arguments.url.is_empty() { Err("a URL is missing".to_owned()) } else { Ok(arguments) }
    }
}

async fn start(arguments: Arguments) -> Result<(Client, Events), Box<dyn Error>> {
    let mut tls = Tls::new();
    if let Some(file) = &arguments.ca {
        tls = tls.with_ca_pem(&std::fs::read(file)?)?;
    }
    if arguments.insecure {
        tls = tls.danger_accept_any_certificate();
    }
    if let Some(cert) = &arguments.cert {
        let key = arguments.key.as_ref().ok_or("--cert needs --key")?;
        tls = tls.with_client_certificate_pem(&std::fs::read(cert)?, &std::fs::read(key)?)?;
    }
    let mut builder = Client::builder(&arguments.url)
        .service(&arguments.name, env!("CARGO_PKG_VERSION"))
        .health(healthy())
        .effective_config(AgentConfigMap::default())
        .accept_remote_config()
        .accept_restart()
        .interval(Duration::from_secs(arguments.interval))
        .tls(tls);
    if arguments.gzip {
        builder = builder.gzip_requests();
    }
    if let Some(token) = &arguments.token {
        builder = builder.bearer_token(token);
    }
    if let Some(directory) = &arguments.state_dir {
        builder = builder.storage(FileStorage::new(directory));
    }
    Ok(enable_features(describe(builder, &arguments)?, &arguments)?.start().await?)
}

fn describe(mut builder: Builder, arguments: &Arguments) -> Result<Builder, Box<dyn Error>> {
    let arch = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    let mut attributes = BTreeMap::from([("os.type", std::env::consts::OS), ("host.arch", arch)]);
    for pair in &arguments.attributes {
        attributes.extend([pair.split_once('=').ok_or("--attribute needs KEY=VALUE")?]);
    }
    for (key, value) in attributes {
        builder = builder.attribute(key, value);
    }
    let mut components = BTreeMap::<String, ComponentDetails>::new();
    for component in &arguments.components {
        let (kind, name) = component.split_once('/').ok_or("--component needs KIND/NAME")?;
        components
            .entry(kind.to_owned())
            .or_default()
            .sub_component_map
            .insert(name.to_owned(), ComponentDetails::default());
    }
    Ok(if components.is_empty() { builder } else { builder.available_components(components) })
}

fn enable_features(mut builder: Builder, arguments: &Arguments) -> Result<Builder, Box<dyn Error>> {
    if arguments.connection_settings || arguments.csr {
        builder = builder.accept_connection_settings().accept_other_connections(apply_other_connections);
    }
    if arguments.csr {
        builder = builder.request_certificate();
    }
    if let Some(directory) = &arguments.packages {
        let packages = if arguments.allow_unsigned {
            Packages::danger_accept_unsigned(directory)
        } else {
            Packages::signed_by(directory, &arguments.package_keys)?
        };
        builder = builder.accept_packages(packages.hook(VersionCheck));
    }
    if !arguments.custom_capabilities.is_empty() {
        builder = builder.custom_capabilities(&arguments.custom_capabilities);
    }
    if arguments.command_status {
        builder = builder.report_command_status();
    }
    if let Some(file) = &arguments.trust_anchor {
        builder = builder.require_attestation(TrustAnchor::from_pem(&std::fs::read(file)?)?);
    }
    if arguments.trust_on_first_use {
        builder = builder.trust_on_first_use();
    }
    if arguments.own_telemetry {
        builder = emit_telemetry(builder, Duration::from_secs(arguments.interval))?;
    }
    Ok(builder)
}

async fn apply_other_connections(connections: OtherConnections) -> Result<(), String> {
    for (name, settings) in &connections {
        if settings.destination_endpoint.contains("fail") {
            return Err(format!("the endpoint of {name:?} contains the word \"fail\""));
        }
        print_json(&[
            ("event", "other_connection"),
            ("name", name),
            ("endpoint", &settings.destination_endpoint),
        ]);
    }
    Ok(())
}

struct VersionCheck;

impl PackageHook for VersionCheck {
    fn activate(&self, package: Package) -> HookFuture {
        Box::pin(async move {
            if package.version.contains("fail") {
                return Err("the version contains the word \"fail\"".to_owned());
            }
            Ok(())
        })
    }
}

#[cfg(feature = "own-telemetry")]
fn emit_telemetry(builder: Builder, interval: Duration) -> Result<Builder, Box<dyn Error>> {
    use opamp_client::opentelemetry::logs::{LogRecord as _, Logger as _, LoggerProvider as _};
    use opamp_client::opentelemetry::trace::{Tracer as _, TracerProvider as _};

    let telemetry = opamp_client::OwnTelemetry::new()?;
    let builder = builder.own_telemetry(telemetry.clone());
    let (tracer, logger) =
        (telemetry.tracer_provider().tracer("example"), telemetry.logger_provider().logger("example"));
    tokio::spawn(async move {
        loop {
            tracer.in_span("example.tick", |_| {
                let mut record = logger.create_log_record();
                record.set_body("example tick".into());
                logger.emit(record);
            });
            telemetry.flush().await;
            tokio::time::sleep(interval).await;
        }
    });
    Ok(builder)
}

#[cfg(not(feature = "own-telemetry"))]
fn emit_telemetry(_: Builder, _: Duration) -> Result<Builder, Box<dyn Error>> {
    Err("--own-telemetry needs a build with --features own-telemetry".into())
}

fn healthy() -> ComponentHealth {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let nanos = u64::try_from(now.as_nanos()).unwrap_or_default();
    ComponentHealth {
        healthy: true,
        start_time_unix_nano: nanos,
        status: "running".to_owned(),
        status_time_unix_nano: nanos,
        ..ComponentHealth::default()
    }
}

async fn handle_notifications(client: &Client, mut events: Events) {
    while let Some(notification) = events.next_notification().await {
        match notification {
            Notification::Event(event) => handle(client, event),
            Notification::ConnectionSettings(status) => print_json(&[
                ("event", "connection_settings"),
                ("hash", &hex::encode(&status.last_connection_settings_hash)),
                ("status", &format!("{:?}", status.status()).to_uppercase()),
                ("error", &status.error_message),
            ]),
            Notification::CertificateRefused { reason } => {
                print_json(&[("event", "certificate_refused"), ("reason", &reason)])
            }
            Notification::PackageInstalled(it) => {
                print_package_event(&it.name, &it.version, "INSTALLED", "", &it.path.to_string_lossy())
            }
            Notification::PackageRemoved(it) => print_package_event(&it.name, &it.version, "REMOVED", "", ""),
            Notification::PackageFailed { name, version, reason } => {
                print_package_event(&name, &version, "FAILED", &reason, "")
            }
            Notification::ServerCustomCapabilities(names) => {
                print_json(&[("event", "server_capabilities"), ("custom", &names.join(","))])
            }
            Notification::CustomMessage(message) => {
                print_json(&[
                    ("event", "custom_message"),
                    ("capability", &message.capability),
                    ("type", &message.r#type),
                    ("data", &String::from_utf8_lossy(&message.data)),
                ]);
                if let Err(error) = client.send_custom_message(message).await {
                    print_json(&[("event", "ignored"), ("reason", &error.to_string())]);
                }
            }
            Notification::Restart { id } => {
                print_json(&[("event", "restart"), ("command_id", &hex::encode(&id))]);
                client.set_health(healthy());
                client.command_completed(id);
            }
            Notification::RestartResumed { id } => client.command_completed(id),
            Notification::AttestationFailed(cause) => print_json(&[
                ("event", "attestation_failed"),
                ("cause", &format!("{cause:?}")),
                ("reason", &cause.to_string()),
            ]),
            _ => {}
        }
    }
}

fn print_package_event(name: &str, version: &str, status: &str, error: &str, path: &str) {
    print_json(&[
        ("event", "package"),
        ("name", name),
        ("version", version),
        ("status", status),
        ("error", error),
        ("path", path),
    ]);
}

fn handle(client: &Client, event: Event) {
    match event {
        Event::Connected { server } => {
            print_json(&[("event", "connected"), ("server_capabilities", &format!("{server:?}"))]);
        }
        Event::Disconnected { reason, .. } => print_json(&[("event", "disconnected"), ("reason", &reason)]),
        Event::FullStateRequested => print_json(&[("event", "report_full_state")]),
        Event::RemoteConfig(offer) => apply(client, offer),
        Event::InstanceUidChanged { new, .. } => {
            print_json(&[("event", "instance_uid"), ("instance_uid", &new.to_string())]);
        }
        Event::RestartRequested => {
            print_json(&[("event", "restart")]);
            client.set_health(healthy());
        }
        Event::MessageRefused { reason } => print_json(&[("event", "refused"), ("reason", &reason)]),
        Event::Ignored { reason } => print_json(&[("event", "ignored"), ("reason", &reason)]),
        Event::StorageFailed { reason } => print_json(&[("event", "storage_failed"), ("reason", &reason)]),
    }
}

fn apply(client: &Client, offer: RemoteConfig) {
    let fails = |file: &AgentConfigFile| file.body.windows(4).any(|word| word == b"fail");
    let failed = offer.config.config_map.values().any(fails);
    let hash = hex::encode(&offer.hash);
    print_json(&[
        ("event", "remote_config"),
        ("hash", &hash),
        ("status", if failed { "FAILED" } else { "APPLIED" }),
    ]);
    if failed {
        client.config_failed(offer.hash, "the configuration contains the word \"fail\"");
    } else {
        client.set(Status::EffectiveConfig(offer.config));
        client.config_applied(offer.hash);
    }
}

fn print_json(pairs: &[(&str, &str)]) {
    let body: Vec<String> =
        pairs.iter().map(|(key, value)| format!("{}:{}", json(key), json(value))).collect();
    println!("{{{}}}", body.join(","));
}

fn json(text: &str) -> String {
    let mut quoted = String::from("\"");
    for c in text.chars() {
        match c {
            '"' | '\\' => quoted.extend(['\\', c]),
            c if c.is_control() => drop(write!(quoted, "\\u{:04x}", u32::from(c))),
            c => quoted.push(c),
        }
    }
    quoted + "\""
}
