//! Validates and seals certificates, completes ACME orders, and stores the ACME account key.

use std::time::Duration;

use host_proto::Secret;
use host_proto::id::{CertificateId, HostId};
use host_proto::message::{CertFailed, CertFailure, CertIssued};
use hosting_model::hosting::ingress::{Certificate, Order};
use hosting_store::Store;
use hosting_store::ingress::{IngressRows, IngressWrite};
use model::WallTime;
use model::alert::Owner;
use model::alert::event::Event;
use scheduler::certificates::{Decision, failed};
use serde_json::json;
use server_base::secrets::Sealer;
use server_base::{clock, error_chain};
use store::{AuditEntry, SealedSecret, StoreError};

use super::Changes;

const ACCOUNT_KEY: &str = "acme-account-key";
/// Number of failed DNS checks at which an event is raised. Earlier failures are expected while a record propagates.
const NOTIFY_AT_CHECK_FAILURES: u32 = 5;

/// The ACME account. Its key lives on the server, so it outlives any primary.
#[derive(Debug)]
pub(super) struct Account {
    sealed: SealedSecret,
    pub(super) thumbprint: String,
}

impl Account {
    /// Creates the key on first use.
    pub(super) async fn load(store: &Store, sealer: &Sealer) -> Result<Option<Self>, StoreError> {
        let mut sealed = store.secret(ACCOUNT_KEY).await?;
        let generate =
            || sealer.seal(ACCOUNT_KEY, ingress::acme::generate_account_key()?.expose().as_bytes()).ok();
        if sealed.is_none()
            && let Some(new) = generate()
        {
            store.put_secret(ACCOUNT_KEY, sealed.insert(new).clone(), clock::now()).await?;
        }
        Ok(sealed.and_then(|sealed| {
            Some(Self {
                thumbprint: ingress::acme::thumbprint(&open(sealer, ACCOUNT_KEY, &sealed)?)?,
                sealed,
            })
        }))
    }

    pub(super) fn key(&self, sealer: &Sealer) -> Option<Secret> {
        open(sealer, ACCOUNT_KEY, &self.sealed)
    }
}

pub(super) fn open(sealer: &Sealer, name: &str, sealed: &SealedSecret) -> Option<Secret> {
    let bytes = sealer
        .open(name, sealed)
        .inspect_err(|error| tracing::error!("cannot decrypt {name}: {error}", error = error_chain(&error)))
        .ok()?;
    Some(Secret::new(String::from_utf8_lossy(&bytes)))
}

pub fn new_id() -> CertificateId {
    CertificateId::generate(clock::wall().0.unsigned_abs(), server_base::random::bytes().unwrap_or_default())
}

pub(super) fn to_write(decision: Decision) -> IngressWrite {
    match decision {
        Decision::Attempt(order, host) => {
            IngressWrite::PutOrder(Order { attempt: Some((new_id(), host)), ..order })
        }
        Decision::Update(order) => IngressWrite::PutOrder(order),
        Decision::Forget(name) => IngressWrite::RemoveOrder(name),
        Decision::Discard(id) => IngressWrite::RemoveCertificate(id),
    }
}

/// Raises an event for each failed attempt in `writes`.
pub(super) async fn raise_failures(
    store: &Store,
    rows: &IngressRows,
    writes: &[IngressWrite],
) -> Result<(), StoreError> {
    for write in writes {
        if let IngressWrite::PutOrder(new @ Order { name, error: Some(reason), .. }) = write
            && let Some(old) = rows.orders.iter().find(|it| it.name == *name)
            && (new.ca_failures > old.ca_failures
                || (new.check_failures == NOTIFY_AT_CHECK_FAILURES
                    && old.check_failures < NOTIFY_AT_CHECK_FAILURES))
        {
            let claims = rows.domains.claims();
            let claim = claims.iter().find(|it| it.domain.name == *name);
            let owner = claim.map_or(Owner::Server, |it| Owner::Project(it.project.project.name.clone()));
            store.raise_event(Event::certificate_failed(name, owner, reason), clock::now()).await?;
        }
    }
    Ok(())
}

