//! Flags of the access commands: users, API tokens, `passwd` and the audit log.

use clap::{Args, Subcommand, ValueEnum};

use super::{Connection, Output};
use crate::complete::{ResourceKind, names};

/// `muster users`.
#[derive(Debug, Args)]
pub struct UsersArgs {
    #[command(subcommand)]
    pub(crate) verb: UsersVerb,
}

/// Subcommands of `muster users`.
#[derive(Debug, Subcommand)]
pub(crate) enum UsersVerb {
    /// List users
    List(UsersList),
    /// Create a user; without --password-stdin, print a password and an invite link, once
    #[command(visible_alias = "invite")]
    Create(UsersCreate),
    /// Change a user's role, scope or password, or enable or disable the user
    Set(UsersSet),
    /// List the enrolment tokens, hosts, users and other access that a user created
    Access(UsersAccess),
    /// Remove a user, end their sessions and revoke their API tokens and unused join tokens
    Rm(UsersRm),
}

/// A role.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Role {
    /// Read-only access
    Viewer,
    /// Change agent configurations and deploy services
    Operator,
    /// Full access
    Admin,
}

impl Role {
    /// The role's name in the API.
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Operator => "operator",
            Self::Admin => "admin",
        }
    }
}

/// The flags that limit a role to a scope.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Scope")]
pub struct ScopeFlags {
    /// Limit the role to this project, or to a prefix such as 'shop-*' (repeatable)
    #[arg(long, value_name = "NAME")]
    project: Vec<String>,
    /// Limit the role, and where its projects run, to hosts with these labels (repeatable)
    #[arg(long, value_name = "LABELS")]
    host_selector: Vec<String>,
    /// Limit the role to agents with these labels, such as team=shop,env=prod (repeatable)
    #[arg(long, value_name = "LABELS")]
    selector: Vec<String>,
    /// Limit the role to this configuration, or to a prefix such as 'shop-*' (repeatable)
    #[arg(long, value_name = "NAME")]
    config: Vec<String>,
    /// Let its projects add only this domain, or those under one such as '*.shop.example.com' (repeatable)
    #[arg(long, value_name = "NAME")]
    domain: Vec<String>,
}

impl ScopeFlags {
    /// The scope; `None` without any of the flags.
    pub(crate) fn scope(self) -> Option<api_base::scopes::Scope> {
        let scope = api_base::scopes::Scope {
            projects: self.project,
            hosts: self.host_selector,
            agents: self.selector,
            configs: self.config,
            domains: Some(self.domain).filter(|it| !it.is_empty()),
        };

        Some(scope).filter(|it| *it != api_base::scopes::Scope::default())
    }
}

