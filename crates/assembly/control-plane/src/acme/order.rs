//! The leader's orders, with the ingress's client, account, renewal schedule and backoff.

use std::io;
use std::time::Duration;

use host_proto::desired::{Acme, AcmeOrder};
use host_proto::message::CertFailure;
use hosting_core::domains::Ingress;
use hosting_core::domains::certificates::{new_id, seal};
use hosting_model::hosting::ingress::{Certificate, Order};
use ingress::acme::renewal;
use model::WallTime;
use scheduler::certificates::{failed, renew_at, unobtainable};
use server_base::{Context, clock};
use sha2::{Digest, Sha256};
use store::SealedSecret;
use tokio::time::Instant;

use super::ports::{self, CHALLENGE_PORT, GRANT_CAPABILITY};
use super::record::{KEY, Record, Stored};
use super::{Error, POLL_INTERVAL};
use crate::config::AcmeConfig;

/// The wait after an attempt whose result could not be stored.
const ATTEMPT_TIMEOUT: Duration = Duration::from_mins(10);
/// How often the CA is asked when to renew.
const RENEWAL_INFO_INTERVAL: Duration = Duration::from_hours(6);

struct Failure {
    code: CertFailure,
    message: String,
    retry_after: Duration,
}

impl Failure {
    /// A failure before the CA is contacted, which is retried soon.
    fn local(message: impl Into<String>) -> Self {
        Self { code: CertFailure::Unreachable, message: message.into(), retry_after: Duration::ZERO }
    }

    fn rejected(reason: &str) -> Self {
        Self {
            code: CertFailure::CaError,
            ..Self::local(format!("the issued certificate was rejected: {reason}"))
        }
    }
}

#[derive(Default)]
pub(super) struct Orders {
    has_started: bool,
    renewal_info_at: Option<Instant>,
}

impl Orders {
    /// Orders a certificate if one is due, and stores the outcome.
    pub(super) async fn step(
        &mut self,
        config: &AcmeConfig,
        context: &Context,
        ingress: &Ingress,
        mut stored: Stored,
    ) -> Result<(), Error> {
        let (mut acme, thumbprint) =
            ingress.acme_account().await?.ok_or("the ACME account key is unusable")?;
        let overridden = apply_flags(&mut acme, config);
        let record = &mut stored.record;
        self.refresh(record, config, &acme).await;
        let now = clock::now();
        let is_due =
            record.certificate.as_ref().is_none_or(|it| renew_at(it, &acme.directory_url) <= clock::wall());
        if !is_due || now < record.order.due_at {
            return Ok(stored.save(&context.store, None).await.map(drop)?);
        }
        record.thumbprint = Some(thumbprint.clone());
        record.order.due_at = now.after(ATTEMPT_TIMEOUT);
        if !stored.save(&context.store, None).await? {
            return Ok(());
        }
        let record = &mut stored.record;
        let outcome = match overridden {
            Ok(()) => attempt(config, context, (acme, &thumbprint), record.certificate.as_ref()).await,
            Err(failure) => Err(failure),
        };
        record.thumbprint = None;
        let key = match outcome {
            Ok((certificate, key)) => {
                record.certificate = Some(certificate);
                record.order = Order::default();
                Some(key)
            }
            Err(Failure { code, message, retry_after }) => {
                record.order = failed(&record.order, code, &message, retry_after, clock::now());
                // install.sh waits for this line.
                tracing::warn!("cannot get the public certificate for {}: {message}", config.name);
                None
            }
        };
        // A server without `--acme` may have written the record meanwhile, which must not cost a certificate.
        let mut latest = Stored::load(&context.store).await?;
        latest.record = stored.record;
        Ok(latest.save(&context.store, key).await.map(drop)?)
    }

    /// Brings the record in line with the settings and with the CA's advice on renewal.
    async fn refresh(&mut self, record: &mut Record, config: &AcmeConfig, acme: &Acme) {
        record.url = Some(config.url.clone());
        record.thumbprint = None;
        record.certificate.take_if(|it| !it.covers(&config.name));
        let settings = [&config.name, &acme.directory_url, &acme.email, &acme.ca_pem].map(String::as_str);
        let settings = hex::encode(Sha256::digest(settings.join("\n")));
        if record.settings != settings {
            record.settings = settings;
            record.order = Order::default();
        }
        // A restart usually follows a fix, so it waits only for the CA's rate limit.
        if !std::mem::replace(&mut self.has_started, true) {
            record.order.due_at = record.order.due_at.min(record.order.limited_until);
        }
        let is_from_this_ca = |it: &&mut Certificate| it.acme_directory.as_ref() == Some(&acme.directory_url);
        let is_due = Instant::now()
            >= *self.renewal_info_at.get_or_insert_with(|| Instant::now() + 30 * POLL_INTERVAL);
        if let Some(certificate) = record.certificate.as_mut().filter(is_from_this_ca).filter(|_| is_due) {
            self.renewal_info_at = Some(Instant::now() + RENEWAL_INFO_INTERVAL);
            let identifier = renewal::identifier(&certificate.chain_pem).unwrap_or_default();
            if let Ok(Some(window)) = renewal::window(&acme.directory_url, &acme.ca_pem, &identifier).await {
                certificate.suggested_renewal = Some(WallTime(window.start.midpoint(window.end) * 1000));
            }
        }
    }
}

