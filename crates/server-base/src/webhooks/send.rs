//! One delivery attempt: the payload, its Standard Webhooks signature and the HTTP request.

use std::net::SocketAddr;
use std::time::Duration;

use aws_lc_rs::hmac;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use reqwest::StatusCode;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use serde::{Deserialize, Serialize};
use serde_json::json;
use store::webhooks::{Delivery, Webhook};

use crate::clock;
use crate::http::context::Context;

const TIMEOUT: Duration = Duration::from_secs(15);

/// The sealed part of a webhook.
#[derive(Serialize, Deserialize)]
pub(super) struct Endpoint {
    pub(super) url: String,
    pub(super) key: [u8; 32],
}

/// The `webhook-id` header. The time keeps it unique after a restore.
pub(super) fn message_id(delivery: &Delivery) -> String {
    format!("msg_{}_{}", delivery.created_at.0, delivery.number)
}

/// Sends a delivery once and returns it with the result. Schedules no retry.
pub(super) async fn attempt(context: &Context, delivery: Delivery) -> Delivery {
    let attempted_at = Some(clock::now());
    let (status, error) = match post(context, &delivery).await {
        Ok(status) if status.is_success() => (Some(status), None),
        Ok(status) if status.is_redirection() => {
            (Some(status), Some(format!("HTTP {status}; redirects are not followed")))
        }
        Ok(status) => (Some(status), Some(format!("HTTP {status}"))),
        Err(error) => (None, Some(error)),
    };
    let (status, attempts) = (status.map(|it| it.as_u16()), delivery.attempts + 1);
    Delivery { due_at: None, attempts, attempted_at, status, error, ..delivery }
}

async fn post(context: &Context, delivery: &Delivery) -> Result<StatusCode, String> {
    let name = Webhook::sealed_as(&delivery.webhook);
    let sealed = context.store.secret(&name).await.map_err(|error| error.to_string())?;
    let opened = context.sealer.open(&name, &sealed.ok_or("the webhook was deleted")?);
    let Endpoint { url, key } = serde_json::from_slice(&opened.map_err(|error| error.to_string())?)
        .map_err(|_| format!("the secret {name} is corrupt"))?;
    let (id, seconds) = (message_id(delivery), clock::now().0 / 1000);
    let body = payload(delivery, &context.about.public_url);
    let request = client(url.starts_with("https:"))
        .map_err(describe)?
        .post(url)
        .header("content-type", "application/json")
        .header("user-agent", format!("muster/{}", context.about.version))
        .header("webhook-signature", signature(&key, &id, seconds, &body))
        .header("webhook-timestamp", seconds)
        .header("webhook-id", id);
    Ok(request.body(body).send().await.map_err(describe)?.status())
}

fn payload(delivery: &Delivery, server: &str) -> String {
    // Slack reads `<...>` as a link or a mention, and the text can quote an agent.
    let text = delivery.text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    let timestamp = clock::rfc3339(delivery.created_at);
    json!({"type": delivery.event, "timestamp": timestamp, "server": server, "text": text, "data": delivery.data})
        .to_string()
}

fn signature(key: &[u8], id: &str, seconds: i64, body: &str) -> String {
    let tag =
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), format!("{id}.{seconds}.{body}").as_bytes());
    format!("v1,{}", STANDARD.encode(tag))
}

/// Built per request: events are rare, and a CA added to the system takes effect without a restart.
fn client(tls: bool) -> reqwest::Result<reqwest::Client> {
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let builder = reqwest::Client::builder()
        .dns_resolver(Resolver)
        .redirect(reqwest::redirect::Policy::none())
        .timeout(TIMEOUT);
    // Plain HTTP must work on a machine without CA certificates.
    if tls { builder } else { builder.tls_certs_only([]) }.build()
}

/// The root cause, without the URL.
fn describe(error: reqwest::Error) -> String {
    if error.is_timeout() {
        return format!("no response within {} s", TIMEOUT.as_secs());
    }
    let error = error.without_url();
    let causes = std::iter::successors(Some(&error as &dyn std::error::Error), |it| it.source());
    causes.last().map(ToString::to_string).unwrap_or_default()
}

/// DNS resolution without libc.
struct Resolver;

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(async move {
            let found = outbound::dns::addresses(name.as_str()).await?;
            Ok(Box::new(found.into_iter().map(|address| SocketAddr::new(address, 0))) as Addrs)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_cannot_mention_a_slack_channel() {
        let delivery = Delivery { text: "<!channel> & co".to_owned(), ..Delivery::default() };
        assert!(payload(&delivery, "").contains(r#""text":"&lt;!channel&gt; &amp; co""#));
    }
}
