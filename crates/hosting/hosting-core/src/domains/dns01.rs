//! Fulfils ACME orders for names in the DNS provider's zones. An attempt is assigned to the primary like any other, but
//! is not sent to it. Each TXT record is stored before it is published, so that it is removed even after a crash.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use host_proto::Secret;
use host_proto::desired::{Acme, AcmeOrder};
use host_proto::id::HostId;
use host_proto::message::{CertFailed, CertFailure, CertIssued};
use hosting_model::hosting::ingress::{DnsKind, DnsProvider, TxtRecord};
use hosting_store::ingress::IngressWrite;
use ingress::acme::dns::{self, PendingOrder, Provider, record_name, rfc2136};
use model::RunningTime;
use server_base::{clock, error_chain};
use store::StoreError;

use super::snapshot::Snapshot;
use super::{Ingress, TICK_INTERVAL, certificates};

/// Delay before retrying a failed record removal.
const REMOVAL_RETRY_DELAY: Duration = Duration::from_mins(10);
/// Record age after which removal is abandoned.
const REMOVAL_TIMEOUT: Duration = Duration::from_hours(7 * 24);

pub fn connect(settings: &DnsProvider, secret: Secret) -> Result<Provider, &'static str> {
    let (endpoint, key_name) = (settings.endpoint.clone(), settings.key_name.clone());
    Ok(match settings.kind {
        DnsKind::Rfc2136 => {
            Provider::Rfc2136(endpoint, rfc2136::Key::new(&key_name, secret.expose())?.into())
        }
        DnsKind::Cloudflare => Provider::Cloudflare(endpoint, secret),
        DnsKind::Hook => Provider::Hook(endpoint, key_name, secret),
    })
}

impl Ingress {
    /// Background task that solves DNS-01 challenges.
    pub async fn solve_dns_challenges(self: Arc<Self>) {
        let mut removal_at = RunningTime::default();
        loop {
            server_base::tasks::tick(TICK_INTERVAL).await;
            if let Err(error) = Box::pin(self.dns_round(&mut removal_at)).await {
                tracing::error!("cannot carry out DNS-01 orders: {error}", error = error_chain(&error));
            }
        }
    }

    /// Removes the records of earlier rounds, then attempts one order per record name: a hook may keep only one value.
    async fn dns_round(&self, removal_at: &mut RunningTime) -> Result<(), StoreError> {
        let snapshot = self.snapshot().await?;
        let Some(settings) = &snapshot.rows.settings.dns else { return Ok(()) };
        let mut orders = BTreeMap::new();
        for order in snapshot.rows.orders.iter().filter(|it| settings.zone_of(&it.name).is_some()) {
            if let Some(attempt) = snapshot.attempt(order) {
                orders.entry(record_name(&order.name)).or_insert(attempt);
            }
        }
        if orders.is_empty() && (snapshot.rows.txt_records.is_empty() || clock::now() < *removal_at) {
            return Ok(());
        }
        let secret = snapshot.rows.dns_secret.as_ref();
        let secret = secret.and_then(|it| certificates::open(&self.sealer, DnsProvider::SEALED_AS, it));
        let provider = secret.and_then(|it| connect(settings, it).ok());
        let is_clean = self.remove_records(&snapshot, settings, provider.as_ref()).await?;
        *removal_at = if is_clean || !orders.is_empty() {
            clock::now()
        } else {
            clock::now().after(REMOVAL_RETRY_DELAY)
        };
        let solver = snapshot.account(&self.sealer).zip(provider);
        let attempts =
            orders.values().map(|(host, order)| self.attempt(settings, solver.as_ref(), host, order));
        join_all(attempts).await.into_iter().collect()
    }

    async fn attempt(
        &self,
        settings: &DnsProvider,
        solver: Option<&(Acme, Provider)>,
        host: &HostId,
        order: &AcmeOrder,
    ) -> Result<(), StoreError> {
        let result = match solver {
            Some((acme, provider)) => self.obtain(settings, acme, provider, order).await,
            None => Err(CertFailed {
                cert_id: order.cert_id.clone(),
                code: CertFailure::DnsMismatch,
                message: "cannot decrypt the DNS provider's secret or the ACME key; see the server log"
                    .to_owned(),
                retry_after_ms: 0,
            }),
        };
        self.handle_result(host, result).await
    }

    async fn obtain(
        &self,
        settings: &DnsProvider,
        acme: &Acme,
        provider: &Provider,
        order: &AcmeOrder,
    ) -> Result<CertIssued, CertFailed> {
        let pending = PendingOrder::begin(acme, order).await?;
        if let Some(value) = pending.value.clone() {
            let record = TxtRecord { name: record_name(&order.name), value, created_at: clock::now() };
            let txt = dns::TxtRecord {
                zone: settings.zone_of(&order.name).unwrap_or_default(),
                name: &record.name,
                value: &record.value,
            };
            let published = match self.write(IngressWrite::AddTxtRecord(record.clone())).await {
                Ok(()) => provider.publish(txt, &settings.name_servers).await,
                Err(error) => Err(error.to_string()),
            };
            if let Err(error) = published {
                return Err(pending.abandon(error));
            }
        }
        pending.finish().await
    }

    /// Removes the stored TXT records and returns whether all were removed. Stops at the first failure, which would
    /// probably affect the other records too.
    async fn remove_records(
        &self,
        snapshot: &Snapshot,
        settings: &DnsProvider,
        provider: Option<&Provider>,
    ) -> Result<bool, StoreError> {
        for record @ TxtRecord { name, value, created_at } in &snapshot.rows.txt_records {
            let zone = settings.zone_of(name).filter(|_| clock::now() < created_at.after(REMOVAL_TIMEOUT));
            match zone.zip(provider) {
                None => tracing::warn!(
                    "cannot remove the TXT record {name} with the value {value}; delete it by hand"
                ),
                Some((zone, provider)) => {
                    if let Err(error) = provider.remove(dns::TxtRecord { zone, name, value }).await {
                        tracing::warn!("{error}");
                        return Ok(false);
                    }
                }
            }
            self.write(IngressWrite::RemoveTxtRecord(record.clone())).await?;
        }
        Ok(true)
    }

    async fn write(&self, write: IngressWrite) -> Result<(), StoreError> {
        self.update(|_| Ok((vec![write], None))).await
    }
}
