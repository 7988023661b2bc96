//! /api/v1/webhooks: signed HTTP notifications about failures.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::states;
use crate::status::Condition;

/// A webhook. Its URL may hold a credential, so only the origin is shown.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Webhook {
    /// Webhook name.
    pub name: String,
    /// Scheme, host and port of the URL.
    pub origin: String,
    /// The event types that it receives; empty means all.
    pub events: Vec<String>,
    /// User who created the webhook.
    pub created_by: String,
    /// Creation time (RFC 3339).
    pub created_at: String,
    /// The latest delivery.
    #[schema(required)]
    pub last_delivery: Option<WebhookDelivery>,
    /// Whether it accepts deliveries.
    #[serde(default)]
    pub conditions: Vec<Condition>,
}

/// A list of webhooks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WebhookList {
    /// Sorted by name.
    pub items: Vec<Webhook>,
    /// The event types that a webhook can subscribe to.
    pub event_types: Vec<String>,
}

/// Body of `POST /webhooks`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewWebhook {
    /// Up to 63 letters, digits, `-` and `_`.
    pub name: String,
    /// An http or https URL.
    pub url: String,
    /// The event types to send; empty means all.
    #[serde(default)]
    pub events: Vec<String>,
}

impl std::fmt::Debug for NewWebhook {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NewWebhook").field("name", &self.name).finish_non_exhaustive()
    }
}

/// A webhook with its signing secret, which is shown only once.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CreatedWebhook {
    /// The webhook.
    pub item: Webhook,
    /// `whsec_` and the HMAC key in base64.
    pub secret: String,
}

impl std::fmt::Debug for CreatedWebhook {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CreatedWebhook").field("item", &self.item).finish_non_exhaustive()
    }
}

/// The delivery of one event to one webhook.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WebhookDelivery {
    /// The `webhook-id` header, the same for every attempt.
    pub id: String,
    /// The event type.
    pub event: String,
    /// Description of the event.
    pub text: String,
    /// `pending`, `delivered` or `failed`.
    #[schema(value_type = states::DeliveryState)]
    pub state: String,
    /// When the event happened (RFC 3339).
    pub created_at: String,
    /// Attempts so far.
    pub attempts: u32,
    /// The last attempt (RFC 3339).
    #[schema(required)]
    pub attempted_at: Option<String>,
    /// The next attempt (RFC 3339).
    #[schema(required)]
    pub next_attempt_at: Option<String>,
    /// The HTTP status or SMTP reply code of the last attempt.
    #[schema(required)]
    pub status: Option<u16>,
    /// Why the last attempt failed, with the receiver's reason.
    #[schema(required)]
    pub error: Option<String>,
}

/// A webhook's latest 100 deliveries.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WebhookDeliveryList {
    /// Newest first.
    pub items: Vec<WebhookDelivery>,
}
