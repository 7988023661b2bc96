//! `muster sso`, `muster totp` and `muster ci-rules`.

use std::collections::BTreeMap;

use api_base::scopes::Scope;
use api_base::session::sign_in::{CiRule, SignInSettings, SignInUser, SsoGroup, SsoProvider};

use super::login::{password, prompt_line};
use crate::args::Global;
use crate::args::sign_in::{
    CiRuleCreate, CiRulesVerb, RemoveFlags, ShowFlags, SignInCommand, SsoConfigure, SsoVerb, TotpVerb,
};
use crate::confirmation::confirm;
use crate::context::client;
use crate::failure::Failure;
use crate::output::{self, pluralize, sanitize};
use crate::runtime::runtime;

/// Runs `muster sso`, `muster totp` or `muster ci-rules`.
pub fn sign_in(command: SignInCommand, global: &Global) -> Result<(), Failure> {
    match command {
        SignInCommand::Sso(verb) => runtime()?.block_on(sso(verb, global)),
        SignInCommand::Totp(verb) => runtime()?.block_on(totp(verb, global)),
        SignInCommand::CiRules(verb) => runtime()?.block_on(ci_rules(verb, global)),
    }
}

async fn sso(verb: SsoVerb, global: &Global) -> Result<(), Failure> {
    match verb {
        SsoVerb::Show(show) => {
            print_settings(&show, &client(&show.connection, global)?.sign_in_settings().await?)
        }
        SsoVerb::Configure(args) => configure(*args, global).await,
        SsoVerb::Map { group, role, scope, connection } => {
            let group = SsoGroup { name: group, role: role.as_str().to_owned(), scope: scope.scope() };
            client(&connection, global)?.set_sso_group(&group).await?;
            let (name, scope_label) = (sanitize(&group.name), describe_scope(group.scope.as_ref()));
            output::line(&format!("Members of {name} have the role {} ({scope_label}).", group.role))
        }
        SsoVerb::Unmap { group, remove } => {
            let question = format!("End the access that group {} gives.", sanitize(&group));
            confirm_and_connect(&remove, &question, global)?.delete_sso_group(&group).await?;
            output::line(&format!("Group {} no longer gives access.", sanitize(&group)))
        }
        SsoVerb::Users(ShowFlags { output, connection }) => {
            let users = client(&connection, global)?.sign_in_settings().await?.users;
            let header = ["name", "signs in with", "groups", "confirmed", "access until", "note"];
            let table = || output::table(&header, users.iter().map(user_row));
            output::value(output.format, &users, table, || users.iter().map(|it| it.name.clone()).collect())
        }
        SsoVerb::PasswordLogin { state, mut remove } => {
            remove.yes |= state == "on";
            let question = "Switch password login off and end the sessions of local users.";
            confirm_and_connect(&remove, question, global)?.set_password_login(state == "on").await?;
            output::line(match state.as_str() {
                "on" => "Password login is on.",
                _ => {
                    "Password login is off. To recover, run on the server's machine: muster admin reset-login"
                }
            })
        }
        SsoVerb::Rm(remove) => {
            let question = "Remove the provider and end the access of its users.";
            confirm_and_connect(&remove, question, global)?.delete_sso_provider().await?;
            output::line("Single sign-on removed.")
        }
    }
}

async fn configure(args: SsoConfigure, global: &Global) -> Result<(), Failure> {
    let client = client(&args.show.connection, global)?;
    let stored = client.sign_in_settings().await?.provider;
    let has_other_issuer = |it: &SsoProvider| args.issuer.as_ref().is_some_and(|issuer| *issuer != it.issuer);
    let old = stored.filter(|it| !has_other_issuer(it)).unwrap_or_default();
    let secret = args.client_secret_stdin.then(|| crate::input::text(std::io::stdin(), "the client secret"));
    let mut parameters = old.parameters;
    parameters.extend(args.parameters);
    parameters.retain(|_, value| !value.is_empty());
    let provider = SsoProvider {
        issuer: args.issuer.unwrap_or(old.issuer),
        client_id: args.client_id.unwrap_or(old.client_id),
        secret: secret.transpose()?.map(|it| it.trim().to_owned()),
        label: args.label.or(old.label),
        oauth_scopes: if args.oauth_scopes.is_empty() { old.oauth_scopes } else { args.oauth_scopes },
        groups_claim: args.groups_claim.or(old.groups_claim),
        parameters,
        check_every: args.check_every.or(old.check_every),
        outage_limit: args.outage_limit.or(old.outage_limit),
    };
    if provider.issuer.is_empty() || provider.client_id.is_empty() {
        return Err(Failure::usage("a new provider needs --issuer and --client-id"));
    }
    print_settings(&args.show, &client.set_sso_provider(&provider).await?)
}

