//! Client methods for alerts, alert rules, silences and channels.

use reqwest::Method;

use super::{Client, ClientError, percent_encode};
use crate::alerts::{
    AlertChannelChange, AlertChannelList, AlertList, AlertRule, AlertRuleChange, AlertRuleList,
    NewAlertChannel, NewSilence, SavedAlertChannel, Silence, SilenceList,
};
use crate::webhooks::WebhookDelivery;

impl Client {
    /// `GET /alerts`.
    pub async fn alerts(&self) -> Result<AlertList, ClientError> {
        self.get("/alerts").await
    }

    /// `GET /alerts/history`.
    pub async fn alert_history(&self, limit: u32) -> Result<AlertList, ClientError> {
        self.get(&format!("/alerts/history?limit={limit}")).await
    }

    /// `GET /alert-rules`.
    pub async fn alert_rules(&self) -> Result<AlertRuleList, ClientError> {
        self.get("/alert-rules").await
    }

    /// `PATCH /alert-rules/{name}`.
    pub async fn change_alert_rule(
        &self,
        name: &str,
        change: &AlertRuleChange,
    ) -> Result<AlertRule, ClientError> {
        self.send(Method::PATCH, &format!("/alert-rules/{}", percent_encode(name)), Some(change)).await
    }

    /// `GET /alert-silences`.
    pub async fn silences(&self) -> Result<SilenceList, ClientError> {
        self.get("/alert-silences").await
    }

    /// `POST /alert-silences`.
    pub async fn create_silence(&self, new: &NewSilence) -> Result<Silence, ClientError> {
        self.send(Method::POST, "/alert-silences", Some(new)).await
    }

    /// `DELETE /alert-silences/{id}`.
    pub async fn delete_silence(&self, id: i64) -> Result<(), ClientError> {
        self.delete(&format!("/alert-silences/{id}")).await
    }

    /// `GET /alert-channels`.
    pub async fn alert_channels(&self) -> Result<AlertChannelList, ClientError> {
        self.get("/alert-channels").await
    }

    /// `POST /alert-channels`.
    pub async fn create_alert_channel(
        &self,
        new: &NewAlertChannel,
    ) -> Result<SavedAlertChannel, ClientError> {
        self.send(Method::POST, "/alert-channels", Some(new)).await
    }

    /// `PATCH /alert-channels/{name}`.
    pub async fn change_alert_channel(
        &self,
        name: &str,
        change: &AlertChannelChange,
    ) -> Result<SavedAlertChannel, ClientError> {
        self.send(Method::PATCH, &format!("/alert-channels/{}", percent_encode(name)), Some(change)).await
    }

    /// `DELETE /alert-channels/{name}`.
    pub async fn delete_alert_channel(&self, name: &str) -> Result<(), ClientError> {
        self.delete(&format!("/alert-channels/{}", percent_encode(name))).await
    }

    /// `POST /alert-channels/{name}/test`.
    pub async fn test_alert_channel(&self, name: &str) -> Result<WebhookDelivery, ClientError> {
        self.send(Method::POST, &format!("/alert-channels/{}/test", percent_encode(name)), None::<&()>).await
    }
}
