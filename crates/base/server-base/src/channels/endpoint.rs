//! The sealed part of a webhook or an alert channel: its address and credentials.

use api_base::alerts::ChannelDestination;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use model::alert::ChannelKind;
use model::alert::notify::sanitize_line;
use serde::{Deserialize, Serialize};
use store::SealedSecret;
use store::channels::secret_name;
use url::{Position, Url};

use super::mail::Mailer;
use crate::http::context::Context;
use crate::http::problem::ApiError;

const MAX_URL_LEN: usize = 4096;
/// Shorter parts of a URL are ordinary words more often than credentials.
const MIN_URL_SECRET_LEN: usize = 8;
const PAGERDUTY_URL: &str = "https://events.pagerduty.com/v2/enqueue";

#[derive(Serialize, Deserialize)]
pub(super) struct Endpoint {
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
    pub(super) fn for_channel(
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

    /// Whether a message to `other` would reach nobody new.
    pub(super) fn has_recipients_of(&self, other: &Self) -> bool {
        self.url == other.url
            && self.channel.as_ref().zip(other.channel.as_ref()).is_some_and(|((kind, old), (_, new))| {
                new.to.iter().all(|address| old.to.contains(address))
                    && (*kind != ChannelKind::PagerDuty || old.secret == new.secret)
            })
    }

    /// Makes one short line of an error, without this endpoint's credentials: a peer may quote the request.
    pub(super) fn mask(&self, error: &str) -> String {
        let mut secrets = Vec::new();
        if let Ok(url) = Url::parse(&self.url) {
            let parts = url[Position::BeforePath..].split(['/', '?', '&', '=']).map(str::to_owned);
            let decoded = url.query_pairs().map(|(_, value)| value.into_owned());
            secrets.extend(parts.chain(decoded).filter(|part| part.len() >= MIN_URL_SECRET_LEN));
            secrets.extend(Some(url.path().to_owned()).filter(|path| path.len() > 1));
            secrets.extend(url.password().map(str::to_owned));
        }
        if let Some((_, ChannelDestination { username, secret: Some(secret), .. })) = &self.channel {
            secrets.push(secret.clone());
            secrets.extend(username.iter().map(|user| STANDARD.encode(format!("{user}:{secret}"))));
        }
        secrets.retain(|secret| !secret.is_empty());
        secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
        let masked = secrets.iter().fold(error.to_owned(), |text, secret| text.replace(secret, redact::MASK));
        sanitize_line(&redact::redact_message(&masked).split_whitespace().collect::<Vec<_>>().join(" "))
    }

    /// Returns the signing key in the format that Standard Webhooks libraries expect.
    pub(super) fn signing_secret(&self) -> String {
        format!("whsec_{}", STANDARD.encode(self.key))
    }

    pub(super) fn seal(&self, context: &Context, key: &str) -> Result<SealedSecret, ApiError> {
        let sealed = context.sealer.seal(&secret_name(key), serde_json::json!(self).to_string().as_bytes());
        sealed.map_err(|error| ApiError::internal(&error))
    }

    pub(super) async fn open(context: &Context, key: &str) -> Result<Self, String> {
        let name = secret_name(key);
        let sealed = context.store.secret(&name).await.map_err(|error| error.to_string())?;
        let opened = context.sealer.open(&name, &sealed.ok_or("the channel was deleted")?);
        serde_json::from_slice(&opened.map_err(|error| error.to_string())?)
            .map_err(|_| format!("the secret {name} is corrupt"))
    }
}

pub(super) fn invalid(field: &str, detail: &str) -> ApiError {
    ApiError::unprocessable(Some(field.to_owned()), detail)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_keeps_its_reason_and_loses_the_credentials() {
        let destination = ChannelDestination {
            url: "http://127.0.0.1/hooks/T0123456789?sig=abc%2Fdefghi".to_owned(),
            secret: Some("R0123".to_owned()),
            ..ChannelDestination::default()
        };
        let Ok((endpoint, _)) = Endpoint::for_channel(ChannelKind::PagerDuty, destination) else { panic!() };
        let masked = endpoint.mask("no \\/hooks\\/T0123456789 for\r\nR0123 or abc/defghi");
        assert_eq!(masked, "no \\/hooks\\/<redacted> for <redacted> or <redacted>");
        let refusal = r#"HTTP 400 Bad Request: {"status":"invalid event","errors":["Invalid routing key"]}"#;
        assert_eq!(endpoint.mask(refusal), refusal);
        assert_eq!(endpoint.mask(&"long ".repeat(1_000)).len(), 300);
    }
}
