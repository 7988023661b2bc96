//! `muster ingress`: status, settings and certificates.

use std::io::{self, IsTerminal as _};

use cli_base::args::Global;
use cli_base::confirmation::confirm_changes;
use cli_base::failure::{Failure, Kind};
use cli_base::input::{self, pem_file};
use cli_base::output;
use cli_base::output::sanitize;
use cli_base::runtime::runtime;
use hosting_api::Client;
use hosting_api::ingress::{
    CertificateUpload, DnsProvider, DomainCertificate, Ingress, IngressChange, NewDnsProvider,
};
use hosting_model::hosting::ingress::secret_in_dns_credentials;

use super::domains::rules::read_secrets;
use super::{key_value_lines, or_dash};
use crate::args::ingress::{CertificatesVerb, IngressArgs, IngressSet, IngressVerb, Listing};
use crate::client;

pub fn ingress(args: IngressArgs, global: &Global) -> Result<(), Failure> {
    runtime()?.block_on(async {
        match args.verb {
            IngressVerb::Status(args) => {
                let client = client(&args.connection, global)?;
                print(&args, &client, &client.ingress().await?).await
            }
            IngressVerb::Set(args) => set(*args, global).await,
            IngressVerb::Certificates(verb) => certificates(verb, global).await,
        }
    })
}

async fn set(args: IngressSet, global: &Global) -> Result<(), Failure> {
    let roots = |path: String| if path.is_empty() { Ok(path) } else { pem_file(path.as_ref()) };
    let provider = dns_provider(&args)?;
    let change = IngressChange {
        http_port: args.http_port,
        https_port: args.https_port,
        access_log: args.access_log,
        trusted_proxies: args.trusted_proxies,
        acme_directory: args.acme_directory,
        acme_email: args.acme_email,
        acme_ca_pem: args.acme_ca.map(roots).transpose()?,
        dns_check: args.dns_check,
    };
    let client = client(&args.listing.connection, global)?;
    let ingress = match change == IngressChange::default() {
        true => client.ingress().await?,
        false => client.change_ingress(&change).await?,
    };
    // After the ACME settings, so that the first orders already go to the new CA.
    match (provider, args.dns_provider) {
        (Some(provider), _) => drop(client.set_dns_provider(&provider).await?),
        (None, Some(_)) => client.remove_dns_provider().await?,
        (None, None) => {}
    }
    print(&args.listing, &client, &ingress).await
}

fn dns_provider(args: &IngressSet) -> Result<Option<NewDnsProvider>, Failure> {
    let Some(kind) = args.dns_provider.clone().filter(|it| it != "none") else { return Ok(None) };
    if args.dns_zone.is_empty() {
        return Err(Failure::usage("--dns-provider needs --dns-zone, such as --dns-zone example.com"));
    }
    let mut provider = DnsProvider {
        kind,
        zones: args.dns_zone.clone(),
        endpoint: args.dns_endpoint.clone().unwrap_or_default(),
        key_name: args.dns_key_name.clone().unwrap_or_default(),
        ..DnsProvider::default()
    };
    provider.name_servers.clone_from(&args.dns_name_server);
    Ok(Some(NewDnsProvider { provider, secret: read_dns_secret()? }))
}

/// Prompts for the secret, or takes it from a credentials file or the first line on standard input.
fn read_dns_secret() -> Result<String, Failure> {
    if io::stdin().is_terminal() {
        return Ok(read_secrets(vec!["DNS provider's secret".to_owned()])?.concat());
    }
    let text = input::text(io::stdin().lock(), "standard input")?;
    let secret = secret_in_dns_credentials(&text).or_else(|| text.trim_start().lines().next());
    let missing = || Failure::usage("standard input has no line with the DNS provider's secret");
    secret.map(str::to_owned).ok_or_else(missing)
}

