//! Creates certificates and tokens, and turns stored ones into offers.

use std::time::Duration;

use bytes::Bytes;
use fleet_model::trust::{CredentialRequest, Issued, Kind, Presented, TrustRecord};
use fleet_plan::OfferedCredential;
use fleet_store::Store;
use fleet_store::trust::ClientCa;
use model::{TokenHash, WallTime};
use opamp_proto::{InstanceUid, wire};
use server_base::ca::{CaError, ClientAuthority};
use server_base::clock;
use server_base::secrets::{SealError, Sealer};
use server_base::{error_chain, random};
use store::{AuditEntry, StoreError};
use zeroize::Zeroizing;

/// Prefix of per-agent tokens.
pub(super) const TOKEN_PREFIX: &str = "mag_";
/// A CA is valid for ten years and is replaced after eight, so no certificate outlives it.
const CA_SIGNING_PERIOD: Duration = Duration::from_secs(8 * 365 * 86_400);

/// Error from issuing a credential.
#[derive(Debug, thiserror::Error)]
pub(super) enum IssueError {
    #[error("a new client CA is needed")]
    NeedsCa,
    #[error(transparent)]
    Ca(#[from] CaError),
    #[error(transparent)]
    Seal(#[from] SealError),
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// The client CAs, and the key that encrypts generated credentials.
#[derive(Debug)]
pub(super) struct Issuer {
    sealer: Sealer,
    /// Ids and PEM, which all offers share.
    certificates: Vec<(i64, Bytes)>,
    signer: Option<(ClientCa, ClientAuthority)>,
}

impl Issuer {
    pub(super) async fn load(store: &Store, sealer: &Sealer) -> Result<Self, StoreError> {
        let all = store.client_cas().await?;
        let certificates = all.iter().map(|ca| (ca.id, ca.certificate.clone().into())).collect();
        let mut signer = None;
        if let Some(ca) = all.into_iter().next() {
            let name = ClientCa::key_name(ca.id);
            let key = store.secret(&name).await?.and_then(|sealed| sealer.open(&name, &sealed).ok());
            let loaded =
                key.and_then(|key| ClientAuthority::load(&ca.certificate, str::from_utf8(&key).ok()?).ok());
            signer = Some((ca, loaded.ok_or(StoreError::Corrupt("client CA key"))?));
        }
        Ok(Self { sealer: sealer.clone(), certificates, signer })
    }

    /// The id of the CA that signs.
    pub(super) fn current_ca(&self) -> Option<i64> {
        self.signer.as_ref().map(|(ca, _)| ca.id)
    }

    pub(super) fn has_same_cas(&self, other: &Self) -> bool {
        self.certificates == other.certificates
    }

    /// Stores a successor to the current CA.
    pub(super) async fn create_ca(&self, store: &Store, entry: AuditEntry) -> Result<(), IssueError> {
        let id = self.current_ca().unwrap_or(0) + 1;
        let (certificate, key) = ClientAuthority::generate(id, clock::wall())?;
        let key = self.sealer.seal(&ClientCa::key_name(id), key.as_bytes())?;
        Ok(store.add_client_ca(ClientCa { id, certificate, created_at: entry.at }, key, entry).await?)
    }

    pub(super) fn issue(
        &self,
        uid: InstanceUid,
        request: CredentialRequest,
        now: WallTime,
    ) -> Result<Issued, IssueError> {
        let CredentialRequest { kind, csr_key, lifetime } = request;
        let expires_at = now.after(lifetime);
        let (fingerprint, certificate, secret) = match kind {
            Kind::Certificate => {
                let signer = self
                    .signer
                    .as_ref()
                    .filter(|(ca, _)| now.since(clock::to_wall(ca.created_at)) < CA_SIGNING_PERIOD);
                let (ca, signing_ca) = signer.ok_or(IssueError::NeedsCa)?;
                let leaf = signing_ca.issue(uid.into(), csr_key.as_deref(), now, expires_at)?;
                (TokenHash(leaf.sha256), Some((ca.id, leaf.pem)), leaf.private_key)
            }
            Kind::Token => {
                let random = random::bytes::<32>().map_err(CaError::Random)?;
                let token = Zeroizing::new(format!("{TOKEN_PREFIX}{}", hex::encode(random)));
                (TokenHash::of(&token), None, Some(token))
            }
        };
        let sealed =
            secret.map(|secret| self.sealer.seal(&seal_context(uid), secret.as_bytes())).transpose()?;
        let sealed = sealed.map(|sealed| sealed.ciphertext);
        Ok(Issued {
            serial: 0,
            fingerprint,
            certificate,
            csr_key,
            sealed,
            issued_at: now,
            expires_at,
            in_use: false,
            old: false,
        })
    }

    /// Returns the newest credential as an offer, or the presented one if the newest is old or due for renewal. One in
    /// use is still included, since settings without it would make the agent drop it.
    pub(super) fn offer(
        &self,
        record: &TrustRecord,
        presented: Presented,
        now: WallTime,
    ) -> Option<OfferedCredential> {
        let used = record.presented(presented);
        let newest = record.credentials.last().filter(|one| !one.old && now < one.renew_at()).or(used)?;
        let secret = newest
            .sealed
            .clone()
            .map(|sealed| self.sealer.open_ciphertext(&seal_context(record.uid), sealed));
        let secret = secret
            .transpose()
            .inspect_err(
                |error| tracing::error!(agent = %record.uid, error = %error_chain(&error), "cannot decrypt an agent's credential"),
            )
            .ok()?
            .unwrap_or_default();
        let (certificate, authorization) = match &newest.certificate {
            Some((id, pem)) => {
                let ca_cert = self.certificates.iter().find(|(known, _)| known == id)?.1.clone();
                let (cert, private_key) = (pem.clone().into(), secret.to_vec().into());
                (Some(wire::TlsCertificate { cert, private_key, ca_cert }), None)
            }
            None => (None, Some(format!("Bearer {}", String::from_utf8_lossy(&secret)))),
        };
        Some(OfferedCredential {
            certificate,
            authorization,
            endpoint: String::new(),
            pending: used != Some(newest),
        })
    }
}

fn seal_context(uid: InstanceUid) -> String {
    format!("agent-credential/{uid}")
}
