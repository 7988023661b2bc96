//! Messages as plain-text mail over SMTP. TLS is required unless the URL says otherwise, and a password always needs it.
//! Each recipient is accepted or refused separately, and a retry goes only to those who lack the mail.

use std::fmt;
use std::time::{Duration, SystemTime};

use api_base::alerts::ChannelDestination;
use lettre::Address;
use lettre::message::Mailbox;
use lettre::message::header::{ContentType, HeaderName, HeaderValue};
use lettre::transport::smtp::Error as SmtpError;
use lettre::transport::smtp::authentication::{Credentials, Mechanism};
use lettre::transport::smtp::client::{AsyncSmtpConnection, Certificate, CertificateStore, TlsParameters};
use lettre::transport::smtp::commands::{Data, Mail, Rcpt};
use lettre::transport::smtp::extension::{ClientId, Extension, MailBodyParameter, MailParameter};
use model::alert::notify::Message;
use model::alert::retry::Fault;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use store::outbox::Delivery;
use url::Url;

use super::payloads;
use super::response::Rejection;

/// Timeout for the whole exchange. Mail servers may delay on purpose.
const TIMEOUT: Duration = Duration::from_secs(45);
const MAX_RECIPIENTS: usize = 50;
const REPLY_OK: u16 = 250;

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

    /// Sends to the recipients that are not in `delivery.accepted`, and adds those who get the mail. Returns the server's
    /// reply code if all of them have it.
    pub(super) async fn send(
        &self,
        delivery: &mut Delivery,
        message: &Message,
        link: &str,
    ) -> Result<u16, Rejection> {
        if self.missing(&delivery.accepted).is_empty() {
            return Ok(REPLY_OK);
        }
        let mail = self.compose(delivery, message, link).map_err(|error| error.to_string())?.formatted();
        let exchange = async {
            let mut connection = self.connect().await?;
            let result = self.submit(&mut connection, &mail, &mut delivery.accepted).await;
            // The mail may be accepted, so a slow QUIT must not cause a retry.
            tokio::spawn(async move { drop(tokio::time::timeout(TIMEOUT, connection.quit()).await) });
            result
        };
        tokio::time::timeout(TIMEOUT, exchange).await.map_err(|_| {
            format!("no response within {} s; check the port and the URL's scheme", TIMEOUT.as_secs())
        })?
    }

    fn missing(&self, accepted: &[String]) -> Vec<&Address> {
        self.to
            .iter()
            .map(|it| &it.email)
            .filter(|address| !accepted.contains(&address.to_string()))
            .collect()
    }

    fn compose(
        &self,
        delivery: &Delivery,
        message: &Message,
        link: &str,
    ) -> Result<lettre::Message, lettre::error::Error> {
        // Mail filters match the rule's ID, which stays when the wording changes.
        let rule = message.rule.map(|rule| format!(" [{}]", rule.as_str())).unwrap_or_default();
        let builder = lettre::Message::builder()
            .from(self.from.clone())
            .subject(format!("{}{rule}", message.title))
            .date(
                SystemTime::UNIX_EPOCH
                    + Duration::from_millis(crate::clock::to_wall(delivery.created_at).0.unsigned_abs()),
            )
            .message_id(Some(format!("<{}@{}>", super::send::message_id(delivery), self.from.email.domain())))
            // Suppresses out-of-office replies (RFC 3834).
            .raw_header(HeaderValue::new(
                HeaderName::new_from_ascii_str("Auto-Submitted"),
                "auto-generated".to_owned(),
            ))
            .header(ContentType::TEXT_PLAIN);
        let builder = self.to.iter().cloned().fold(builder, lettre::message::MessageBuilder::to);
        builder.body(format!("{}\n\n{link}\n", payloads::body(message, usize::MAX, str::to_owned).join("\n")))
    }

    async fn connect(&self) -> Result<AsyncSmtpConnection, String> {
        let step_error = |step: &'static str| move |error: SmtpError| format!("{step}: {error}");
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
        Ok(connection)
    }

    /// lettre's own `send` gives up at the first recipient that is refused.
    async fn submit(
        &self,
        connection: &mut AsyncSmtpConnection,
        mail: &[u8],
        accepted: &mut Vec<String>,
    ) -> Result<u16, Rejection> {
        let extensions = [
            (Extension::SmtpUtfEight, MailParameter::SmtpUtfEight),
            (Extension::EightBitMime, MailParameter::Body(MailBodyParameter::EightBitMime)),
        ];
        let parameters = extensions
            .into_iter()
            .filter(|(extension, _)| {
                !mail.is_ascii() && connection.server_info().supports_feature(*extension)
            })
            .map(|(_, parameter)| parameter)
            .collect();
        let sender = connection.command(Mail::new(Some(self.from.email.clone()), parameters)).await;
        sender.map_err(|error| refusal("the sender", &error, Fault::Unavailable(None)))?;

        let (mut taken, mut refused) = (Vec::new(), Vec::new());
        for address in self.missing(accepted) {
            match connection.command(Rcpt::new(address.clone(), Vec::new())).await {
                Ok(_) => taken.push(address.to_string()),
                Err(error) if error.status().is_some() => refused.push((address.to_string(), error)),
                Err(error) => return Err(format!("the connection to the mail server failed: {error}").into()),
            }
        }
        let mut code = REPLY_OK;
        if !taken.is_empty() {
            let refused_message = |error: SmtpError| {
                let fault = if error.is_permanent() { Fault::Refused } else { Fault::Unavailable(None) };
                refusal("the message", &error, fault)
            };
            connection.command(Data).await.map_err(refused_message)?;
            code = connection.message(mail).await.map_err(refused_message)?.code().into();
            accepted.append(&mut taken);
        }
        let Some((first, error)) = refused.first() else { return Ok(code) };
        let is_bounced = !accepted.is_empty() && refused.iter().all(|(_, error)| error.is_permanent());
        let whom = format!("{} of {} recipients, {first}", refused.len(), self.to.len());
        Err(refusal(&whom, error, if is_bounced { Fault::Bounced } else { Fault::Refused }))
    }
}

fn refusal(what: &str, error: &SmtpError, fault: Fault) -> Rejection {
    let reason = format!("the mail server refused {what}: {error}");
    Rejection { status: error.status().map(u16::from), fault, reason }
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
