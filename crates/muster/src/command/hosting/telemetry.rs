//! `muster telemetry`: the backend and the Collector of projects with `x-muster.telemetry`.

use api::Client;
use api::services::telemetry::{AppTelemetry, SetAppTelemetry};
use api::tokens::NewAgentToken;

use super::domains::rules::secrets;
use super::{key_value_lines, or_dash};
use crate::cli::Global;
use crate::cli::telemetry::{TelemetryArgs, TelemetrySet, TelemetryVerb};
use crate::command::runtime;
use crate::context::client;
use crate::failure::Failure;
use crate::output::{self, sanitize};

/// A replaced container is a new agent, so the old one is forgotten after this long.
const AGENT_EXPIRY_SECONDS: u64 = 3600;

pub(crate) fn telemetry(args: TelemetryArgs, global: &Global) -> Result<(), Failure> {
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

async fn set(client: &Client, args: TelemetrySet) -> Result<AppTelemetry, Failure> {
    if args.header.iter().any(|it| it.contains([':', '='])) {
        return Err(Failure::usage(
            "--header takes only a name; its value is prompted for or read from standard input",
        ));
    }
    let values = secrets(args.header.iter().map(|it| format!("value of {it}")).collect())?;
    let mut change = SetAppTelemetry::default();
    change.headers =
        (args.no_headers || !values.is_empty()).then(|| args.header.into_iter().zip(values).collect());
    change.endpoint = args.endpoint;
    change.image = args.image;
    change.executable = args.executable;
    if !args.new_token && client.app_telemetry().await?.endpoint.is_some() {
        return Ok(client.set_app_telemetry(&change).await?);
    }
    let mut token = NewAgentToken::default();
    token.label = "app telemetry".to_owned();
    token.agent_expiry_seconds = Some(AGENT_EXPIRY_SECONDS);
    token.agent_labels.insert("role".to_owned(), "app-telemetry".to_owned());
    let token = client.create_agent_token(&token).await?;
    change.enrolment_token = Some(token.token);
    let result = client.set_app_telemetry(&change).await;
    // After any other failure, the server may have stored the token.
    if matches!(&result, Err(api::ClientError::Problem(it)) if it.status < 500) {
        let _ = client.revoke_token(&token.item.id).await;
    }
    Ok(result?)
}

fn details(settings: &AppTelemetry) -> String {
    let next = match (&settings.endpoint, settings.projects.is_empty()) {
        (None, _) => "Set a backend: muster telemetry set --endpoint URL",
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
    format!("{}\n\n{next}", key_value_lines(&lines))
}
