//! `muster users` and `muster passwd`.

use std::io::{self, IsTerminal};

use api_base::scopes::Scope;
use api_base::session::PasswordChange;
use api_base::users::{Account, AccountChange, CreatedAccess, NewAccount, NewPassword};

use crate::args::Global;
use crate::args::access::{
    PasswdArgs, UsersAccess, UsersArgs, UsersCreate, UsersList, UsersRm, UsersSet, UsersVerb,
};
use crate::confirmation::confirm;
use crate::context::client;
use crate::failure::{Failure, Kind};
use crate::output::{self, sanitize};
use crate::runtime::runtime;

/// Lists, creates, changes and removes users.
pub fn users(args: UsersArgs, global: &Global) -> Result<(), Failure> {
    let runtime = runtime()?;
    match args.verb {
        UsersVerb::List(args) => runtime.block_on(list(args, global)),
        UsersVerb::Create(args) => runtime.block_on(create(args, global)),
        UsersVerb::Set(args) => runtime.block_on(set(args, global)),
        UsersVerb::Access(args) => runtime.block_on(access(&args, global)),
        UsersVerb::Rm(args) => runtime.block_on(rm(args, global)),
    }
}

async fn list(args: UsersList, global: &Global) -> Result<(), Failure> {
    let users = client(&args.connection, global)?.users().await?;
    let table = || {
        let row = |user @ Account { scope, .. }: &Account| {
            let state = if user.disabled { "disabled" } else { "active" };
            vec![
                sanitize(&user.name),
                user.role.clone(),
                state.to_owned(),
                user.created_at.clone(),
                scope_text(scope.as_ref()),
            ]
        };
        output::table(&["name", "role", "state", "created", "scope"], users.items.iter().map(row))
    };
    output::value(args.output.format, &users, table, || {
        users.items.iter().map(|user| user.name.clone()).collect()
    })
}

async fn create(args: UsersCreate, global: &Global) -> Result<(), Failure> {
    let password = args.password_stdin.then(|| read_stdin_lines(1)).transpose()?;
    let password = password.and_then(|mut lines| lines.pop());
    let new = NewAccount {
        name: args.name,
        role: args.role.as_str().to_owned(),
        password,
        scope: args.scope.scope(),
    };

    let created = client(&args.connection, global)?.create_user(&new).await?;
    output::value(
        args.output.format,
        &created,
        || describe(&created, "created"),
        || vec![created.name.clone()],
    )
}

async fn set(args: UsersSet, global: &Global) -> Result<(), Failure> {
    let password = match (args.new_password, args.password_stdin) {
        (true, _) => Some(NewPassword::Make(true)),
        (_, true) => read_stdin_lines(1)?.pop().map(NewPassword::Is),
        _ => None,
    };
    let change = AccountChange {
        role: args.role.map(|role| role.as_str().to_owned()),
        disabled: (args.disable || args.enable).then_some(args.disable),
        password,
        scope: args.scope.scope(),
        unscoped: args.unscoped,
    };
    let changed = client(&args.connection, global)?.change_user(&args.name, &change).await?;
    output::value(
        args.output.format,
        &changed,
        || describe(&changed, "updated"),
        || vec![changed.name.clone()],
    )
}

/// Formats a scope, or `everywhere` if there is none.
pub(super) fn scope_text(scope: Option<&Scope>) -> String {
    scope.map_or_else(|| "everywhere".to_owned(), |scope| sanitize(&scope.to_string()))
}

/// Describes a user, including a generated password if there is one.
fn describe(user @ Account { scope, .. }: &Account, action: &str) -> String {
    let scope = scope.as_ref().map(|it| format!(" of {}", scope_text(Some(it)))).unwrap_or_default();
    let state = if user.disabled { ", disabled" } else { "" };
    let line = format!("User {} {action} ({}{scope}{state}).", sanitize(&user.name), user.role);
    if let Some(url) = &user.invite_url {
        output::note(&format!("Invite link, which works once within 7 days: {}", sanitize(url)));
    }
    match &user.password {
        Some(password) => format!("{line}\npassword  {password}\nThis password is shown once."),
        None => line,
    }
}

