//! Arguments of `muster deploy`, `diff`, `deployments` and `projects`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use cli_base::args::{ConfirmFlags, Connection, Output};

use super::apps::BuildFlags;
use crate::complete::{ResourceKind, names};

/// Flags that select, load and build a Compose project.
#[derive(Debug, Clone, Args)]
pub(crate) struct ComposeArgs {
    /// Compose file, or - for standard input; later files override earlier ones. Defaults to compose.yaml, compose.yml,
    /// docker-compose.yaml or docker-compose.yml in the current or a parent directory, plus its override file
    #[arg(long = "file", short = 'f', value_name = "FILE")]
    pub(crate) files: Vec<PathBuf>,
    /// Project name [default: from the Compose files, or else their directory name]
    #[arg(long, short = 'p', value_name = "NAME", add = names(ResourceKind::Project))]
    pub(crate) project: Option<String>,
    /// Environment file to use instead of the .env next to the Compose file (repeatable)
    #[arg(long, value_name = "FILE")]
    pub(crate) env_file: Vec<PathBuf>,
    /// Enable a Compose profile, or * for all (repeatable)
    #[arg(long, value_name = "NAME")]
    pub(crate) profile: Vec<String>,
    /// Recreate replicas even if they are unchanged
    #[arg(long)]
    pub(crate) force: bool,
    /// Allow absolute bind mounts, privileged containers, devices and host namespaces, on hosts that permit them (audited)
    #[arg(long)]
    pub(crate) allow_host_access: bool,
    /// Exclude a path, such as ./data, from the upload of relative bind mounts (repeatable)
    #[arg(long, value_name = "PATH")]
    pub(crate) no_upload: Vec<String>,
    /// Build every service that has build:, even if it is unchanged or names an image to pull
    #[arg(long, conflicts_with = "no_build")]
    pub(crate) build: bool,
    /// Pull instead of building where a service has both image: and build:
    #[arg(long)]
    pub(crate) no_build: bool,
    /// Build again, without cached layers
    #[arg(long)]
    pub(crate) no_cache: bool,
    /// Build again, with the latest base images
    #[arg(long)]
    pub(crate) pull: bool,
    /// The app's directory in a repository with several and no Compose file, or none
    #[arg(long, value_name = "DIRECTORY")]
    pub(crate) path: Option<String>,
    #[command(flatten)]
    pub(crate) build_flags: BuildFlags,
}

/// Flags that control waiting for a deployment. Waiting is the default.
#[derive(Debug, Clone, Args)]
pub struct DeployWaitArgs {
    /// Wait for the deployment to finish (default); exit code 1 on rollback, 6 on timeout
    #[arg(long, overrides_with = "no_wait")]
    pub(crate) wait: bool,
    /// Do not wait for the deployment to finish
    #[arg(long, overrides_with = "wait")]
    pub no_wait: bool,
    /// Maximum time to wait, including any builds (90s, 15m, 12h) [default: 15m after the builds]
    #[arg(long, value_name = "DURATION")]
    pub timeout: Option<String>,
}

/// `muster deploy`.
#[derive(Debug, Clone, Args)]
pub struct DeployArgs {
    #[command(flatten)]
    pub(crate) compose: ComposeArgs,
    /// Try the change on a temporary, isolated copy of the project and its data instead of deploying it
    #[arg(long, conflicts_with = "dry_run")]
    pub(crate) rehearse: bool,
    /// Message to record in the history
    #[arg(long, short, value_name = "TEXT")]
    pub(crate) message: Option<String>,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) wait_args: DeployWaitArgs,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster adopt`.
#[derive(Debug, Clone, Args)]
pub struct AdoptArgs {
    /// Host that runs the project
    #[arg(add = names(ResourceKind::Host))]
    pub(crate) host: String,
    /// Project name under Docker Compose, as listed by muster hosts show; also its name in Muster unless --project is set
    #[arg(value_name = "PROJECT")]
    pub(crate) compose_project: String,
    /// Project directory on the host [default: the one that its containers record]
    #[arg(long, value_name = "PATH")]
    pub(crate) directory: Option<String>,
    #[command(flatten)]
    pub(crate) deploy: DeployArgs,
}

/// `muster diff`.
#[derive(Debug, Clone, Args)]
pub struct DiffArgs {
    #[command(flatten)]
    pub(crate) compose: ComposeArgs,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster deployments`.
#[derive(Debug, Args)]
pub struct DeploymentsArgs {
    #[command(subcommand)]
    pub(crate) verb: DeploymentsVerb,
}

/// Subcommands of `muster deployments`.
#[derive(Debug, Subcommand)]
pub(crate) enum DeploymentsVerb {
    /// List deployments, newest first
    List(DeploymentsList),
    /// Show a deployment's progress or result
    Show(DeploymentsShow),
    /// Abort a running deployment and roll back its services
    Abort(DeploymentsAbort),
    /// Continue after a canary stage that awaits approval or has too little traffic to judge
    Approve(DeploymentsAbort),
    /// Return a project's code and data to their state before a deployment; later writes go to the trash
    Undo(DeploymentsUndo),
}

/// `muster deployments undo`.
#[derive(Debug, Clone, Args)]
pub(crate) struct DeploymentsUndo {
    /// Number of the deployment; later ones are undone with it
    #[arg(add = names(ResourceKind::Deployment))]
    pub(crate) id: String,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) wait_args: DeployWaitArgs,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster deployments list`.
#[derive(Debug, Clone, Args)]
pub(crate) struct DeploymentsList {
    /// Filter by project
    #[arg(long, short = 'p', value_name = "NAME", add = names(ResourceKind::Project))]
    pub(crate) project: Option<String>,
    /// Maximum number of deployments to list
    #[arg(long, value_name = "COUNT", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=500))]
    pub(crate) limit: u32,
    /// Watch for changes
    #[arg(long, short)]
    pub(crate) watch: bool,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster deployments show`.
