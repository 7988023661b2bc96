//! `muster domains rules`, and the same flags of `muster domains add`.

use std::io::{self, IsTerminal as _};

use cli_base::args::Global;
use cli_base::confirmation::confirm_changes;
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
            let (target, client) =
                (domain::parse(&domain).map_err(Failure::usage)?, client(&listing.connection, global)?);
            let change = build_change(*rules, &client, &target).await?;
            let change =
                change.ok_or_else(|| Failure::usage("give a rule, such as --allow or --basic-auth"))?;
            let set = client.change_domain_rules(&target.name, &target.path, &change).await?;
            output::value(
                listing.output.format,
                &set,
                || table(std::slice::from_ref(&set)),
                || vec![set.id()],
            )
        }
        RulesVerb::Rm { domain, confirmation, connection } => {
            let (target, client) =
                (domain::parse(&domain).map_err(Failure::usage)?, client(&connection, global)?);
            let missing = || {
                Failure::new(
                    Kind::NotFound,
                    format!("{target} has no rules; see `muster domains rules list`"),
                )
            };
            let old = find(&client, &target).await?.ok_or_else(missing)?;
            if confirm_changes(
                confirmation,
                &sanitize(&format!("Remove the rules of {target}: {}.", describe(&old).join("; "))),
            )? {
                client.remove_domain_rules(&target.name, &target.path).await?;
                output::line(&format!("rules of {target} removed"))?;
            }
            Ok(())
        }
    }
}

async fn find(client: &Client, target: &Domain) -> Result<Option<DomainRules>, Failure> {
    Ok(client.domain_rules().await?.items.into_iter().find(|it| it.id() == target.to_string()))
}

/// Returns the rules that cover a name, as a table after a blank line. Returns an empty string if there are none. It
/// follows a change, which a failure here must not hide.
pub(super) async fn table_for_name(client: &Client, name: &str) -> String {
    let mut all = client.domain_rules().await.unwrap_or_default().items;
    all.retain(|it| hosting_model::hosting::ingress::name_covers(&it.name, name));
    if all.is_empty() { String::new() } else { format!("\n\n{}", table(&all)) }
}

/// Builds the change request from the flags. Returns `None` if no flag is set.
pub(super) async fn build_change(
    flags: RuleFlags,
    client: &Client,
    target: &Domain,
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
        true => find(client, target).await?.unwrap_or_default(),
        false => DomainRules::default(),
    };
    let unknown =
        |name: &str| Failure::new(Kind::NotFound, format!("the rules of {target} have no {name:?}"));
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
        let existing_users = old.users.into_iter().map(|name| BasicAuthUser { name, password: None });
        change.users = Some(existing_users.chain(with_passwords(flags.basic_auth)?).collect());
    }
    Ok((change != DomainRulesChange::default()).then_some(change))
}

fn with_passwords(names: Vec<String>) -> Result<Vec<BasicAuthUser>, Failure> {
    if names.iter().any(|it| it.contains(':')) {
        return Err(Failure::usage(
            "--basic-auth takes only the user name; the password is read from standard input",
        ));
    }
    let passwords = read_secrets(names.iter().map(|it| format!("password of {it}")).collect())?;
    Ok(names
        .into_iter()
        .zip(passwords)
        .map(|(name, it)| BasicAuthUser { name, password: Some(it) })
        .collect())
}

/// Reads one secret per description, from a prompt or else from a line of standard input.
pub(crate) fn read_secrets(descriptions: Vec<String>) -> Result<Vec<String>, Failure> {
    if descriptions.is_empty() || io::stdin().is_terminal() {
        let ask = |description| rpassword::prompt_password(format!("Enter the {description}: "));
        return descriptions
            .iter()
            .map(ask)
            .collect::<Result<_, _>>()
            .map_err(|it| cli_base::input::read_failure("the terminal", &it));
    }
    let text = cli_base::input::text(io::stdin().lock(), "standard input")?;
    let mut lines = text.lines();
    let line = |description| {
        lines
            .next()
            .map(str::to_owned)
            .ok_or_else(|| Failure::usage(format!("standard input has no line with the {description}")))
    };
    descriptions.iter().map(line).collect()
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
