//! The stored state of the public certificate, which the leader writes, and other servers and `doctor` read.

use hosting_model::hosting::ingress::{Certificate, Order};
use model::WallTime;
use serde::{Deserialize, Serialize};
use server_base::clock::{self, rfc3339};
use store::{SealedSecret, Store, StoreError};

/// The setting that holds the [`Record`].
pub(crate) const SETTING: &str = "public_certificate";
/// The secret that holds the certificate's key.
pub(super) const KEY: &str = "public_certificate_key";

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Record {
    /// Where the certificate is served; `None` while `--acme` is off.
    pub(super) url: Option<String>,
    pub(super) certificate: Option<Certificate>,
    /// The failures since the last certificate, and their backoff.
    pub(super) order: Order,
    /// A hash of the settings that those failures occurred with.
    pub(super) settings: String,
    /// While an order is open, the thumbprint that answers its challenge.
    pub(super) thumbprint: Option<String>,
    /// Why the leader cannot serve the certificate.
    pub(super) serve_error: Option<String>,
}

/// How the public certificate stands, as a sentence.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Health {
    Valid(String),
    Pending(String),
    /// The certificate is still valid, but its renewal failed.
    Expiring(String),
    Failed(String),
}

impl Record {
    /// A record that cannot be read is ordered again.
    pub(crate) fn parse(text: Option<&str>) -> Self {
        text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    /// `None` while `--acme` is off.
    pub(crate) fn health(&self, now: WallTime) -> Option<Health> {
        let url = self.url.as_ref()?;
        let expiry = self.certificate.as_ref().map(|it| it.not_after);
        let retry = match self.thumbprint {
            Some(_) => "Another attempt is in progress".to_owned(),
            None => format!("The next attempt is at {}", rfc3339(self.order.due_at)),
        };
        let failure = self.order.error.as_ref().map(|error| format!("{error}. {retry}."));
        Some(match (&self.serve_error, expiry, failure) {
            (Some(error), ..) => Health::Failed(format!("{url} is not served: {error}.")),
            (None, Some(at), failure) if at <= now => {
                let failure = failure.unwrap_or_else(|| "it has not been renewed yet.".to_owned());
                Health::Failed(format!("The certificate of {url} expired at {}: {failure}", rfc3339(at)))
            }
            (None, Some(at), Some(failure)) => Health::Expiring(format!(
                "The certificate of {url} expires at {} and was not renewed: {failure}",
                rfc3339(at)
            )),
            (None, Some(at), None) => {
                Health::Valid(format!("{url} has a certificate until {}.", rfc3339(at)))
            }
            (None, None, Some(failure)) => Health::Failed(format!("{url} has no certificate: {failure}")),
            (None, None, None) => Health::Pending(format!("The first order for {url} is in progress.")),
        })
    }
}

/// A record and the text that it was read from.
pub(crate) struct Stored {
    pub(crate) record: Record,
    text: Option<String>,
}

impl Stored {
    pub(crate) async fn load(store: &Store) -> Result<Self, StoreError> {
        let text = store.setting(SETTING).await?;
        Ok(Self { record: Record::parse(text.as_deref()), text })
    }

    /// Stores the record if it has changed, together with a new key. Returns `false` if another server wrote first.
    pub(super) async fn save(
        &mut self,
        store: &Store,
        key: Option<SealedSecret>,
    ) -> Result<bool, StoreError> {
        if self.record == Record::parse(self.text.as_deref()) {
            return Ok(true);
        }
        let text = serde_json::to_string(&self.record).unwrap_or_default();
        let key = key.map(|key| (KEY, key, clock::now()));
        store.swap_setting(SETTING, self.text.replace(text.clone()), text, key).await
    }
}

/// Records that `--acme` is off. The certificate stays, so that turning it on again costs no order.
pub(crate) async fn disable(store: &Store) -> Result<(), StoreError> {
    let mut stored = Stored::load(store).await?;
    stored.record.url = None;
    stored.save(store, None).await.map(drop)
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn a_certificate_is_valid_only_while_it_is_served_unexpired_and_renewable() {
        let certificate = Certificate {
            id: hosting_core::domains::certificates::new_id(),
            names: vec!["a.test".to_owned()],
            chain_pem: String::new(),
            issuer: String::new(),
            acme_directory: None,
            not_before: WallTime(0),
            not_after: WallTime(10),
            created_at: WallTime(0),
            suggested_renewal: None,
        };
        let mut record = Record::parse(Some("damaged"));
        let health = |record: &Record, now| {
            Record::parse(Some(&serde_json::to_string(record).unwrap())).health(WallTime(now))
        };
        assert_eq!(health(&record, 5), None);
        record.url = Some("https://a.test".to_owned());
        assert!(matches!(health(&record, 5), Some(Health::Pending(_))));
        record.certificate = Some(certificate);
        assert!(matches!(health(&record, 5), Some(Health::Valid(_))));
        assert!(matches!(health(&record, 10), Some(Health::Failed(text)) if text.contains("expired")));
        record.order.error = Some("no answer".to_owned());
        assert!(matches!(health(&record, 5), Some(Health::Expiring(text)) if text.contains("no answer")));
        record.serve_error = Some("port in use".to_owned());
        assert!(matches!(health(&record, 5), Some(Health::Failed(text)) if text.contains("port in use")));
    }
}
