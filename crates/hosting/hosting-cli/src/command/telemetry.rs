//! `muster telemetry`: the backend and the Collector of projects with `x-muster.telemetry`.

use api_base::client::percent_encode;
use cli_base::args::Global;
use cli_base::failure::Failure;
use cli_base::output;
use cli_base::output::sanitize;
use cli_base::runtime::runtime;
use hosting_api::Client;
use hosting_api::services::telemetry::{AppTelemetry, SetAppTelemetry};
use serde_json::json;

use super::domains::rules::read_secrets;
use super::{key_value_lines, or_dash};
use crate::args::telemetry::{TelemetryArgs, TelemetrySet, TelemetryVerb};
use crate::client;

/// Expiry of disconnected agents. A replaced container enrols as a new agent and leaves the old one behind.
const AGENT_EXPIRY_SECONDS: u64 = 3600;

pub fn telemetry(args: TelemetryArgs, global: &Global) -> Result<(), Failure> {
    runtime()?.block_on(async {
        let (format, settings) = match args.verb {
            TelemetryVerb::Show { output, connection } => {
                (output.format, client(&connection, global)?.app_telemetry().await?)
            }
            TelemetryVerb::Set(args) => {
                (args.output.format, set(&client(&args.connection, global)?, args).await?)
            }
        };
        output::value(format, &settings, || details(&settings), || settings.projects.clone())
    })
}

#[derive(serde::Deserialize)]
struct EnrolmentToken {
    id: String,
    token: String,
}

async fn set(client: &Client, args: TelemetrySet) -> Result<AppTelemetry, Failure> {
    if args.header.iter().any(|it| it.contains([':', '='])) {
        return Err(Failure::usage(
            "--header takes only a name; its value is prompted for or read from standard input",
        ));
    }
    let values = read_secrets(args.header.iter().map(|it| format!("value of {it}")).collect())?;
    let mut change = SetAppTelemetry {
        headers: (args.no_headers || !values.is_empty())
            .then(|| args.header.into_iter().zip(values).collect()),
        endpoint: args.endpoint,
        image: args.image,
        executable: args.executable,
        project: args.project,
        ..SetAppTelemetry::default()
    };
    let current = client.app_telemetry().await?;
    let has_token = match &change.project {
        Some(project) => current.backends.iter().any(|backend| backend.project == *project),
        None => current.endpoint.is_some(),
    };
    if has_token && !args.new_token {
        return Ok(client.set_app_telemetry(&change).await?);
    }
    // The Collectors enrol as fleet agents. This crate does not depend on the fleet's types.
    let new = json!({
        "label": change.project.as_ref().map_or("app telemetry".to_owned(), |project| format!("telemetry {project}")),
        "agent_expiry_seconds": AGENT_EXPIRY_SECONDS,
        "agent_labels": { "role": "app-telemetry" },
    });
    let token: EnrolmentToken = client.post("/tokens", &new).await?;
    change.enrolment_token = Some(token.token);
    let result = client.set_app_telemetry(&change).await;
    // After any other failure, the server may have stored the token.
    if matches!(&result, Err(api_base::ClientError::Problem(it)) if it.status < 500) {
        let _ = client.delete(&format!("/tokens/{}", percent_encode(&token.id))).await;
    }
    Ok(result?)
}

fn details(settings: &AppTelemetry) -> String {
    let next = match (&settings.endpoint, settings.projects.is_empty()) {
        (None, _) if settings.backends.is_empty() => "Set a backend: muster telemetry set --endpoint URL",
        (_, true) => "Add `x-muster: {telemetry: true}` to a Compose file and deploy it.",
        (_, false) => {
            "A project takes changed settings at its next deployment: muster projects redeploy PROJECT"
        }
    };
    let lines = [
        ("endpoint", or_dash(settings.endpoint.as_deref())),
        ("headers", or_dash(Some(&settings.headers.join(", ")))),
        ("image", sanitize(&settings.image)),
        ("executable", sanitize(&settings.executable)),
        ("projects", or_dash(Some(&settings.projects.join(", ")))),
    ];
    let mut text = key_value_lines(&lines);
    if !settings.backends.is_empty() {
        let rows = settings.backends.iter().map(|backend| {
            vec![
                sanitize(&backend.project),
                sanitize(&backend.endpoint),
                or_dash(Some(&backend.headers.join(", "))),
            ]
        });
        text = format!("{text}\n\n{}", output::table(&["project", "endpoint", "headers"], rows));
    }
    format!("{text}\n\n{next}")
}