async fn print(args: &Listing, client: &Client, ingress: &Ingress) -> Result<(), Failure> {
    let provider = client.dns_provider().await?.provider;
    let provider = provider.map(|it| format!("{} for {}", it.kind, it.zones.join(", ")));
    output::value(
        args.output.format,
        ingress,
        || status(ingress, provider.as_deref()),
        || ingress.hosts.iter().map(|it| it.name.clone()).collect(),
    )
}

fn status(Ingress { settings, hosts, traffic }: &Ingress, provider: Option<&str>) -> String {
    let mut parts = vec![key_value_lines(&[
        ("ports", format!("{} (HTTP), {} (HTTPS)", settings.http_port, settings.https_port)),
        ("access log", settings.access_log.to_string()),
        ("trusted proxies", or_dash(Some(&settings.trusted_proxies.join(", ")))),
        ("ACME directory", sanitize(&settings.acme_directory)),
        ("ACME email", or_dash(Some(&settings.acme_email))),
        ("DNS check", settings.dns_check.to_string()),
        ("DNS provider", or_dash(provider)),
    ])];
    let rows = hosts.iter().map(|it| {
        let state = if it.online { it.error.as_deref().unwrap_or("online") } else { "offline" };
        vec![
            sanitize(&it.name),
            sanitize(&it.addresses.join(", ")),
            or_dash(it.primary.then_some("primary")),
            sanitize(state),
        ]
    });
    parts.push(match hosts.is_empty() {
        true => "No ingress hosts. Add a host, or check the `ingress` labels.".to_owned(),
        false => output::table(&["host", "addresses", "role", "state"], rows),
    });
    let rows = traffic.iter().map(|it| {
        vec![
            sanitize(&format!("{}/{}", it.project, it.service)),
            it.requests.to_string(),
            it.client_errors.to_string(),
            it.errors.to_string(),
        ]
    });
    parts.extend((!traffic.is_empty()).then(|| output::table(&["service", "requests", "4xx", "5xx"], rows)));
    parts.join("\n\n")
}

async fn certificates(verb: CertificatesVerb, global: &Global) -> Result<(), Failure> {
    match verb {
        CertificatesVerb::List(args) => {
            let list = client(&args.connection, global)?.domain_certificates().await?;
            output::value(
                args.output.format,
                &list,
                || table(&list.items),
                || list.items.iter().map(|it| it.id.clone()).collect(),
            )
        }
        CertificatesVerb::Upload { chain, key, listing } => {
            let chain_pem = pem_file(&chain)?;
            let upload = CertificateUpload {
                key_pem: key.as_deref().map_or_else(|| Ok(chain_pem.clone()), pem_file)?,
                chain_pem,
            };
            let stored = client(&listing.connection, global)?.upload_domain_certificate(&upload).await?;
            output::value(
                listing.output.format,
                &stored,
                || table(std::slice::from_ref(&stored)),
                || vec![stored.id.clone()],
            )
        }
        CertificatesVerb::Rm { id, confirmation, connection } => {
            let client = client(&connection, global)?;
            let found = client.domain_certificates().await?.items.into_iter().find(|it| it.id == id);
            let missing = format!("certificate {id:?} not found; see `muster ingress certificates list`");
            let names = sanitize(&found.ok_or(Failure::new(Kind::NotFound, missing))?.names.join(", "));
            if confirm_changes(
                confirmation,
                &format!("Delete the certificate for {names}. HTTPS fails until it is replaced."),
            )? {
                client.remove_domain_certificate(&id).await?;
                output::line(&format!("certificate/{id} removed"))?;
            }
            Ok(())
        }
    }
}

fn table(certificates: &[DomainCertificate]) -> String {
    if certificates.is_empty() {
        return "No certificates yet.".to_owned();
    }
    let rows = certificates.iter().map(|it| {
        [&it.id, &it.names.join(", "), &it.source, &it.issuer, &it.not_after]
            .map(|text| sanitize(text))
            .to_vec()
    });
    output::table(&["id", "names", "source", "issuer", "expires"], rows)
}
