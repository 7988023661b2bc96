//! Flags that commands share, and the arguments of the shared commands.

pub mod access;
pub mod alerts;
pub mod cluster;
pub mod contexts;
pub mod holds;
pub mod sign_in;
pub mod status;
pub mod webhooks;

use std::any::TypeId;
use std::ffi::OsStr;
use std::path::PathBuf;

use clap::builder::{PathBufValueParser, StringValueParser, TypedValueParser};
use clap::{Arg, Args, Command, ValueEnum};

use crate::complete::{ResourceKind, names};

/// Trims a value before another parser reads it.
#[derive(Debug, Clone)]
pub struct Trimmed<P>(pub P);

impl<P: TypedValueParser> TypedValueParser for Trimmed<P> {
    type Value = P::Value;

    fn parse_ref(
        &self,
        command: &Command,
        arg: Option<&Arg>,
        value: &OsStr,
    ) -> Result<P::Value, clap::Error> {
        self.0.parse_ref(command, arg, value.to_str().map_or(value, |text| model::text::trim(text).as_ref()))
    }
}

/// Allows spaces around the commas of every list of strings or paths. It replaces their parsers.
pub fn with_trimmed_lists(command: Command) -> Command {
    let trim = |arg: Arg| match arg.get_value_delimiter().map(|_| arg.get_value_parser().type_id()) {
        Some(id) if id == TypeId::of::<String>() => arg.value_parser(Trimmed(StringValueParser::new())),
        Some(id) if id == TypeId::of::<PathBuf>() => arg.value_parser(Trimmed(PathBufValueParser::new())),
        _ => arg,
    };
    command.mut_args(trim).mut_subcommands(with_trimmed_lists)
}

/// Global flags, accepted by every subcommand.
#[derive(Debug, Clone, Args)]
pub struct Global {
    /// Enable debug output: server debug logs, or client requests and responses (secrets masked)
    #[arg(long, global = true, env = "MUSTER_DEBUG")]
    pub debug: bool,
    /// Context to use instead of the current one; see muster context
    #[arg(long, global = true, env = "MUSTER_CONTEXT", value_name = "NAME", add = names(ResourceKind::Context))]
    pub context: Option<String>,
}

/// Parses a non-negative integer.
pub fn parse_count(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| "it must be a whole number, 0 or more".to_owned())
}

/// Server connection flags.
#[derive(Debug, Clone, Args)]
pub struct Connection {
    /// Server URL [default: from the current context]
    #[arg(long, env = "MUSTER_URL", value_name = "URL")]
    pub url: Option<String>,
    /// API token [default: from the current context]
    #[arg(long, env = "MUSTER_TOKEN", value_name = "TOKEN", hide_env_values = true)]
    pub(crate) token: Option<String>,
    /// SHA-256 fingerprint of the server or CA public key, as printed by the server
    #[arg(long, env = "MUSTER_FINGERPRINT", value_name = "HEX")]
    pub(crate) fingerprint: Option<String>,
}

impl Connection {
    /// The flags that give another command this connection.
    pub fn to_flags(&self) -> Vec<String> {
        let flags = [("url", &self.url), ("token", &self.token), ("fingerprint", &self.fingerprint)];
        flags.into_iter().filter_map(|(name, value)| Some(format!("--{name}={}", value.as_ref()?))).collect()
    }
}

/// `muster login`.
#[derive(Debug, Clone, Args)]
pub struct LoginArgs {
    /// Server URL, such as https://muster.example.org:5050
    #[arg(env = "MUSTER_URL", value_name = "URL")]
    pub(crate) url: String,
    /// Username
    #[arg(long, short, default_value = "admin")]
    pub(crate) user: String,
    /// Read the password from standard input instead of prompting
    #[arg(long)]
    pub(crate) password_stdin: bool,
    /// SHA-256 fingerprint of the server or CA public key, as printed by the server
    #[arg(long, env = "MUSTER_FINGERPRINT", value_name = "HEX")]
    pub(crate) fingerprint: Option<String>,
    #[command(flatten)]
    pub(crate) method: sign_in::LoginMethod,
    /// Do not switch to the new context; select it with --context
    #[arg(long)]
    pub(crate) keep_current: bool,
}

/// `muster whoami`.
#[derive(Debug, Clone, Args)]
pub struct WhoamiArgs {
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// Confirmation and dry-run flags.
#[derive(Debug, Clone, Copy, Args)]
pub struct ConfirmFlags {
    /// Skip the confirmation prompt
    #[arg(long, short)]
    pub yes: bool,
    /// Show the changes without applying them
    #[arg(long)]
    pub dry_run: bool,
}

impl ConfirmFlags {
    /// The flags that give another command these settings.
    pub fn to_flags(self) -> Vec<String> {
        [self.yes.then_some("--yes"), self.dry_run.then_some("--dry-run")]
            .into_iter()
            .flatten()
            .map(str::to_owned)
            .collect()
    }
}

/// Output flags.
#[derive(Debug, Clone, Copy, Args)]
pub struct Output {
    /// Output format
    #[arg(long = "output", short = 'o', value_enum, default_value_t = Format::Table)]
    pub format: Format,
}

/// An output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Human-readable table; layout may change
    Table,
    /// API response as JSON; stable
    Json,
    /// API response as YAML
    Yaml,
    /// IDs only, one per line, for scripts
    Name,
}