/// Validates a certificate and seals its key.
pub fn seal(
    sealer: &Sealer,
    id: CertificateId,
    chain_pem: &str,
    key_pem: &str,
) -> Result<(Certificate, SealedSecret), String> {
    let now = clock::wall();
    let key_pem = model::text::pem(key_pem);
    let valid = ingress::certificate::validate(&model::text::pem(chain_pem), &key_pem, now.0 / 1000)?;
    let certificate = Certificate {
        id,
        names: valid.names,
        chain_pem: valid.chain_pem,
        issuer: valid.issuer,
        acme_directory: None,
        not_before: WallTime(valid.not_before * 1000),
        not_after: WallTime(valid.not_after * 1000),
        created_at: now,
        suggested_renewal: None,
    };
    let key = sealer.seal(&certificate.sealed_as(), key_pem.as_bytes()).map_err(|error| error.to_string())?;
    Ok((certificate, key))
}

/// Returns the changes that store a certificate and remove those from the same source that it supersedes.
pub fn replace(rows: &IngressRows, new: Certificate, key: SealedSecret, entry: &AuditEntry) -> Changes {
    let superseded = |old: &&Certificate| {
        old.acme_directory.is_some() == new.acme_directory.is_some()
            && old.names.iter().all(|it| new.names.contains(it))
    };
    let mut writes: Vec<_> = rows
        .certificates
        .iter()
        .filter(superseded)
        .map(|it| IngressWrite::RemoveCertificate(it.id.clone()))
        .collect();
    let details =
        json!({"names": new.names, "issuer": new.issuer, "not_after": clock::rfc3339(new.not_after)});
    writes.push(IngressWrite::AddCertificate(new, key));
    (writes, Some(entry.with(None, Some(details))))
}

/// Returns the changes for a host's order result. Duplicate results, and results from a host that does not hold the
/// order, are ignored.
pub(super) fn complete_order(
    rows: &IngressRows,
    sealer: &Sealer,
    host: &HostId,
    result: Result<CertIssued, CertFailed>,
) -> Changes {
    let attempt =
        Some((result.as_ref().map_or_else(|it| &it.cert_id, |it| &it.cert_id).clone(), host.clone()));
    let Some(order) = rows.orders.iter().find(|it| it.attempt == attempt) else { return Changes::default() };
    let fail = |code, error: &str, retry_after_ms| {
        tracing::warn!(domain = order.name, "no certificate for {}: {error}", order.name);
        (
            vec![IngressWrite::PutOrder(failed(
                order,
                code,
                error,
                Duration::from_millis(retry_after_ms),
                clock::now(),
            ))],
            None,
        )
    };
    match result.map(|issued| accept(rows, sealer, &order.name, issued)) {
        Ok(Ok(changes)) => changes,
        Ok(Err(reason)) => {
            fail(CertFailure::CaError, &format!("the issued certificate was rejected: {reason}"), 0)
        }
        Err(failure) => fail(failure.code, &failure.message, failure.retry_after_ms),
    }
}

fn accept(rows: &IngressRows, sealer: &Sealer, name: &str, issued: CertIssued) -> Result<Changes, String> {
    let (mut certificate, key) = seal(sealer, issued.cert_id, &issued.chain_pem, issued.key_pem.expose())?;
    if !certificate.covers(name) {
        return Err(format!("it is not valid for {name}"));
    }
    // Additional names in the certificate must not displace the certificates of other domains.
    certificate.names = vec![name.to_owned()];
    certificate.acme_directory = Some(rows.settings.acme_directory.clone());
    tracing::info!(domain = name, "obtained a certificate for {name}");
    let entry = AuditEntry::system(clock::now(), "ingress-certificate.issue", certificate.sealed_as());
    let (mut writes, entry) = replace(rows, certificate, key, &entry);
    writes.push(IngressWrite::RemoveOrder(name.to_owned()));
    Ok((writes, entry))
}
