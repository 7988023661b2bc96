//! One delivery attempt: the request for the endpoint's kind, and a webhook's Standard Webhooks signature.

use aws_lc_rs::hmac;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use model::alert::ChannelKind;
use model::alert::notify::Message;
use reqwest::{RequestBuilder, StatusCode};
use serde_json::{Value, json};
use store::webhooks::Delivery;

use super::endpoint::Endpoint;
use super::mail::Mailer;
use super::payloads;
use crate::clock;
use crate::http::context::Context;
use crate::http::outgoing::{client, describe};

/// The `webhook-id` header. The time keeps it unique after a restore.
pub(super) fn message_id(delivery: &Delivery) -> String {
    format!("msg_{}_{}", delivery.created_at.0, delivery.number)
}

/// Sends a delivery once and returns it with the result. Schedules no retry.
pub(super) async fn attempt(context: &Context, delivery: Delivery) -> Delivery {
    let attempted_at = Some(clock::now());
    let (status, error) = match send(context, &delivery).await {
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

async fn send(context: &Context, delivery: &Delivery) -> Result<StatusCode, String> {
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let endpoint = Endpoint::open(context, &delivery.webhook).await?;
    let (url, link) = (endpoint.url.as_str(), format!("{}/alerts", context.info.public_url));
    let Some((kind, destination)) = &endpoint.channel else {
        return send_request(signed_request(context, &endpoint, delivery)?).await;
    };
    let message: Message =
        serde_json::from_value(delivery.data.clone()).map_err(|_| "the message is corrupt")?;
    let json = |url: &str, body: Value| post(context, url).map(|it| it.body(body.to_string()));
    let request = match kind {
        ChannelKind::Mail => {
            // SMTP reports success with 2xx as well.
            let code = Mailer::new(destination)
                .map_err(|(_, detail)| detail)?
                .send(delivery, &message, &link)
                .await?;
            return StatusCode::from_u16(code).map_err(|error| error.to_string());
        }
        ChannelKind::Webhook => signed_request(context, &endpoint, delivery)?,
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
    send_request(request).await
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
    let (id, seconds) = (message_id(delivery), clock::now().0 / 1000);
    let body = payload(delivery, &context.info.public_url);
    Ok(post(context, &endpoint.url)?
        .header("webhook-signature", signature(&endpoint.key, &id, seconds, &body))
        .header("webhook-timestamp", seconds)
        .header("webhook-id", id)
        .body(body))
}

async fn send_request(request: RequestBuilder) -> Result<StatusCode, String> {
    Ok(request.send().await.map_err(describe)?.status())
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