#[derive(Debug, Clone, Args)]
pub(crate) struct DeploymentsShow {
    /// Deployment number
    #[arg(add = names(ResourceKind::Deployment))]
    pub(crate) id: String,
    /// Wait for the deployment to finish; exit code 1 on rollback, 6 on timeout
    #[arg(long)]
    pub(crate) wait: bool,
    /// Maximum time to wait (90s, 15m, 12h)
    #[arg(long, value_name = "DURATION", default_value = "15m", requires = "wait")]
    pub(crate) timeout: String,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster deployments abort` and `approve`.
#[derive(Debug, Clone, Args)]
pub(crate) struct DeploymentsAbort {
    /// Deployment number
    #[arg(add = names(ResourceKind::Deployment))]
    pub(crate) id: String,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster projects`.
#[derive(Debug, Args)]
pub struct ProjectsArgs {
    #[command(subcommand)]
    pub(crate) verb: ProjectsVerb,
}

/// Subcommands of `muster projects`.
#[derive(Debug, Subcommand)]
pub(crate) enum ProjectsVerb {
    /// List projects
    List(ProjectsList),
    /// Show a project's services, volumes and running deployment
    Show(ProjectsShow),
    /// Make a project production, or the staging of another
    Set(ProjectsSet),
    /// Add a database or a volume, and keep it across deployments and commits
    Add(super::apps::ProjectsAdd),
    /// Write the Compose files and variables of a deployment to a directory
    Export(ProjectsExport),
    /// Deploy a project again from its stored files, optionally with other variables
    Redeploy(ProjectsRedeploy),
    /// Remove a project and stop its services; volumes are kept unless --volumes is set
    Rm(ProjectsRm),
}

/// `muster projects list`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ProjectsList {
    /// Watch for changes
    #[arg(long, short)]
    pub(crate) watch: bool,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster projects set`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ProjectsSet {
    /// Project name
    pub(crate) project: String,
    /// What it is for. A staging is locked once it holds production's data
    #[arg(long, value_parser = ["production", "staging"])]
    pub(crate) kind: String,
    /// The project whose access rules a staging inherits [default: the one that it has]
    #[arg(long, value_name = "PROJECT")]
    pub(crate) production: Option<String>,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster projects show`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ProjectsShow {
    /// Project name [default: this directory's]
    #[arg(add = names(ResourceKind::Project))]
    pub(crate) project: Option<String>,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster projects export`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ProjectsExport {
    /// Project name
    #[arg(add = names(ResourceKind::Project))]
    pub(crate) project: String,
    /// New or empty directory to write to [default: print the Compose files, or everything with --output json]
    pub(crate) directory: Option<PathBuf>,
    /// Deployment to export [default: the latest that was not rolled back]
    #[arg(long, value_name = "NUMBER", add = names(ResourceKind::Deployment))]
    pub(crate) deployment: Option<String>,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// Changes to project variables.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct VariableArgs {
    /// Set a project variable; without a value, take it from this shell's environment (repeatable)
    #[arg(long, value_name = "NAME[=VALUE]")]
    pub(crate) set: Vec<String>,
    /// Set every variable of an env file; --set and --unset take precedence
    #[arg(long, value_name = "FILE")]
    pub(crate) env_file: Option<std::path::PathBuf>,
    /// Remove a project variable (repeatable)
    #[arg(long, value_name = "NAME")]
    pub(crate) unset: Vec<String>,
}

/// `muster projects redeploy`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ProjectsRedeploy {
    /// Project name [default: this directory's]
    #[arg(add = names(ResourceKind::Project))]
    pub(crate) project: Option<String>,
    #[command(flatten)]
    pub(crate) changes: VariableArgs,
    /// End rollbacks, stops, scales and removals of services, so that all run as the files say
    #[arg(long)]
    pub(crate) reset: bool,
    /// Deployment whose files to use [default: the latest that was not rolled back]
    #[arg(long, value_name = "NUMBER", add = names(ResourceKind::Deployment))]
    pub(crate) deployment: Option<String>,
    /// Recreate replicas even if they are unchanged
    #[arg(long)]
    pub(crate) force: bool,
    /// Allow host access that the services do not have yet (audited)
    #[arg(long)]
    pub(crate) allow_host_access: bool,
    /// Try the change on a temporary, isolated copy of the project and its data instead of deploying it
    #[arg(long, conflicts_with = "dry_run")]
    pub(crate) rehearse: bool,
    /// Message to record in the history
    #[arg(long, short, value_name = "TEXT")]
    pub(crate) message: Option<String>,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) wait_args: DeployWaitArgs,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster projects rm`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ProjectsRm {
    /// Project name
    #[arg(add = names(ResourceKind::Project))]
    pub(crate) project: String,
    /// Move the project and its volumes to the trash, which deletes them after its retention period
    #[arg(long)]
    pub(crate) volumes: bool,
    /// Delete them now; this cannot be undone
    #[arg(long, requires = "volumes", conflicts_with = "no_wait")]
    pub(crate) purge: bool,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) wait_args: DeployWaitArgs,
    #[command(flatten)]
    pub(crate) connection: Connection,
}
