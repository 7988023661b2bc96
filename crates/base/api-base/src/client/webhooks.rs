//! Client methods for webhooks.

use reqwest::Method;

use super::{Client, ClientError, percent_encode};
use crate::webhooks::{CreatedWebhook, NewWebhook, WebhookDelivery, WebhookDeliveryList, WebhookList};

impl Client {
    /// `GET /webhooks`.
    pub async fn webhooks(&self) -> Result<WebhookList, ClientError> {
        self.get("/webhooks").await
    }

    /// `POST /webhooks`.
    pub async fn create_webhook(&self, new: &NewWebhook) -> Result<CreatedWebhook, ClientError> {
        self.send(Method::POST, "/webhooks", Some(new)).await
    }

    /// `DELETE /webhooks/{name}`.
    pub async fn delete_webhook(&self, name: &str) -> Result<(), ClientError> {
        self.delete(&format!("/webhooks/{}", percent_encode(name))).await
    }

    /// `POST /webhooks/{name}/test`.
    pub async fn test_webhook(&self, name: &str) -> Result<WebhookDelivery, ClientError> {
        self.send(Method::POST, &format!("/webhooks/{}/test", percent_encode(name)), None::<&()>).await
    }

    /// `GET /webhooks/{name}/deliveries`.
    pub async fn webhook_deliveries(&self, name: &str) -> Result<WebhookDeliveryList, ClientError> {
        self.get(&format!("/webhooks/{}/deliveries", percent_encode(name))).await
    }
}