fn print_settings(show: &ShowFlags, settings: &SignInSettings) -> Result<(), Failure> {
    let text = || {
        let mut lines = match settings.provider.clone() {
            None => vec![("provider", "none; set one with muster sso configure".to_owned())],
            Some(it) => vec![
                ("provider", it.label.unwrap_or_default()),
                ("issuer", it.issuer),
                ("client ID", it.client_id),
                ("OAuth scopes", it.oauth_scopes.join(" ")),
                ("parameters", format_pairs(&it.parameters)),
                ("groups claim", it.groups_claim.unwrap_or_default()),
                ("check every", it.check_every.unwrap_or_default()),
                ("outage limit", it.outage_limit.unwrap_or_default()),
            ],
        };
        lines.push(("redirect URI", settings.redirect_uri.clone()));
        lines.push(("password login", if settings.password_login { "on" } else { "off" }.to_owned()));
        lines.push(("second factor", if settings.require_totp { "required" } else { "optional" }.to_owned()));
        lines.retain(|(_, value)| !value.is_empty());
        let summary: String =
            lines.iter().map(|(name, value)| format!("{name:<16}{}\n", sanitize(value))).collect();
        let row =
            |it: &SsoGroup| vec![sanitize(&it.name), sanitize(&it.role), describe_scope(it.scope.as_ref())];
        match settings.groups.as_slice() {
            [] => format!("{summary}\nNo group gives access. Add one with: muster sso map GROUP --role ROLE"),
            groups => {
                format!("{summary}\n{}", output::table(&["group", "role", "scope"], groups.iter().map(row)))
            }
        }
    };
    output::value(show.output.format, settings, text, || {
        settings.groups.iter().map(|it| it.name.clone()).collect()
    })
}

fn user_row(user: &SignInUser) -> Vec<String> {
    let cells = match user.sso.clone() {
        None => [if user.totp { "password and TOTP" } else { "password" }, "", "", "", ""].map(str::to_owned),
        Some(it) => [
            "SSO".to_owned(),
            it.groups.join(","),
            it.confirmed_at,
            it.access_until.unwrap_or_else(|| "ended".to_owned()),
            it.error.unwrap_or_default(),
        ],
    };
    [&user.name].into_iter().chain(&cells).map(|it| sanitize(it)).collect()
}

async fn totp(verb: TotpVerb, global: &Global) -> Result<(), Failure> {
    match verb {
        TotpVerb::Status(ShowFlags { output, connection }) => {
            let status = client(&connection, global)?.totp_status().await?;
            let remaining = pluralize(status.recovery_codes_left, "recovery code", "recovery codes");
            let text = || match (status.local, status.enabled) {
                (false, _) => {
                    "You sign in through the identity provider, which manages second factors.".to_owned()
                }
                (true, false) => "No second factor. Add one with: muster totp enable".to_owned(),
                (true, true) => format!("Second factor enabled; {remaining} left."),
            };
            output::value(output.format, &status, text, Vec::new)
        }
        TotpVerb::Enable { password_stdin, connection } => {
            let client = client(&connection, global)?;
            let user = client.session().await?.user.name;
            let password = if password_stdin { prompt_line("")? } else { password(false, &user)? };
            let secret = client.begin_totp(password).await?;
            let (key, uri) = (sanitize(&secret.secret), sanitize(&secret.otpauth_uri));
            output::line(&format!("Add this key to your authenticator app:\n  {key}\n  {uri}"))?;
            let codes = client.confirm_totp(prompt_line("Code from the app: ")?).await?.recovery_codes;
            let codes: String = codes.iter().map(|code| format!("\n  {}", sanitize(code))).collect();
            output::line(&format!(
                "Second factor enabled. Each of these recovery codes works once; they are not shown again:{codes}"
            ))
        }
        TotpVerb::Disable { code, connection } => {
            let client = client(&connection, global)?;
            client.disable_totp(code.map_or_else(|| prompt_line("Code or recovery code: "), Ok)?).await?;
            output::line("Second factor removed.")
        }
        TotpVerb::Require { state, mut remove } => {
            remove.yes |= state == "off";
            let question = "Require a second factor, and end the sessions of local users who have none.";
            confirm_and_connect(&remove, question, global)?.require_totp(state == "on").await?;
            output::line(match state.as_str() {
                "on" => "A second factor is required. Users who have none log in and run: muster totp enable",
                _ => "A second factor is optional.",
            })
        }
        TotpVerb::Reset { name, remove } => {
            let question = format!("Remove the second factor of {}.", sanitize(&name));
            confirm_and_connect(&remove, &question, global)?.reset_totp(&name).await?;
            output::line(&format!("{} has no second factor now.", sanitize(&name)))
        }
    }
}

