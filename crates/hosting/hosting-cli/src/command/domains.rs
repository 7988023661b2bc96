//! `muster domains`.

pub(super) mod rules;

use cli_base::args::{ConfirmFlags, Global};
use cli_base::conditions;
use cli_base::confirmation::confirm_changes;
use cli_base::failure::{Failure, Kind};
use cli_base::input::duration;
use cli_base::output;
use cli_base::output::sanitize;
use cli_base::runtime::runtime;
use hosting_api::Client;
use hosting_api::ingress::{Domain, NewDomain, NewDomainWithRules};
use model::alert::Rule;
use model::condition::Health;

use super::{or_dash, split_project_name};
use crate::args::ingress::{DomainsAdd, DomainsArgs, DomainsVerb, Listing};
use crate::client;

pub fn domains(args: DomainsArgs, global: &Global) -> Result<(), Failure> {
    runtime()?.block_on(async {
        match args.verb {
            DomainsVerb::List { project, listing } => list(project.as_deref(), &listing, global).await,
            DomainsVerb::Add(args) => add(*args, global).await,
            DomainsVerb::Rules(verb) => rules::run(verb, global).await,
            DomainsVerb::Rm { domain, confirmation, connection } => {
                remove(&client(&connection, global)?, &domain, confirmation).await
            }
            DomainsVerb::Retry { domain, connection } => {
                client(&connection, global)?.retry_domain(&domain).await?;
                output::line("Ordering the certificate; see `muster domains list` for the result.")
            }
        }
    })
}

async fn list(project: Option<&str>, args: &Listing, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let mut list = client.domains().await?;
    if let Some(name) = project {
        let project = client.project(name).await?;
        list.items.retain(|it| it.project == project.name);
    }
    output::value(
        args.output.format,
        &list,
        || table(&list.items),
        || list.items.iter().map(Domain::id).collect(),
    )
}

fn table(domains: &[Domain]) -> String {
    if domains.is_empty() {
        return "No domains yet. Add one: muster domains add NAME PROJECT/SERVICE".to_owned();
    }
    let row = |it: &Domain| {
        vec![
            sanitize(&it.url),
            conditions::cell(&it.conditions),
            sanitize(&format!("{}/{}:{}", it.project, it.service, it.port)),
            it.backends.to_string(),
            sanitize(&it.source),
            sanitize(&it.certificate_state),
            or_dash(it.certificate.as_ref().and_then(|it| it.not_after.get(..10))),
        ]
    };
    let mut text = output::table(
        &["url", "health", "service", "backends", "source", "certificate", "expires"],
        domains.iter().map(row),
    );
    for line in failures(domains) {
        text += "\n\n";
        text += &line;
    }
    for domain in domains {
        let Some(error) = &domain.error else { continue };
        let retry = domain.retry_at.as_ref().map(|at| format!(". Next attempt: {at}")).unwrap_or_default();
        text += "\n\n";
        text += &sanitize(&format!("{}: {error}{retry}", domain.id()));
    }
    text
}

/// Names the domains of a project that do not answer. A first deployment is done although its app fails requests.
pub(super) async fn note_failures(client: &Client, project: &str) {
    // The deployment has succeeded, so an error here must not fail the command.
    let Ok(mut domains) = client.domains().await else { return };
    domains.items.retain(|domain| domain.project == project);
    for line in failures(&domains.items).iter().flat_map(|failure| failure.lines()) {
        output::note(line);
    }
}

/// A paragraph for each domain that does not answer.
fn failures(domains: &[Domain]) -> Vec<String> {
    let all = domains.iter().flat_map(|domain| &domain.conditions);
    let failing = all.filter(|condition| {
        condition.rule == Rule::DomainFailing.as_str() && condition.health == Health::Critical.as_str()
    });
    failing.map(|condition| conditions::lines(std::slice::from_ref(condition)).join("\n")).collect()
}

async fn add(mut args: DomainsAdd, global: &Global) -> Result<(), Failure> {
    // The service may come first: no project has a dot in its name.
    let starts_with_host = |text: &str| text.split('/').next().is_some_and(|first| first.contains('.'));
    if starts_with_host(&args.service) && !starts_with_host(&args.domain) {
        std::mem::swap(&mut args.domain, &mut args.service);
    }
    let (project, service) = split_project_name(&args.service, "service")?;
    let domain = hosting_model::service::domain::parse(&args.domain).map_err(Failure::usage)?;
    let new = NewDomain {
        name: domain.name.clone(),
        project: project.to_owned(),
        service: service.to_owned(),
        path: Some(domain.path.clone()),
        port: args.port,
        https: Some(!args.no_https),
        protocol: Some(args.protocol),
        strip_path: Some(args.strip_path),
        timeout_ms: Some(duration("timeout", &args.timeout)?.as_millis().try_into().unwrap_or(u64::MAX)),
        max_body_bytes: Some(args.max_body_size),
        probe: args.probe,
    };
    let client = client(&args.listing.connection, global)?;
    let hosts = match client.ingress().await {
        // A role with a scope does not see the ingress hosts.
        Err(error) if error.status() == Some(403) => Vec::new(),
        ingress => ingress?.hosts,
    };
    let addresses: Vec<_> = hosts.into_iter().flat_map(|it| it.addresses).collect();
    let added = match rules::build_change(args.rules, &client, &domain).await? {
        Some(rules) => client.add_domain_with_rules(&NewDomainWithRules { domain: new, rules }).await?,
        None => client.add_domain(&new).await?,
    };
    if let Some(warning) = &added.warning {
        output::warning(&sanitize(warning));
    }
    let rules = rules::table_for_name(&client, &added.name).await;
    let text = || {
        let is_private =
            |text: &String| text.parse().is_ok_and(|address| !host_proto::net::is_public(&address));
        let behind_nat = match addresses.iter().any(is_private) {
            true => {
                "\nA private address is not reachable from the internet. Behind NAT, as on EC2, use the public one, and \
                     record it: muster hosts set HOST --label public-address=ADDRESS"
            }
            false => "",
        };
        let hint = format!(
            "Point the DNS records of {} to: {}",
            added.name,
            if addresses.is_empty() { "the ingress hosts".to_owned() } else { addresses.join(", ") }
        );
        format!("{}{rules}\n\n{}{behind_nat}", table(std::slice::from_ref(&added)), sanitize(&hint))
    };
    output::value(args.listing.output.format, &added, text, || vec![added.id()])
}

async fn remove(client: &Client, text: &str, confirmation: ConfirmFlags) -> Result<(), Failure> {
    let id = hosting_model::service::domain::parse(text).map_err(Failure::usage)?.to_string();
    let found = client.domains().await?.items.into_iter().find(|it| it.id() == id);
    let domain = found.ok_or_else(|| {
        Failure::new(Kind::NotFound, format!("domain {id:?} not found; see `muster domains list`"))
    })?;
    if confirm_changes(
        confirmation,
        &sanitize(&format!("Stop routing {id} to {}/{}.", domain.project, domain.service)),
    )? {
        if let Some(removed) = client.remove_domain(&domain.name, &domain.path).await? {
            output::warning(&sanitize(&removed.warning));
        }
        output::line(&format!("domain/{id} removed"))?;
        let remaining_rules = rules::table_for_name(client, &domain.name).await;
        if !remaining_rules.is_empty() {
            output::line(&format!("These rules stay until `muster domains rules rm`:{remaining_rules}"))?;
        }
    }
    Ok(())
}
