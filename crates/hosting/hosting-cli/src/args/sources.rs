//! Arguments of `muster sources`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use cli_base::args::{ConfirmFlags, Connection, Output};

use super::apps::{AppFlags, BuildFlags};
use super::deploy::DeployWaitArgs;

/// `muster sources`.
#[derive(Debug, Args)]
pub struct SourcesArgs {
    #[command(subcommand)]
    pub(crate) verb: SourcesVerb,
}

/// Subcommands of `muster sources`.
#[derive(Debug, Subcommand)]
pub(crate) enum SourcesVerb {
    /// List Git sources and their latest commits
    List {
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        connection: Connection,
    },
    /// Show a source, with why it failed or what needs approval
    Show(NamedSource),
    /// Deploy from a Git repository from now on, or replace a source's settings
    Set(Box<SourcesSet>),
    /// Deploy another branch of a source as a second project, with its own domain, data and variables
    Stage(Box<SourcesStage>),
    /// Apply the tip of the branch now; if it was applied before, this undoes changes made by hand
    Sync {
        #[command(flatten)]
        source: NamedSource,
        #[command(flatten)]
        wait_args: DeployWaitArgs,
    },
    /// Deploy no commits until the source is resumed
    Pause(NamedSource),
    /// Follow the branch again, after pause, deploy or promote
    Resume {
        #[command(flatten)]
        source: NamedSource,
        #[command(flatten)]
        wait_args: DeployWaitArgs,
    },
    /// Deploy one commit of the branch, and pause the source there
    Deploy(SourcesDeploy),
    /// Deploy what a staging runs to its production without a new build, and pause production there
    Promote(SourcesPromote),
    /// Approve a commit that deletes something, needs new host access or has not passed CI
    Approve {
        #[command(flatten)]
        source: NamedSource,
        /// Approve only this commit; at least 7 digits
        #[arg(long, value_name = "ID")]
        commit: Option<String>,
        #[command(flatten)]
        confirmation: ConfirmFlags,
        #[command(flatten)]
        wait_args: DeployWaitArgs,
    },
    /// Stop following a repository; what it deployed keeps running, apart from previews
    Rm {
        /// Source name
        name: String,
        #[command(flatten)]
        confirmation: ConfirmFlags,
        #[command(flatten)]
        connection: Connection,
    },
}

