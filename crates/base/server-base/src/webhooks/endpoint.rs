//! The sealed part of a webhook or an alert channel: its address and credentials.

use api_base::alerts::ChannelDestination;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use model::alert::ChannelKind;
use serde::{Deserialize, Serialize};
use store::SealedSecret;
use store::webhooks::Webhook;
use url::Url;

use super::mail::Mailer;
use crate::http::context::Context;
use crate::http::problem::ApiError;

const MAX_URL_LEN: usize = 4096;
const PAGERDUTY_URL: &str = "https://events.pagerduty.com/v2/enqueue";

#[derive(Serialize, Deserialize)]
pub(crate) struct Endpoint {
    pub(super) url: String,
    pub(super) key: [u8; 32],
    /// Absent for a webhook that receives events.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) channel: Option<(ChannelKind, ChannelDestination)>,
}

impl Endpoint {
    /// Creates an HTTP endpoint with a new signing key. Also returns the URL's origin.
    pub(super) fn http(url: &str) -> Result<(Self, String), ApiError> {
        let parsed = Url::parse(model::text::trim(url))
            .ok()
            .filter(|it| matches!(it.scheme(), "http" | "https") && url.len() <= MAX_URL_LEN);
        let url = parsed.ok_or_else(|| {
            invalid("url", &format!("expected an http:// or https:// URL of at most {MAX_URL_LEN} bytes"))
        })?;
        let key = crate::random::bytes().map_err(|error| ApiError::internal(&error))?;
        Ok((Self { url: url.to_string(), key, channel: None }, url.origin().ascii_serialization()))
    }

    /// Validates a channel's destination. Also returns the part of it that may be shown.
    pub(crate) fn for_channel(
        kind: ChannelKind,
        mut destination: ChannelDestination,
    ) -> Result<(Self, String), ApiError> {
        use ChannelKind::{Mail, Ntfy, PagerDuty};
        // Without a user, the secret is a token. A password may end in a space.
        if destination.username.is_none() {
            destination.secret = destination.secret.map(|token| model::text::trim(&token).to_owned());
        }
        let unused = [
            ("username", destination.username.is_some() && !matches!(kind, Mail | Ntfy)),
            ("secret", destination.secret.is_some() && !matches!(kind, Mail | Ntfy | PagerDuty)),
            ("from", destination.from.is_some() && kind != Mail),
            ("to", !destination.to.is_empty() && kind != Mail),
            ("ca_pem", destination.ca_pem.is_some() && kind != Mail),
        ];
        if let Some((field, _)) = unused.into_iter().find(|(_, is_unused)| *is_unused) {
            return Err(invalid(field, &format!("a {} channel does not use `{field}`", kind.as_str())));
        }
        if destination.secret.as_deref().is_none_or(str::is_empty)
            && (kind == PagerDuty || destination.username.is_some())
        {
            let credential = if kind == PagerDuty { "integration key" } else { "user's password" };
            return Err(invalid("secret", &format!("the {credential} is required as the secret")));
        }
        let (endpoint, summary) = match kind {
            Mail => {
                let summary =
                    Mailer::new(&destination).map_err(|(field, detail)| invalid(field, detail))?.to_string();
                (Self { url: String::new(), key: [0; 32], channel: None }, summary)
            }
            PagerDuty if destination.url.is_empty() => Self::http(PAGERDUTY_URL)?,
            _ => Self::http(&destination.url)?,
        };
        if kind == Ntfy && super::payloads::ntfy_topic(&endpoint.url).is_none() {
            return Err(invalid("url", "expected the URL of a topic, such as https://ntfy.sh/TOPIC"));
        }
        Ok((Self { channel: Some((kind, destination)), ..endpoint }, summary))
    }

    /// Returns the signing key in the format that Standard Webhooks libraries expect.
    pub(crate) fn signing_secret(&self) -> String {
        format!("whsec_{}", STANDARD.encode(self.key))
    }

    pub(crate) fn seal(&self, context: &Context, webhook: &str) -> Result<SealedSecret, ApiError> {
        let sealed = context
            .sealer
            .seal(&Webhook::secret_name(webhook), serde_json::json!(self).to_string().as_bytes());
        sealed.map_err(|error| ApiError::internal(&error))
    }

    pub(super) async fn open(context: &Context, webhook: &str) -> Result<Self, String> {
        let name = Webhook::secret_name(webhook);
        let sealed = context.store.secret(&name).await.map_err(|error| error.to_string())?;
        let opened = context.sealer.open(&name, &sealed.ok_or("the webhook was deleted")?);
        serde_json::from_slice(&opened.map_err(|error| error.to_string())?)
            .map_err(|_| format!("the secret {name} is corrupt"))
    }
}

fn invalid(field: &str, detail: &str) -> ApiError {
    ApiError::unprocessable(Some(field.to_owned()), detail)
}