async fn rm(args: UsersRm, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let name = sanitize(&args.name);
    // Read first, because admins can remove themselves.
    let review = match client.created_access(&args.name).await {
        Ok(list) if list.items.is_empty() => String::new(),
        Ok(list) => format!(
            "\n\nReview the access that {name} created:\n{}\n\nTo own it and keep it working: muster users access {name} --take-over",
            access_table(&list.items)
        ),
        Err(error) => {
            output::warning(&format!("cannot list the access that {name} created: {error}"));
            String::new()
        }
    };
    if !args.yes {
        confirm(&format!(
            "Remove user {name}: sessions end, API tokens and unused join tokens are revoked.{review}"
        ))?;
    }
    client.delete_user(&args.name).await?;
    output::line(&format!("User {name} removed.{}", if args.yes { review.as_str() } else { "" }))
}

async fn access(args: &UsersAccess, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    if args.take_over {
        client.take_over_access(&args.name).await?;
    }
    let list = client.created_access(&args.name).await?;
    let table = || match list.items.is_empty() {
        true if args.take_over => format!("Took over all that {} owned.", sanitize(&args.name)),
        true => format!("No access created by {}.", sanitize(&args.name)),
        false => access_table(&list.items),
    };
    output::value(args.output.format, &list, table, || {
        list.items.iter().map(|it| format!("{}/{}", it.kind, it.name)).collect()
    })
}

/// Formats a table of the items, each with what removing its owner does to it, and the command that ends it.
fn access_table(items: &[CreatedAccess]) -> String {
    let rows = items.iter().map(|item| {
        let name = sanitize(&item.name);
        let command = match item.kind.as_str() {
            "token" => format!("muster tokens revoke {name}"),
            "host" => format!("muster hosts rm {name}"),
            "user" => format!("muster users set {name} --new-password"),
            "approval-rule" => format!("muster certificates remove-rule {name}"),
            "backup-target" => format!("muster backups targets rm {name}"),
            "webhook" => format!("muster webhooks rm {name}"),
            "alert-channel" => format!("muster alerts channels rm {name}"),
            "backup-schedule" => format!("muster backups unschedule {name}"),
            "registry" => format!("muster registries rm {name}"),
            "source" => format!("muster sources rm {name}"),
            "sso-group" => format!("muster sso unmap {name}"),
            "sso-provider" => "muster sso rm".to_owned(),
            _ => String::new(),
        };
        let fate = match item.kind.as_str() {
            "api-token" | "join-token" => "revoked",
            "ci-rule" => "deleted",
            "silence" | "source" => "suspended",
            _ => "keeps working",
        };
        vec![sanitize(&item.kind), name, sanitize(&item.label), fate.to_owned(), command]
    });
    output::full_table(&["kind", "name", "label", "without the user", "to end it"], rows)
}

/// `muster passwd`.
pub fn passwd(args: &PasswdArgs, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let change = if args.password_stdin {
        let mut lines = read_stdin_lines(2)?.into_iter();
        PasswordChange { current: lines.next().unwrap_or_default(), new: lines.next().unwrap_or_default() }
    } else {
        prompt_password_change()?
    };
    runtime()?.block_on(client.change_password(&change))?;
    output::line("Password changed; your other sessions were logged out.")
}

fn prompt_password_change() -> Result<PasswordChange, Failure> {
    if !io::stdin().is_terminal() {
        return Err(Failure::new(Kind::Usage, "cannot prompt for passwords without a terminal")
            .hint("Pass the current and new passwords with --password-stdin, one per line."));
    }
    let ask = |prompt: &str| {
        rpassword::prompt_password(prompt).map_err(|error| Failure::new(Kind::Usage, error.to_string()))
    };
    let (current, new) = (ask("Current password: ")?, ask("New password: ")?);
    if ask("Confirm new password: ")? != new {
        return Err(Failure::new(Kind::Usage, "the new passwords do not match; nothing was changed"));
    }
    Ok(PasswordChange { current, new })
}

/// Reads exactly `count` non-empty lines from standard input.
fn read_stdin_lines(count: usize) -> Result<Vec<String>, Failure> {
    let text =
        crate::input::text(io::stdin(), "the password").map_err(|it| Failure::usage(it.to_string()))?;
    let lines: Vec<String> = text.lines().map(str::to_owned).collect();
    if lines.len() != count || lines.iter().any(String::is_empty) {
        let expected = if count == 1 { "one line" } else { "two lines, the current and the new password," };
        return Err(Failure::usage(format!("--password-stdin: {expected} must come from standard input")));
    }
    Ok(lines)
}