fn apply_flags(acme: &mut Acme, config: &AcmeConfig) -> Result<(), Failure> {
    if let Some(email) = &config.email {
        acme.email.clone_from(email);
    }
    if let Some(directory) = config.directory.as_ref().filter(|it| **it != acme.directory_url) {
        acme.directory_url.clone_from(directory);
        acme.ca_pem.clear();
    }
    if let Some(path) = &config.ca_file {
        let unreadable =
            |error| Failure::local(format!("--acme-ca: cannot read {}: {error}", path.display()));
        acme.ca_pem = model::text::decode_pem(&std::fs::read(path).map_err(unreadable)?);
    }
    Ok(())
}

async fn attempt(
    config: &AcmeConfig,
    context: &Context,
    (mut acme, thumbprint): (Acme, &str),
    old: Option<&Certificate>,
) -> Result<(Certificate, SealedSecret), Failure> {
    let name = &config.name;
    if unobtainable(name, &acme.directory_url, None).is_some() {
        return Err(Failure::local(
            "Let's Encrypt issues only for public names; name your CA with --acme-directory",
        ));
    }
    // If the port is taken, the ingress of a host on this machine may answer instead.
    let port = ports::answer_challenges(config, context, thumbprint);
    if context.store.is_shared() {
        // The CA may reach any server, and the others open their port when they next read the record.
        tokio::time::sleep(2 * POLL_INTERVAL).await;
    }
    acme.addresses = outbound::dns::addresses(name).await.unwrap_or_default();
    let old = old.filter(|it| it.acme_directory.as_ref() == Some(&acme.directory_url));
    let replaces = old.and_then(|it| renewal::identifier(&it.chain_pem));
    let order = AcmeOrder { cert_id: new_id(), name: name.clone(), replaces };
    let issued = ingress::acme::obtain(&acme, &order).await.map_err(|failure| Failure {
        message: explain(failure.code, &failure.message, port.as_ref().err()),
        code: failure.code,
        retry_after: Duration::from_millis(failure.retry_after_ms),
    })?;
    let key_pem = issued.key_pem.expose();
    let (mut certificate, _) = seal(&context.sealer, issued.cert_id, &issued.chain_pem, key_pem)
        .map_err(|reason| Failure::rejected(&reason))?;
    if !certificate.covers(name) {
        return Err(Failure::rejected("it is for another name"));
    }
    certificate.acme_directory = Some(acme.directory_url);
    let key = context.sealer.seal(KEY, key_pem.as_bytes());
    Ok((certificate, key.map_err(|error| Failure::rejected(&error.to_string()))?))
}

/// Replaces the client's advice, which is about ingress hosts.
fn explain(code: CertFailure, message: &str, port_error: Option<&io::Error>) -> String {
    let cause = message.rsplit_once("; ").map_or(message, |(cause, _)| cause);
    match (code, port_error.map(io::Error::kind)) {
        (CertFailure::DnsMismatch, _) => format!("{cause}; point the name at this server"),
        (CertFailure::Unreachable, None) => format!(
            "{cause}; point the name at this server and open port {CHALLENGE_PORT}. If only the server itself cannot \
             reach that address, run `muster ingress set --dns-check false`"
        ),
        (CertFailure::Unreachable, Some(io::ErrorKind::AddrInUse)) => format!(
            "{cause}; free port {CHALLENGE_PORT} on the server's machine, or if a host agent's ingress has it, upgrade that agent"
        ),
        (CertFailure::Unreachable, Some(kind)) => {
            format!("the server cannot listen on port {CHALLENGE_PORT} ({kind}); {GRANT_CAPABILITY}")
        }
        (_, Some(kind)) => {
            format!("{message}; the server could not listen on port {CHALLENGE_PORT} ({kind})")
        }
        (_, None) => message.to_owned(),
    }
}