/// `muster users list`.
#[derive(Debug, Clone, Args)]
pub(crate) struct UsersList {
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster users create`.
#[derive(Debug, Clone, Args)]
pub(crate) struct UsersCreate {
    /// Username
    pub(crate) name: String,
    /// User role
    #[arg(long, value_enum, default_value_t = Role::Viewer)]
    pub(crate) role: Role,
    /// Read the password from standard input
    #[arg(long)]
    pub(crate) password_stdin: bool,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
    #[command(flatten)]
    pub(crate) scope: ScopeFlags,
}

/// `muster users set`.
#[derive(Debug, Clone, Args)]
#[command(group(clap::ArgGroup::new("change").multiple(true).required(true)
    .args(["unscoped", "project", "host_selector", "selector", "config", "domain", "role", "disable", "enable", "new_password", "password_stdin"])))]
pub(crate) struct UsersSet {
    /// Username
    #[arg(add = names(ResourceKind::User))]
    pub(crate) name: String,
    /// User role
    #[arg(long, value_enum)]
    pub(crate) role: Option<Role>,
    /// Remove the user's scope, so that the role applies everywhere
    #[arg(long, conflicts_with = "ScopeFlags")]
    pub(crate) unscoped: bool,
    /// Disable the user: block login, end sessions and reject their API tokens
    #[arg(long, conflicts_with = "enable")]
    pub(crate) disable: bool,
    /// Re-enable the user
    #[arg(long)]
    pub(crate) enable: bool,
    /// Generate a new password, print it once and end the user's sessions
    #[arg(long, conflicts_with = "password_stdin")]
    pub(crate) new_password: bool,
    /// Read a new password from standard input and end the user's sessions
    #[arg(long)]
    pub(crate) password_stdin: bool,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
    #[command(flatten)]
    pub(crate) scope: ScopeFlags,
}

/// `muster users access`.
#[derive(Debug, Clone, Args)]
pub(crate) struct UsersAccess {
    /// Username; the user may already be removed
    #[arg(add = names(ResourceKind::User))]
    pub(crate) name: String,
    /// Become the owner of the user's objects, which resumes suspended Git sources and silences
    #[arg(long)]
    pub(crate) take_over: bool,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster users rm`.
#[derive(Debug, Clone, Args)]
pub(crate) struct UsersRm {
    /// Username
    #[arg(add = names(ResourceKind::User))]
    pub(crate) name: String,
    /// Skip the confirmation prompt
    #[arg(long, short)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster api-tokens`.
#[derive(Debug, Args)]
pub struct ApiTokensArgs {
    #[command(subcommand)]
    pub(crate) verb: ApiTokensVerb,
}

/// Subcommands of `muster api-tokens`.
#[derive(Debug, Subcommand)]
pub(crate) enum ApiTokensVerb {
    /// List your API tokens, or all users' tokens if you are an admin
    List(ApiTokensList),
    /// Create an API token and print it once
    Create(ApiTokensCreate),
    /// Revoke an API token immediately
    Revoke(ApiTokensRevoke),
}

/// `muster api-tokens list`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ApiTokensList {
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster api-tokens create`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ApiTokensCreate {
    /// Label describing the token's purpose
    pub(crate) label: String,
    /// Token role; cannot exceed your own
    #[arg(long, value_enum, default_value_t = Role::Viewer)]
    pub(crate) role: Role,
    /// Token lifetime (90s, 15m, 12h, 90d) [default: no expiry]
    #[arg(long, value_name = "DURATION")]
    pub(crate) expires: Option<String>,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
    #[command(flatten)]
    pub(crate) scope: ScopeFlags,
}

/// `muster api-tokens revoke`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ApiTokensRevoke {
    /// Token ID, as shown by the list command
    #[arg(add = names(ResourceKind::ApiToken))]
    pub(crate) id: String,
    /// Skip the confirmation prompt
    #[arg(long, short)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster passwd`.
#[derive(Debug, Clone, Args)]
pub struct PasswdArgs {
    /// Read the current and new passwords from standard input, one per line
    #[arg(long)]
    pub(crate) password_stdin: bool,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster audit`.
#[derive(Debug, Clone, Args)]
pub struct AuditArgs {
    /// Filter by user or API token
    #[arg(long, value_name = "NAME", add = names(ResourceKind::User))]
    pub(crate) actor: Option<String>,
    /// Filter by action (config.create) or resource type (config)
    #[arg(long)]
    pub(crate) action: Option<String>,
    /// Filter by object (config/otel) or resource type (config)
    #[arg(long)]
    pub(crate) object: Option<String>,
    /// Show entries since a relative time (30m, 2h, 7d), local time ('yesterday 14:00') or timestamp (2026-11-30T03:04:05Z)
    #[arg(long, value_name = "TIME")]
    pub(crate) since: Option<String>,
    /// Show entries before this time; same format as --since
    #[arg(long, value_name = "TIME")]
    pub(crate) until: Option<String>,
    /// Maximum number of entries, newest first
    #[arg(long, value_name = "COUNT", default_value_t = 100,
        value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) limit: u32,
    /// Export all entries to standard output, oldest first (admin only)
    #[arg(long, value_enum, value_name = "FORMAT", conflicts_with_all = ["limit", "format"])]
    pub(crate) export: Option<ExportFormat>,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// File format of an audit log export.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum ExportFormat {
    /// Comma-separated values, for spreadsheets
    Csv,
    /// One JSON object per line
    Ndjson,
}
