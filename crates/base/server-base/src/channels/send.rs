//! One delivery attempt: the request for the endpoint's kind, and a webhook's Standard Webhooks signature.

use aws_lc_rs::hmac;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use model::alert::ChannelKind;
use model::alert::notify::Message;
use model::alert::retry::Fault;
use reqwest::RequestBuilder;
use serde_json::{Value, json};
use store::outbox::Delivery;

use super::endpoint::Endpoint;
use super::mail::Mailer;
use super::payloads;
use super::response::{self, Rejection};
use crate::clock;
use crate::http::context::Context;
use crate::http::outgoing::{client, describe};

/// The `webhook-id` header. The time keeps it unique after a restore.
pub(super) fn message_id(delivery: &Delivery) -> String {
    format!("msg_{}_{}", delivery.created_at.0, delivery.number)
}

/// Sends a delivery once and returns it with the result. Schedules no retry.
pub(super) async fn attempt(context: &Context, mut delivery: Delivery) -> (Delivery, Option<Fault>) {
    let _hold = crate::simulation::hold_clock();
    delivery.attempts += 1;
    delivery.attempted_at = Some(clock::now());
    let result = match Endpoint::open(context, &delivery.channel).await {
        Ok(endpoint) => send(context, &endpoint, &mut delivery)
            .await
            .map_err(|rejection| Rejection { reason: endpoint.mask(&rejection.reason), ..rejection }),
        Err(error) => Err(error.into()),
    };
    let (status, error, fault) = match result {
        Ok(status) => (Some(status), None, None),
        Err(Rejection { status, fault, reason }) => (status, Some(reason), Some(fault)),
    };
    (Delivery { due_at: None, status, error, ..delivery }, fault)
}

async fn send(context: &Context, endpoint: &Endpoint, delivery: &mut Delivery) -> Result<u16, Rejection> {
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let url = endpoint.url.as_str();
    let Some((kind, destination)) = &endpoint.channel else {
        return send_request(signed_request(context, endpoint, delivery)?, delivery).await;
    };
    let message: Message =
        serde_json::from_value(delivery.data.clone()).map_err(|_| "the message is corrupt")?;
    let link = format!("{}{}", context.console_url(), message.path.as_deref().unwrap_or("/alerts"));
    let json = |url: &str, body: Value| post(context, url).map(|it| it.body(body.to_string()));
    let request = match kind {
        ChannelKind::Mail => {
            let mailer = Mailer::new(destination).map_err(|(_, detail)| detail)?;
            return mailer.send(delivery, &message, &link).await;
        }
        ChannelKind::Webhook => signed_request(context, endpoint, delivery)?,
        ChannelKind::Slack => json(url, payloads::slack(&message, &link))?,
        ChannelKind::Teams => json(url, payloads::teams(&message, &link))?,
        ChannelKind::Discord => {
            // Without `wait`, Discord reports success for a message that it drops.
            let url =
                url::Url::parse_with_params(url, [("wait", "true")]).map_err(|error| error.to_string())?;
            json(url.as_str(), payloads::discord(&message, &link))?
        }
        ChannelKind::Ntfy => {
            let (url, topic) = payloads::ntfy_topic(url).ok_or("the URL has no topic")?;
            let request = json(url.as_str(), payloads::ntfy(&message, &link, &topic))?;
            match (&destination.username, &destination.secret) {
                (Some(user), password) => request.basic_auth(user, password.as_ref()),
                (None, Some(token)) => request.bearer_auth(token),
                (None, None) => request,
            }
        }
        ChannelKind::PagerDuty => json(
            url,
            payloads::pagerduty(&message, &link, destination.secret.as_deref().unwrap_or_default()),
        )?,
    };
    send_request(request, delivery).await
}

fn post(context: &Context, url: &str) -> Result<RequestBuilder, String> {
    let request = client(url.starts_with("https:")).map_err(describe)?.post(url);
    Ok(request
        .header("content-type", "application/json")
        .header("user-agent", format!("muster/{}", context.info.version)))
}

fn signed_request(
    context: &Context,
    endpoint: &Endpoint,
    delivery: &Delivery,
) -> Result<RequestBuilder, String> {
    let (id, seconds) = (message_id(delivery), clock::wall().0 / 1000);
    let body = payload(delivery, context.console_url());
    Ok(post(context, &endpoint.url)?
        .header("webhook-signature", signature(&endpoint.key, &id, seconds, &body))
        .header("webhook-timestamp", seconds)
        .header("webhook-id", id)
        .body(body))
}

async fn send_request(request: RequestBuilder, delivery: &Delivery) -> Result<u16, Rejection> {
    response::read(request.send().await.map_err(describe)?, delivery.attempts).await
}

fn payload(delivery: &Delivery, server: &str) -> String {
    let text = payloads::slack_escape(&delivery.text);
    let timestamp = clock::rfc3339(delivery.created_at);
    json!({"type": delivery.event, "timestamp": timestamp, "server": server, "text": text, "data": delivery.data})
        .to_string()
}

fn signature(key: &[u8], id: &str, seconds: i64, body: &str) -> String {
    let tag =
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), format!("{id}.{seconds}.{body}").as_bytes());
    format!("v1,{}", STANDARD.encode(tag))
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
