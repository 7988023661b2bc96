//! Flags of the sign-in commands: single sign-on, second factors and CI rules.

use clap::{ArgAction, Args, Subcommand};

use super::access::{Role, ScopeFlags};
use super::{Connection, Output};
use crate::complete::{ResourceKind, names};

/// Top-level commands.
#[derive(Debug, Subcommand)]
pub enum SignInCommand {
    /// Set up single sign-on with an OpenID Connect provider
    #[command(subcommand)]
    Sso(SsoVerb),
    /// Manage second factors for password logins
    #[command(subcommand)]
    Totp(TotpVerb),
    /// Let CI jobs log in without a stored secret
    #[command(subcommand)]
    CiRules(CiRulesVerb),
}

/// Authentication method flags of `muster login`.
#[derive(Debug, Clone, Args)]
pub(crate) struct LoginMethod {
    /// Second-factor code or recovery code [default: prompt if required]
    #[arg(long, value_name = "CODE")]
    pub(crate) code: Option<String>,
    /// Sign in through the identity provider, in a browser
    #[arg(long, conflicts_with_all = ["user", "password_stdin", "code", "ci"])]
    pub(crate) sso: bool,
    /// With --sso, print a URL to open on any machine, and ask for the code that it shows
    #[arg(long, requires = "sso")]
    pub(crate) no_browser: bool,
    /// Log in as a CI job under this rule, with the OIDC token in MUSTER_ID_TOKEN or from GitHub Actions
    #[arg(long, value_name = "RULE", conflicts_with_all = ["user", "password_stdin", "code"])]
    pub(crate) ci: Option<String>,
    /// With --ci, the audience to request from GitHub Actions [default: the server URL]
    #[arg(long, requires = "ci")]
    pub(crate) audience: Option<String>,
}

/// Output and connection flags.
#[derive(Debug, Clone, Args)]
pub struct ShowFlags {
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// Confirmation and connection flags of commands that revoke access.
#[derive(Debug, Clone, Args)]
pub struct RemoveFlags {
    /// Skip the confirmation prompt
    #[arg(long, short)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster sso`.
#[derive(Debug, Subcommand)]
pub enum SsoVerb {
    /// Show the provider, the redirect URI and the mapped groups
    Show(ShowFlags),
    /// Set or change the provider; omitted settings are kept
    Configure(Box<SsoConfigure>),
    /// Give the members of a group a role, everywhere or within a scope
    Map {
        /// Group name, as in the provider's groups claim
        group: String,
        /// Role of the members
        #[arg(long, value_enum)]
        role: Role,
        #[command(flatten)]
        scope: ScopeFlags,
        #[command(flatten)]
        connection: Connection,
    },
    /// Take away the access that a group gives
    Unmap {
        /// Group name
        group: String,
        #[command(flatten)]
        remove: RemoveFlags,
    },
    /// List how each user signs in, and when the provider last confirmed them
    Users(ShowFlags),
    /// Switch password login on or off
    PasswordLogin {
        /// Whether local users can log in
        #[arg(value_name = "STATE", value_parser = ["on", "off"], action = ArgAction::Set)]
        state: String,
        #[command(flatten)]
        remove: RemoveFlags,
    },
    /// Remove the provider and end the access of its users
    Rm(RemoveFlags),
}

/// `muster sso configure`.
#[derive(Debug, Clone, Args)]
pub struct SsoConfigure {
    /// Issuer URL, such as https://login.example.org/realms/acme
    #[arg(long, value_name = "URL")]
    pub(crate) issuer: Option<String>,
    /// Client ID
    #[arg(long, value_name = "ID")]
    pub(crate) client_id: Option<String>,
    /// Read the client secret from standard input
    #[arg(long)]
    pub(crate) client_secret_stdin: bool,
    /// Name on the sign-in button [default: the issuer's host]
    #[arg(long)]
    pub(crate) label: Option<String>,
    /// OAuth scopes, comma-separated [default: openid and, if supported, profile, email, groups and offline_access]
    #[arg(long, value_name = "SCOPES", value_delimiter = ',')]
    pub(crate) oauth_scopes: Vec<String>,
    /// Claim that lists a user's groups; dots select a nested claim [default: groups]
    #[arg(long, value_name = "CLAIM")]
    pub(crate) groups_claim: Option<String>,
    /// Additional parameter of the authorization request, such as prompt=consent; an empty value removes it
    #[arg(long = "param", value_name = "KEY=VALUE", value_parser = parse_pair)]
    pub(crate) parameters: Vec<(String, String)>,
    /// How often users are checked with the provider [default: 5m]
    #[arg(long, value_name = "DURATION")]
    pub(crate) check_every: Option<String>,
    /// How long access lasts after the provider last confirmed it [default: 1h]
    #[arg(long, value_name = "DURATION")]
    pub(crate) outage_limit: Option<String>,
    #[command(flatten)]
    pub(crate) show: ShowFlags,
}

/// `muster totp`.
#[derive(Debug, Subcommand)]
pub enum TotpVerb {
    /// Show whether you have a second factor
    Status(ShowFlags),
    /// Add an authenticator app and print recovery codes
    Enable {
        /// Read the password from the first line of standard input, and the code from the second
        #[arg(long)]
        password_stdin: bool,
        #[command(flatten)]
        connection: Connection,
    },
    /// Remove your second factor
    Disable {
        /// Current code or a recovery code [default: prompt]
        #[arg(long)]
        code: Option<String>,
        #[command(flatten)]
        connection: Connection,
    },
    /// Require a second factor of every local user, or stop requiring it (admin only)
    Require {
        /// Whether a second factor is required
        #[arg(value_name = "STATE", value_parser = ["on", "off"], action = ArgAction::Set)]
        state: String,
        #[command(flatten)]
        remove: RemoveFlags,
    },
    /// Remove another user's second factor (admin only)
    Reset {
        /// Username
        #[arg(add = names(ResourceKind::User))]
        name: String,
        #[command(flatten)]
        remove: RemoveFlags,
    },
}

/// `muster ci-rules`.
#[derive(Debug, Subcommand)]
pub enum CiRulesVerb {
    /// List CI rules
    List(ShowFlags),
    /// Trust the CI jobs whose OIDC token has certain claims
    Create(Box<CiRuleCreate>),
    /// Remove a rule and revoke its tokens
    Rm {
        /// Rule name
        name: String,
        #[command(flatten)]
        remove: RemoveFlags,
    },
}

/// `muster ci-rules create`.
#[derive(Debug, Clone, Args)]
pub struct CiRuleCreate {
    /// Rule name, which jobs pass to muster login --ci
    pub(crate) name: String,
    /// Issuer URL, or github or gitlab for the public services
    #[arg(long, value_name = "URL")]
    pub(crate) issuer: String,
    /// Claim that a job's token must have, such as repository=acme/shop; * matches any text; repeatable
    #[arg(long = "claim", value_name = "NAME=PATTERN", required = true, value_parser = parse_pair)]
    pub(crate) claims: Vec<(String, String)>,
    /// Audience that a job's token must have [default: the server's public URL]
    #[arg(long)]
    pub(crate) audience: Option<String>,
    /// Role of the issued tokens
    #[arg(long, value_enum, default_value_t = Role::Viewer)]
    pub(crate) role: Role,
    #[command(flatten)]
    pub(crate) scope: ScopeFlags,
    /// Lifetime of the issued tokens, at most 12h [default: 1h]
    #[arg(long, value_name = "DURATION")]
    pub(crate) lifetime: Option<String>,
    #[command(flatten)]
    pub(crate) show: ShowFlags,
}

fn parse_pair(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}
