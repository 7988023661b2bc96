//! Alerts as plain-text mail over SMTP. TLS is required unless the URL says otherwise, and a password always needs it.

use std::fmt;
use std::time::{Duration, SystemTime};

use api_base::alerts::ChannelDestination;
use lettre::message::Mailbox;
use lettre::message::header::{ContentType, HeaderName, HeaderValue};
use lettre::transport::smtp::authentication::{Credentials, Mechanism};
use lettre::transport::smtp::client::{AsyncSmtpConnection, Certificate, CertificateStore, TlsParameters};
use lettre::transport::smtp::extension::ClientId;
use model::alert::notify::Message;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use store::webhooks::Delivery;
use url::Url;

/// Timeout for the whole exchange. Mail servers may delay on purpose.
const TIMEOUT: Duration = Duration::from_secs(45);
const MAX_RECIPIENTS: usize = 50;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Security {
    StartTls,
    Tls,
    None,
}

/// A validated mail destination. It displays without its credentials.
pub(super) struct Mailer {
    url: Url,
    port: u16,
    security: Security,
    credentials: Option<Credentials>,
    ca: Option<Certificate>,
    from: Mailbox,
    to: Vec<Mailbox>,
}

impl Mailer {
    /// The error names the field and what is wrong with it.
    pub(super) fn new(destination: &ChannelDestination) -> Result<Self, (&'static str, &'static str)> {
        const INVALID_URL: (&str, &str) =
            ("url", "expected smtp://HOST[:PORT] (STARTTLS), smtps://… (TLS) or smtp+insecure://…");
        let url = Url::parse(model::text::trim(&destination.url))
            .ok()
            .filter(|url| url.has_host() && url.path().len() <= 1)
            .ok_or(INVALID_URL)?;
        let (security, port) = match url.scheme() {
            _ if url.query().is_some() => return Err(INVALID_URL),
            "smtp" => (Security::StartTls, 587),
            "smtps" => (Security::Tls, 465),
            "smtp+insecure" => (Security::None, 25),
            _ => return Err(INVALID_URL),
        };
        if !url.username().is_empty() || url.password().is_some() {
            return Err((
                "url",
                "give the user and the password as the username and the secret, not in the URL",
            ));
        }
        let credentials = match (&destination.username, &destination.secret) {
            (None, None) => None,
            _ if security == Security::None => {
                return Err(("url", "a password needs TLS; use smtp:// or smtps://"));
            }
            (Some(user), Some(password)) => Some(Credentials::new(user.clone(), password.clone())),
            _ => return Err(("username", "the username and the password are required together")),
        };
        let certificate = |pem: &String| {
            let pem = model::text::pem(pem);
            let parsed = Certificate::from_pem(pem.as_bytes()).ok().filter(|_| has_roots(&pem));
            parsed.ok_or(("ca_pem", "expected CA certificates in PEM, each from its BEGIN to its END line"))
        };
        let from = destination
            .from
            .as_deref()
            .and_then(mailbox)
            .ok_or(("from", "expected the sender's mail address"))?;
        let to: Option<Vec<_>> = destination.to.iter().map(|destination| mailbox(destination)).collect();
        let to = to
            .filter(|to| (1..=MAX_RECIPIENTS).contains(&to.len()))
            .ok_or(("to", "expected 1 to 50 mail addresses, each in an entry or --to of its own"))?;
        let ca = destination.ca_pem.as_ref().map(certificate).transpose()?;
        Ok(Self { port: url.port().unwrap_or(port), url, security, credentials, ca, from, to })
    }

    /// Returns the server's reply code.
    pub(super) async fn send(
        &self,
        delivery: &Delivery,
        message: &Message,
        link: &str,
    ) -> Result<u16, String> {
        let mail = self.compose(delivery, message, link).map_err(|error| error.to_string())?;
        let sent = tokio::time::timeout(TIMEOUT, self.submit(&mail)).await;
        sent.map_err(|_| {
            format!("no response within {} s; check the port and the URL's scheme", TIMEOUT.as_secs())
        })?
    }

    fn compose(
        &self,
        delivery: &Delivery,
        message: &Message,
        link: &str,
    ) -> Result<lettre::Message, lettre::error::Error> {
        let builder = lettre::Message::builder()
            .from(self.from.clone())
            .subject(&message.title)
            .date(SystemTime::UNIX_EPOCH + Duration::from_millis(delivery.created_at.0.unsigned_abs()))
            .message_id(Some(format!("<{}@{}>", super::send::message_id(delivery), self.from.email.domain())))
            // Suppresses out-of-office replies (RFC 3834).
            .raw_header(HeaderValue::new(
                HeaderName::new_from_ascii_str("Auto-Submitted"),
                "auto-generated".to_owned(),
            ))
            .header(ContentType::TEXT_PLAIN);
        let builder = self.to.iter().cloned().fold(builder, lettre::message::MessageBuilder::to);
        builder.body(format!("{}\n\n{link}\n", message.lines.join("\n")))
    }

    async fn submit(&self, mail: &lettre::Message) -> Result<u16, String> {
        let step_error =
            |step: &'static str| move |error: lettre::transport::smtp::Error| format!("{step}: {error}");
        let host = self.url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let tls = || {
            let builder = TlsParameters::builder(host.to_owned());
            let builder = match &self.ca {
                Some(it) => {
                    builder.certificate_store(CertificateStore::None).add_root_certificate(it.clone())
                }
                None => builder,
            };
            builder.build_rustls().map_err(step_error("cannot set up TLS"))
        };
        let implicit = (self.security == Security::Tls).then(tls).transpose()?;
        let addresses = outbound::dns::addresses(host).await.map_err(|error| error.to_string())?;
        let addresses: Vec<_> =
            addresses.into_iter().map(|ip| std::net::SocketAddr::new(ip, self.port)).collect();
        let name = ClientId::Domain(self.from.email.domain().to_owned());
        let connection =
            AsyncSmtpConnection::connect_tokio1(&addresses[..], Some(TIMEOUT / 4), &name, implicit, None);
        let mut connection = connection.await.map_err(step_error("cannot connect to the mail server"))?;
        if self.security == Security::StartTls {
            connection.starttls(tls()?, &name).await.map_err(step_error("STARTTLS failed"))?;
        }
        if let Some(credentials) = &self.credentials {
            let mechanisms = [Mechanism::Plain, Mechanism::Login];
            connection.auth(&mechanisms, credentials).await.map_err(step_error("authentication failed"))?;
        }
        let reply = connection.send(mail.envelope(), &mail.formatted()).await;
        let code = reply.map_err(step_error("the mail server refused the message"))?.code().into();
        // The mail is accepted, so a slow QUIT must not cause a retry.
        tokio::spawn(async move { drop(tokio::time::timeout(TIMEOUT, connection.quit()).await) });
        Ok(code)
    }
}

/// Whether there is at least one certificate, and TLS can use them all. lettre would find out when it sends.
fn has_roots(pem: &str) -> bool {
    let mut roots = rustls::RootCertStore::empty();
    CertificateDer::pem_slice_iter(pem.as_bytes()).all(|der| der.is_ok_and(|der| roots.add(der).is_ok()))
        && !roots.is_empty()
}

fn mailbox(text: &str) -> Option<Mailbox> {
    text.parse().ok().filter(|_| !text.contains(char::is_control))
}

impl fmt::Display for Mailer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let to: Vec<_> = self.to.iter().map(|it| it.email.to_string()).collect();
        let (scheme, host) = (self.url.scheme(), self.url.host_str().unwrap_or_default());
        write!(f, "{} via {scheme}://{host}:{}", to.join(", "), self.port)
    }
}
