//! `muster domains rules`, and the same flags of `muster domains add`.

use std::io::{self, IsTerminal as _};

use cli_base::args::Global;
use cli_base::consent::confirm_changes;
use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::output::sanitize;
use host_proto::desired::Domain;
use hosting_api::Client;
use hosting_api::ingress::{BasicAuthUser, DomainRules, DomainRulesChange, ForwardAuth};
use hosting_model::service::domain;

use crate::args::ingress::{RuleFlags, RulesVerb};
use crate::client;

pub(super) async fn run(verb: RulesVerb, global: &Global) -> Result<(), Failure> {
    match verb {
        RulesVerb::List(args) => {
            let list = client(&args.connection, global)?.domain_rules().await?;
            output::value(
                args.output.format,
                &list,
                || table(&list.items),
                || list.items.iter().map(DomainRules::id).collect(),
            )
        }
        RulesVerb::Set { domain, rules, listing } => {
            let (at, client) =
                (domain::parse(&domain).map_err(Failure::usage)?, client(&listing.connection, global)?);
            let change = change(*rules, &client, &at).await?;
            let change =
                change.ok_or_else(|| Failure::usage("give a rule, such as --allow or --basic-auth"))?;
            let set = client.change_domain_rules(&at.name, &at.path, &change).await?;
            output::value(
                listing.output.format,
                &set,
                || table(std::slice::from_ref(&set)),
                || vec![set.id()],
            )
        }
        RulesVerb::Rm { domain, consent, connection } => {
            let (at, client) =
                (domain::parse(&domain).map_err(Failure::usage)?, client(&connection, global)?);
            let missing = || {
                Failure::new(Kind::NotFound, format!("{at} has no rules; see `muster domains rules list`"))
            };
            let old = find(&client, &at).await?.ok_or_else(missing)?;
            if confirm_changes(
                consent,
                &sanitize(&format!("Remove the rules of {at}: {}.", describe(&old).join("; "))),
            )? {
                client.remove_domain_rules(&at.name, &at.path).await?;
                output::line(&format!("rules of {at} removed"))?;
            }
            Ok(())
        }
    }
}

async fn find(client: &Client, at: &Domain) -> Result<Option<DomainRules>, Failure> {
    Ok(client.domain_rules().await?.items.into_iter().find(|it| it.id() == at.to_string()))
}

/// The rules on a name, as a table after a blank line. Nothing if there are none, or the server is too old for them.
pub(super) async fn table_for_name(client: &Client, name: &str) -> String {
    let mut all = client.domain_rules().await.unwrap_or_default().items;
    all.retain(|it| hosting_model::hosting::ingress::name_covers(&it.name, name));
    if all.is_empty() { String::new() } else { format!("\n\n{}", table(&all)) }
}

/// `None` without any flag.
pub(super) async fn change(
    flags: RuleFlags,
    client: &Client,
    at: &Domain,
) -> Result<Option<DomainRulesChange>, Failure> {
    let mut change = DomainRulesChange::default();
    // Removal requires an explicit keyword, so that an unset variable in a script cannot open up a domain.
    let or_empty = |text: String| if text == "none" { String::new() } else { text };
    change.inherit = flags.inherit;
    change.redirect = flags.redirect.map(or_empty);
    change.allow = flags.allow.map(|all| if all == ["any"] { Vec::new() } else { all });
    change.forward_auth = flags.forward_auth.map(|address| ForwardAuth {
        address: or_empty(address),
        copy_headers: flags.copy_header,
        sign_in: flags.sign_in,
    });
    let edits_users = !(flags.basic_auth.is_empty() && flags.remove_user.is_empty());
    let edits_headers = !(flags.header.is_empty() && flags.remove_header.is_empty());
    let mut old = match edits_users || edits_headers {
        true => find(client, at).await?.unwrap_or_default(),
        false => DomainRules::default(),
    };
    let unknown = |name: &str| Failure::new(Kind::NotFound, format!("the rules of {at} have no {name:?}"));
    if edits_headers {
        for name in &flags.remove_header {
            old.headers.remove(&name.to_ascii_lowercase()).ok_or_else(|| unknown(name))?;
        }
        for text in &flags.header {
            let (name, value) =
                text.split_once(':').ok_or_else(|| Failure::usage("--header takes 'NAME: VALUE'"))?;
            old.headers.insert(name.to_ascii_lowercase(), value.trim().to_owned());
        }
        change.headers = Some(old.headers);
    }
    if edits_users {
        if let Some(name) = flags.remove_user.iter().find(|it| !old.users.contains(it)) {
            return Err(unknown(name));
        }
        old.users.retain(|it| !flags.remove_user.contains(it) && !flags.basic_auth.contains(it));
        let kept = old.users.into_iter().map(|name| BasicAuthUser { name, password: None });
        change.users = Some(kept.chain(with_passwords(flags.basic_auth)?).collect());
    }
    Ok((change != DomainRulesChange::default()).then_some(change))
}

fn with_passwords(names: Vec<String>) -> Result<Vec<BasicAuthUser>, Failure> {
    if names.iter().any(|it| it.contains(':')) {
        return Err(Failure::usage(
            "--basic-auth takes only the user name; the password is read from standard input",
        ));
    }
    let passwords = secrets(names.iter().map(|it| format!("password of {it}")).collect())?;
    Ok(names
        .into_iter()
        .zip(passwords)
        .map(|(name, it)| BasicAuthUser { name, password: Some(it) })
        .collect())
}

/// One secret for each description: from a prompt, or else from a line of standard input.
pub(crate) fn secrets(wanted: Vec<String>) -> Result<Vec<String>, Failure> {
    if wanted.is_empty() || io::stdin().is_terminal() {
        let ask = |description| rpassword::prompt_password(format!("Enter the {description}: "));
        return wanted
            .iter()
            .map(ask)
            .collect::<Result<_, _>>()
            .map_err(|it| cli_base::input::unreadable("the terminal", &it));
    }
    let text = cli_base::input::secret_text(io::stdin().lock(), "standard input")?;
    let mut lines = text.lines();
    let line = |description| {
        lines
            .next()
            .map(str::to_owned)
            .ok_or_else(|| Failure::usage(format!("standard input has no line with the {description}")))
    };
    wanted.iter().map(line).collect()
}

fn describe(rules: &DomainRules) -> Vec<String> {
    let list = |description, items: &[String]| {
        (!items.is_empty()).then(|| format!("{description} {}", items.join(", ")))
    };
    let kinds = [
        (!rules.inherit).then(|| "inherits no rules".to_owned()),
        list("allow", &rules.allow),
        rules.redirect.as_ref().map(|it| format!("redirect to {it}")),
        list("basic auth for", &rules.users),
        rules.forward_auth.as_ref().map(|it| format!("forward auth by {}", it.address)),
    ];
    kinds
        .into_iter()
        .flatten()
        .chain(rules.headers.iter().map(|(name, value)| format!("header {name}: {value}")))
        .collect()
}

fn table(all: &[DomainRules]) -> String {
    let rows: Vec<_> = all
        .iter()
        .flat_map(|rules| {
            describe(rules).into_iter().map(move |it| vec![sanitize(&rules.id()), sanitize(&it)])
        })
        .collect();
    if rows.is_empty() {
        return "No access rules.".to_owned();
    }
    let warnings = all
        .iter()
        .flat_map(|rules| rules.warnings.iter().map(move |it| sanitize(&format!("{}: {it}", rules.id()))));
    std::iter::once(output::table(&["domain", "rule"], rows)).chain(warnings).collect::<Vec<_>>().join("\n\n")
}