async fn ci_rules(verb: CiRulesVerb, global: &Global) -> Result<(), Failure> {
    match verb {
        CiRulesVerb::List(ShowFlags { output, connection }) => {
            let list = client(&connection, global)?.ci_rules().await?;
            let row = |it: &CiRule| {
                let (audience, scope) =
                    (it.audience.clone().unwrap_or_default(), describe_scope(it.scope.as_ref()));
                let cells = [
                    &it.name,
                    &it.issuer,
                    &audience,
                    &format_pairs(&it.claims),
                    &it.role,
                    &scope,
                    &it.created_by,
                ];
                cells.map(|cell| sanitize(cell)).to_vec()
            };
            let header = ["name", "issuer", "audience", "claims", "role", "scope", "owner"];
            let table = || output::table(&header, list.items.iter().map(row));
            output::value(output.format, &list, table, || {
                list.items.iter().map(|it| it.name.clone()).collect()
            })
        }
        CiRulesVerb::Create(args) => {
            let CiRuleCreate { name, issuer, claims: claim_args, audience, role, scope, lifetime, show } =
                *args;
            let issuer = match issuer.as_str() {
                "github" => "https://token.actions.githubusercontent.com".to_owned(),
                "gitlab" => "https://gitlab.com".to_owned(),
                _ => issuer,
            };
            let claims: BTreeMap<_, _> = claim_args.iter().cloned().collect();
            if claims.len() < claim_args.len() {
                return Err(Failure::usage("a claim is given twice; create one rule for each value"));
            }
            let (role, scope) = (role.as_str().to_owned(), scope.scope());
            let rule =
                CiRule { name, issuer, audience, claims, role, scope, lifetime, created_by: String::new() };
            let client = client(&show.connection, global)?;
            let rule = client.create_ci_rule(&rule).await?;
            let (name, audience) =
                (sanitize(&rule.name), sanitize(rule.audience.as_deref().unwrap_or_default()));
            let text = || {
                let url = client.base();
                format!(
                    "Rule {name} created for the audience {audience}. In a job, run: muster login {url} --ci {name}"
                )
            };
            output::value(show.output.format, &rule, text, || vec![rule.name.clone()])
        }
        CiRulesVerb::Rm { name, remove } => {
            let question = format!("Remove CI rule {} and revoke its tokens.", sanitize(&name));
            confirm_and_connect(&remove, &question, global)?.delete_ci_rule(&name).await?;
            output::line(&format!("CI rule {} removed.", sanitize(&name)))
        }
    }
}

fn confirm_and_connect(
    remove: &RemoveFlags,
    question: &str,
    global: &Global,
) -> Result<api_base::Client, Failure> {
    let client = client(&remove.connection, global)?;
    if !remove.yes {
        confirm(question)?;
    }
    Ok(client)
}

fn describe_scope(scope: Option<&Scope>) -> String {
    scope.map_or_else(|| "everywhere".to_owned(), |scope| sanitize(&scope.to_string()))
}

fn format_pairs(map: &BTreeMap<String, String>) -> String {
    map.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" ")
}