/// Arguments shared by the commands that take one source.
#[derive(Debug, Args)]
pub(crate) struct NamedSource {
    /// Source name
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster sources deploy`.
#[derive(Debug, Args)]
pub(crate) struct SourcesDeploy {
    #[command(flatten)]
    pub(crate) source: NamedSource,
    /// The commit's ID; at least 7 digits
    pub(crate) commit: String,
    #[command(flatten)]
    pub(crate) wait_args: DeployWaitArgs,
}

/// `muster sources promote`.
#[derive(Debug, Args)]
pub(crate) struct SourcesPromote {
    #[command(flatten)]
    pub(crate) source: NamedSource,
    /// Build the commit for production, as needed if its build arguments differ from staging's
    #[arg(long)]
    pub(crate) build: bool,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) wait_args: DeployWaitArgs,
}

/// `muster sources stage`.
#[derive(Debug, Args)]
pub(crate) struct SourcesStage {
    #[command(flatten)]
    pub(crate) source: NamedSource,
    /// Branch to follow
    #[arg(long, value_name = "NAME")]
    pub(crate) branch: String,
    /// Domain that replaces those in the files [default: none; ports are published on free host ports]
    #[arg(long, value_name = "NAME")]
    pub(crate) domain: Option<String>,
    /// Service that gets the domain [default: web]
    #[arg(long, value_name = "NAME")]
    pub(crate) service: Option<String>,
    /// Name of the new source and its project [default: NAME-staging]
    #[arg(long = "as", value_name = "NAME")]
    pub(crate) staging: Option<String>,
    /// Set a variable; it gets none of production's (repeatable)
    #[arg(long, value_name = "NAME=VALUE")]
    pub(crate) set: Vec<String>,
    /// Set the variables of this file
    #[arg(long, value_name = "FILE")]
    pub(crate) env_file: Option<PathBuf>,
}

/// The flags for a source's forge. What they omit is kept.
#[derive(Debug, Default, PartialEq, Eq, Args)]
pub(crate) struct ForgeFlags {
    /// File with a token for the API of GitHub, GitLab or Gitea, which gives commits a status; an empty file removes it
    #[arg(long, value_name = "FILE")]
    pub(crate) forge_token_file: Option<PathBuf>,
    /// Deploy a commit only once its checks have passed
    #[arg(long)]
    pub(crate) wait_for_ci: bool,
    /// Deploy commits whatever their checks say
    #[arg(long, conflicts_with_all = ["wait_for_ci", "require_check"])]
    pub(crate) no_wait_for_ci: bool,
    /// Wait only for this check; a final * stands for any text (repeatable) [default: all that a commit has]
    #[arg(long, value_name = "NAME")]
    pub(crate) require_check: Vec<String>,
    /// The kind of forge [default: detected]
    #[arg(long, value_name = "KIND", value_parser = ["github", "gitlab", "gitea"])]
    pub(crate) forge: Option<String>,
    /// The forge's home page [default: the repository's host]
    #[arg(long, value_name = "URL")]
    pub(crate) forge_url: Option<String>,
}

/// `muster sources set`.
#[derive(Debug, Args)]
pub(crate) struct SourcesSet {
    #[command(flatten)]
    pub(crate) source: NamedSource,
    /// Repository: https://HOST/PATH, ssh://USER@HOST/PATH or USER@HOST:PATH
    #[arg(value_name = "URL")]
    pub(crate) repository: String,
    /// Branch to follow; a repository without main is followed on its default branch [default: main]
    #[arg(long, value_name = "NAME")]
    pub(crate) branch: Option<String>,
    /// Directory in the repository [default: its root]
    #[arg(long, value_name = "DIRECTORY")]
    pub(crate) path: Option<String>,
    /// The directory holds agent configurations, listed in muster.yaml, instead of a Compose project
    #[arg(long, conflicts_with_all = ["project", "files", "profile", "AppFlags", "BuildFlags"])]
    pub(crate) configs: bool,
    /// Project to deploy [default: the source's name]
    #[arg(long, short = 'p', value_name = "NAME")]
    pub(crate) project: Option<String>,
    /// Compose file, relative to --path (repeatable) [default: as for muster deploy]
    #[arg(long = "file", short = 'f', value_name = "FILE")]
    pub(crate) files: Vec<String>,
    /// Enable a Compose profile (repeatable)
    #[arg(long, value_name = "NAME")]
    pub(crate) profile: Vec<String>,
    #[command(flatten)]
    pub(crate) app: AppFlags,
    #[command(flatten)]
    pub(crate) build: BuildFlags,
    #[command(flatten)]
    pub(crate) forge_flags: ForgeFlags,
    #[command(flatten)]
    pub(crate) preview_flags: super::previews::PreviewFlags,
    /// How often to look for a new commit, or off to rely on the push hook
    #[arg(long, value_name = "DURATION", default_value = "60s")]
    pub(crate) poll: String,
    /// File with an access token for HTTPS, or - for standard input [default: keep the current one]
    #[arg(long, value_name = "FILE")]
    pub(crate) git_token_file: Option<PathBuf>,
    /// User name that goes with the token [default: git]
    #[arg(long, value_name = "NAME")]
    pub(crate) git_user: Option<String>,
    /// CA certificates of the Git server, in PEM; an empty file removes them [default: keep the current ones]
    #[arg(long, value_name = "FILE")]
    pub(crate) git_ca: Option<PathBuf>,
    /// Private deploy key for SSH, without a passphrase [default: keep the current one]
    #[arg(long, value_name = "FILE")]
    pub(crate) ssh_key: Option<PathBuf>,
    /// Host keys of the SSH server, as ssh-keyscan prints them; required for SSH [default: keep the current ones]
    #[arg(long, value_name = "FILE")]
    pub(crate) known_hosts: Option<PathBuf>,
    /// Replace the secret of the push hook
    #[arg(long)]
    pub(crate) new_hook_secret: bool,
    /// Let it use the networks, volumes and images of this project too, or of a prefix such as 'shop-*' (repeatable)
    #[arg(long, value_name = "NAME", conflicts_with = "configs")]
    pub(crate) scope_project: Vec<String>,
    /// Limit its project to hosts with these labels (repeatable) [default: the hosts of the project's team]
    #[arg(long, value_name = "LABELS", conflicts_with = "configs")]
    pub(crate) host_selector: Vec<String>,
    /// Limit it to agents with these labels, such as team=shop (repeatable)
    #[arg(long, value_name = "LABELS", requires_all = ["configs", "config"])]
    pub(crate) selector: Vec<String>,
    /// Limit it to this configuration, or to a prefix such as 'shop-*' (repeatable)
    #[arg(long, value_name = "NAME", requires = "configs")]
    pub(crate) config: Vec<String>,
    /// Let it deploy whatever an operator without a scope can
    #[arg(long, conflicts_with_all = ["scope_project", "host_selector", "selector", "config"])]
    pub(crate) unscoped: bool,
}
