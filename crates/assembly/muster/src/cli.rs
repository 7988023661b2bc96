//! Every command and flag. Each flag of `server` and `dev` can also be set as an environment variable.

pub(crate) mod agent;
pub(crate) mod operations;
pub(crate) mod uninstall;

use std::path::PathBuf;

use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use cli_base::args::{
    ConfirmFlags, Connection, Global, LoginArgs, Output, WhoamiArgs, access, alerts, cluster, contexts,
    holds, parse_count, sign_in, webhooks,
};
use fleet_cli::args::certificates;
use hosting_cli::args::{
    backups, builds, daily, images, ingress, jobs, mesh, sources, streams, telemetry, volumes,
};

use crate::dev::DevArgs;
use crate::logging::LogFormat;

mod examples;
mod guesses;
mod help;
mod spellings;
pub(crate) mod supervisor;

pub(crate) use fleet_cli::args::agents::*;
pub(crate) use fleet_cli::args::assignments::*;
pub(crate) use fleet_cli::args::configs::*;
pub(crate) use fleet_cli::args::connections::*;
pub(crate) use fleet_cli::args::labels::*;
pub(crate) use fleet_cli::args::packages::*;
pub(crate) use hosting_cli::args::deploy::*;
pub(crate) use hosting_cli::args::hosts::*;
pub(crate) use hosting_cli::args::services::*;

/// Control plane for OpAMP agents and Docker hosts
#[derive(Debug, Parser)]
#[command(name = "muster", version, max_term_width = 100, arg_required_else_help = true)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: Command,
}

impl Cli {
    /// Parses the command line. Exits on `--help` and usage errors.
    pub(crate) fn read() -> Self {
        let words: Vec<_> = std::env::args_os().map(|word| word.to_string_lossy().into_owned()).collect();
        let parsed = match words.get(1..).is_some_and(|rest| rest == ["help", "all"]) {
            true => help::all(Self::full_command()).try_get_matches_from(["muster", "-h"]),
            false => Self::full_command().try_get_matches().or_else(|error| guesses::retry(error, &words)),
        };
        parsed.and_then(|matches| Self::from_arg_matches(&matches)).unwrap_or_else(|error| error.exit())
    }

    /// The complete command definition.
    pub(crate) fn full_command() -> clap::Command {
        let command = with_negative_numbers(cli_base::args::with_trimmed_lists(Self::command()));
        help::everyday(examples::add(spellings::with_synonyms(command), ""))
    }
}

/// Treats `-1` in value position as an out-of-range value rather than an unknown flag.
fn with_negative_numbers(command: clap::Command) -> clap::Command {
    let allow = |argument: clap::Arg| match argument.get_action().takes_values() {
        true => argument.allow_negative_numbers(true),
        false => argument,
    };
    command.mut_args(allow).mut_subcommands(with_negative_numbers)
}

/// Top-level subcommands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run the server
    Server(Box<ServerArgs>),
    /// Run a local development server with a demo fleet
    Dev(DevArgs),
    /// Log in to a server and save it as a context
    ///
    /// The context is named after --context, or else after the host in the URL.
    Login(LoginArgs),
    /// Show the current user and role
    Whoami(WhoamiArgs),
    /// End the session and remove the current context
    Logout(Connection),
    /// List and switch between saved servers
    #[command(visible_alias = "contexts")]
    Context(contexts::ContextArgs),
    /// List, inspect, label and pin OpAMP agents
    Agents(AgentsArgs),
    /// Manage agent configurations, revisions and their secrets
    Configs(ConfigsArgs),
    /// Upload packages and roll them out to agents
    #[command(subcommand)]
    Packages(PackagesVerb),
    /// Manage agents' connection settings and telemetry destinations, and rotate tokens
    #[command(subcommand)]
    Connections(ConnectionsVerb),
    /// Assign configurations to agents and control their rollouts
    #[command(name = "rollouts")]
    Assignments(AssignmentsArgs),
    /// Show who sends what, who has gone silent, and what rollouts saved
    Usage(fleet_cli::args::usage::UsageArgs),
    /// Label agents in bulk
    Labels(LabelsArgs),
    /// Manage saved agent filters
    Views(ViewsArgs),
    /// Manage agent enrolment tokens
    Tokens(TokensArgs),
    /// Approve agents and manage their certificates and tokens
    Certificates(certificates::CertificatesArgs),
    /// Manage the signing of messages to agents
    Attestation(fleet_cli::args::attestation::AttestationArgs),
    /// Add and manage Docker hosts
    Hosts(HostsArgs),
    /// Inspect and configure the encrypted network between hosts
    Mesh(mesh::MeshArgs),
    /// Deploy a Compose project, or the app in this directory
    Deploy(DeployArgs),
    /// Write the Dockerfile and the Compose file of the app in this directory
    Init(hosting_cli::args::apps::InitArgs),
    /// Show the plan for a Compose project
    Diff(DiffArgs),
    /// Take over a project that Docker Compose runs on a host, with its data in place
    Adopt(AdoptArgs),
    /// List, follow and abort deployments
    Deployments(DeploymentsArgs),
    /// List, start and remove previews of pull requests and branches
    Previews(hosting_cli::args::previews::PreviewsArgs),
    /// List, follow and cancel rehearsals of deployments
    Rehearsals(hosting_cli::args::rehearsals::RehearsalsArgs),
    /// List, inspect and remove projects
    Projects(ProjectsArgs),
    /// Deploy projects and roll out configurations from Git
    Sources(sources::SourcesArgs),
    /// Set where projects with x-muster.telemetry send their logs, metrics and traces
    Telemetry(telemetry::TelemetryArgs),
    /// Inspect, scale, roll back and remove services
    Services(ServicesArgs),
    /// List replicas
    Ps(ServicesList),
    /// Show service logs
    Logs(LogsArgs),
    /// Restart a service, or all services of a project
    Restart(ServicesAction),
    /// Set replica counts until the Compose files are next deployed
    Scale(ServicesScale),
    /// Return a project, service or configuration to its previous version
    Rollback(daily::RollbackArgs),
    /// List and change a project's variables
    Env(daily::EnvArgs),
    /// Open an app or the console in the browser
    Open(daily::OpenArgs),
    /// Back up and restore the data of apps
    Backups(backups::BackupsArgs),
    /// List everything that waits for a person, or let one item go ahead
    Approve(ApproveArgs),
    /// Manage project secrets (for agents, see muster configs secrets)
    Secrets(SecretsArgs),
    /// Manage registry credentials
    Registries(RegistriesArgs),
    /// Manage the domains of services
    Domains(ingress::DomainsArgs),
    /// Manage ingress hosts, ACME settings and certificates for domains
    Ingress(ingress::IngressArgs),
    /// List, follow and cancel image builds
    Builds(builds::BuildsArgs),
    /// Run one-off jobs and inspect pre-deploy and cron jobs
    Jobs(jobs::JobsArgs),
    /// Run a command in a running replica
    Exec(streams::ExecArgs),
    /// Forward local ports to a service
    PortForward(streams::PortForwardArgs),
    /// List and remove volumes (for their backups, see muster backups)
    Volumes(volumes::VolumesArgs),
    /// Restore or purge deleted volumes, backups and projects
    Trash(hosting_cli::args::trash::TrashArgs),
    /// Update a project's images, and manage those in the built-in registry
    Images(images::ImagesArgs),
    /// Show the servers that share the database
    Cluster(cluster::ClusterArgs),
    /// Show what is wrong, with its cause and the next step
    Status(cli_base::args::status::StatusArgs),
    /// List alerts, and manage notifications
    Alerts(alerts::AlertsArgs),
    /// Like muster approve, for held changes only
    Holds(holds::HoldsArgs),
    /// Send signed notifications about failures
    Webhooks(webhooks::WebhooksArgs),
    /// Run a Collector or another program under OpAMP management
    Supervisor(supervisor::SupervisorArgs),
    /// Manage users and roles
    Users(access::UsersArgs),
    /// Manage API tokens
    ApiTokens(access::ApiTokensArgs),
    #[command(flatten)]
    SignIn(sign_in::SignInCommand),
    /// Change your own password
    Passwd(access::PasswdArgs),
    /// Show and export the audit log
    Audit(access::AuditArgs),
    /// Run maintenance tasks on the database and data directory
    Admin(AdminArgs),
    /// Back up the server's database, packages and images
    Backup(operations::BackupArgs),
    /// Restore a server's backup into a new data directory or an empty PostgreSQL database
    Restore(operations::RestoreArgs),
    /// Bring back a lost server and its projects from the bucket or a host's copy
    Recover(Box<crate::command::recover::RecoverArgs>),
    /// Diagnose a server on this machine
    Doctor(operations::DoctorArgs),
    /// Remove the server, the supervisor or the host agent from this machine, and keep its data
    #[command(subcommand)]
    Uninstall(uninstall::Role),
    /// Run benchmarks
    Bench(bench::Args),
    /// Run and manage the host agent on this machine
    Agent(agent::AgentArgs),
    /// Print a shell completion script, which also completes resource names
    ///
    /// For bash, in ~/.bashrc: source <(muster completion bash)
    Completion(CompletionArgs),
    /// Print the version
    Version(Output),
}

/// `muster server`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ServerArgs {
    /// Data directory, created on first start
    #[arg(long, env = "MUSTER_DATA_DIR", default_value = "./muster-data")]
    pub(crate) data_dir: PathBuf,
    /// Listen address for OpAMP agents
    #[arg(long, env = "MUSTER_OPAMP_LISTEN", default_value = "0.0.0.0:4320", value_name = "ADDRESS")]
    pub(crate) opamp_listen: String,
    /// Listen address for the console and API
    #[arg(long, env = "MUSTER_LISTEN", default_value = "0.0.0.0:5050", value_name = "ADDRESS")]
    pub(crate) listen: String,
    #[command(flatten)]
    pub(crate) common: CommonArgs,
    /// Disable TLS (loopback addresses only)
    #[arg(long, env = "MUSTER_INSECURE_HTTP")]
    pub(crate) insecure_http: bool,
    /// External console URL for users and agents, such as https://muster.example.org
    #[arg(long, env = "MUSTER_PUBLIC_URL", value_name = "URL")]
    pub(crate) public_url: Option<String>,
    /// TLS certificate chain (PEM), reloaded on change
    #[arg(long, env = "MUSTER_TLS_CERT", value_name = "FILE")]
    pub(crate) tls_cert: Option<PathBuf>,
    /// TLS private key (PEM)
    #[arg(long, env = "MUSTER_TLS_KEY", value_name = "FILE")]
    pub(crate) tls_key: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) acme: operations::AcmeArgs,
    /// Serve /metrics on the console port without authentication
    #[arg(long, env = "MUSTER_PUBLIC_METRICS")]
    pub(crate) public_metrics: bool,
    /// Trust X-Forwarded and PROXY protocol headers from this reverse proxy address or network (repeatable)
    #[arg(long, env = "MUSTER_TRUSTED_PROXY", value_name = "CIDR", value_delimiter = ',')]
    pub(crate) trusted_proxy: Vec<String>,
    #[command(flatten)]
    pub(crate) storage: operations::StorageArgs,
    /// Listen address for other servers (PostgreSQL only)
    #[arg(long, env = "MUSTER_CLUSTER_LISTEN", default_value = control_plane::config::DEFAULT_CLUSTER_LISTEN, value_name = "ADDRESS")]
    pub(crate) cluster_listen: String,
    /// Address at which other servers reach this one [default: the listen address, or the local address towards the database]
    #[arg(long, env = "MUSTER_CLUSTER_ADVERTISE", value_name = "HOST:PORT")]
    pub(crate) cluster_advertise: Option<String>,
    /// Period over which shutdown disconnects agents, up to 1h [default: 20s with PostgreSQL, otherwise 0]
    #[arg(long, env = "MUSTER_DRAIN_TIMEOUT", value_name = "DURATION")]
    pub(crate) drain_timeout: Option<String>,
    /// Maximum number of agents being admitted at once; others are told to retry; 0 for no limit
    #[arg(long, env = "MUSTER_MAX_ADMISSIONS", default_value_t = control_plane::config::DEFAULT_MAX_ADMISSIONS, value_name = "COUNT", value_parser = parse_count)]
    pub(crate) max_admissions: u64,
}

/// Flags shared by `muster server` and `muster dev`.
#[derive(Debug, Clone, Args)]
pub(crate) struct CommonArgs {
    /// Encryption key for secrets; keep it out of backups; required with PostgreSQL [default: master.key in the data directory]
    #[arg(long, env = "MUSTER_KEY_FILE", value_name = "FILE")]
    pub(crate) key_file: Option<PathBuf>,
    /// Maximum decompressed OpAMP message size, up to 64MiB
    #[arg(long, env = "MUSTER_MAX_MESSAGE", default_value = "16MiB", value_name = "SIZE")]
    pub(crate) max_message: String,
    /// Free space on the data disk, beyond the size of the database, below which the server alerts
    #[arg(long, env = "MUSTER_DISK_RESERVE", default_value = "1GiB", value_name = "SIZE")]
    pub(crate) disk_reserve: String,
    /// Maximum number of registered agents; 0 for no limit
    #[arg(long, env = "MUSTER_MAX_AGENTS", default_value_t = 0, value_name = "COUNT", value_parser = parse_count)]
    pub(crate) max_agents: u64,
    /// Retention period for disconnected agents (90s, 15m, 12h, 30d); 0 keeps them forever
    #[arg(long, env = "MUSTER_AGENT_EXPIRY", default_value = "30d", value_name = "DURATION")]
    pub(crate) agent_expiry: String,
    /// Retention period for audit log entries (12h, 365d); 0 keeps them forever
    #[arg(long, env = "MUSTER_AUDIT_RETENTION", default_value = "0", value_name = "DURATION")]
    pub(crate) audit_retention: String,
    /// Retention period for releases that are no longer used; 0 keeps them forever. Default: 90d, but 0 for an
    /// installation from before this default
    #[arg(long, env = "MUSTER_RELEASE_RETENTION", value_name = "DURATION")]
    pub(crate) release_retention: Option<String>,
    /// Retention period for finished deployments; 0 keeps them forever. Default: 90d, but 0 for an installation from
    /// before this default
    #[arg(long, env = "MUSTER_DEPLOYMENT_RETENTION", value_name = "DURATION")]
    pub(crate) deployment_retention: Option<String>,
    /// Retention period for revisions that are no longer used; 0 keeps them forever
    #[arg(long, env = "MUSTER_REVISION_RETENTION", default_value = "0", value_name = "DURATION")]
    pub(crate) revision_retention: String,
    /// How long the trash keeps deleted volumes, backups and projects; 0 keeps them until they are purged
    #[arg(long, env = "MUSTER_TRASH_RETENTION", default_value = "48h", value_name = "DURATION")]
    pub(crate) trash_retention: String,
    /// How long a rollout waits for agents that disconnect before responding (90s, 15m, 12h); 0 for no limit
    #[arg(long, env = "MUSTER_ROLLOUT_PATIENCE", default_value = "5m", value_name = "DURATION")]
    pub(crate) rollout_patience: String,
    /// Silence after which a host is offline and leaves routes and DNS (1s to 10m)
    #[arg(long, env = "MUSTER_HOST_OFFLINE_AFTER", default_value = "60s", value_name = "DURATION")]
    pub(crate) host_offline_after: String,
    /// Time offline after which a host's stateless replicas start on other hosts
    #[arg(long, env = "MUSTER_FAILOVER_AFTER", default_value = "2m", value_name = "DURATION")]
    pub(crate) failover_after: String,
    /// Address pool for project networks, /16 or larger
    #[arg(long, env = "MUSTER_NETWORK_RANGE", default_value = control_plane::config::DEFAULT_NETWORK_RANGE, value_name = "CIDR")]
    pub(crate) network_range: String,
    /// Address pool for the mesh between hosts, /24 or larger
    #[arg(long, env = "MUSTER_MESH_RANGE", default_value = control_plane::config::DEFAULT_MESH_RANGE, value_name = "CIDR")]
    pub(crate) mesh_range: String,
    /// Number of threads serving agents [default: number of CPU cores]
    #[arg(long, env = "MUSTER_AGENT_THREADS", value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..=256))]
    pub(crate) agent_threads: Option<u16>,
    /// Write addresses and initial credentials to this JSON file (mode 0600) once the server is listening
    #[arg(long, env = "MUSTER_READY_FILE", value_name = "FILE")]
    pub(crate) ready_file: Option<PathBuf>,
    /// Log format
    #[arg(long, env = "MUSTER_LOG_FORMAT", value_enum, default_value_t = LogFormat::Text)]
    pub(crate) log_format: LogFormat,
}

/// `muster approve`.
#[derive(Debug, Args)]
pub(crate) struct ApproveArgs {
    /// An ID from the list, or the name of what waits [default: print the list]
    pub(crate) id: Option<String>,
    /// Refuse it instead: discard the hold, abort the rollout or deployment, or reject the agent
    #[arg(long, requires = "id")]
    pub(crate) reject: bool,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster admin`.
#[derive(Debug, Args)]
pub(crate) struct AdminArgs {
    #[command(subcommand)]
    pub(crate) verb: AdminVerb,
}

/// Subcommands of `muster admin`.
#[derive(Debug, Subcommand)]
pub(crate) enum AdminVerb {
    /// Print the admin password and the enrolment token of a server that first started without a terminal
    FirstLogin {
        /// Server data directory; if the default does not exist, that of the installed server
        #[arg(long, env = "MUSTER_DATA_DIR", default_value = "./muster-data")]
        data_dir: PathBuf,
    },
    /// Reset a user's password, print it and end the user's sessions
    ///
    /// Also removes the user's second factor and switches password login on.
    ResetLogin(ResetLogin),
    /// Create the key file that the servers of a PostgreSQL installation share
    GenerateKey {
        /// Key file to create; must not exist
        #[arg(value_name = "FILE")]
        file: PathBuf,
    },
    /// Copy a SQLite installation to PostgreSQL and verify it
    ///
    /// The SQLite database is not changed. With --blob-store, packages, images and volume backups are copied too.
    MigrateDatabase(operations::MigrateDatabase),
}

/// `muster admin reset-login`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ResetLogin {
    /// Server data directory; if the default does not exist, that of the installed server
    #[arg(long, env = "MUSTER_DATA_DIR", default_value = "./muster-data")]
    pub(crate) data_dir: PathBuf,
    #[command(flatten)]
    pub(crate) database: operations::DatabaseArg,
    /// Username
    #[arg(long, short, default_value = "admin")]
    pub(crate) user: String,
}

/// `muster completion`.
#[derive(Debug, Args)]
pub(crate) struct CompletionArgs {
    /// Shell to generate completions for
    #[arg(value_enum)]
    pub(crate) shell: clap_complete::Shell,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_definition_is_valid() {
        Cli::full_command().debug_assert();
    }

    #[test]
    fn a_negative_number_is_a_value_out_of_range_and_not_an_unknown_flag() {
        for arguments in [
            &["muster", "server", "--max-agents", "-1"][..],
            &["muster", "server", "--agent-threads", "-1"],
            &["muster", "agents", "list", "--limit", "-1"],
        ] {
            let text = Cli::full_command().try_get_matches_from(arguments).unwrap_err().to_string();
            assert!(text.contains("'-1'") && text.contains(arguments[arguments.len() - 2]), "{text}");
            assert!(!text.contains("unexpected argument"), "{text}");
        }
    }

    #[test]
    fn model_10_default_opamp_port_is_4320() {
        let command = Cli::command();
        for name in ["server", "dev"] {
            let sub = command.find_subcommand(name).unwrap();
            let flag =
                sub.get_arguments().find(|argument| argument.get_long() == Some("opamp-listen")).unwrap();
            let default = flag.get_default_values()[0].to_str().unwrap();
            assert!(default.ends_with(":4320"), "{name}: {default}");
        }
    }

    #[test]
    fn every_flag_of_the_server_has_an_environment_variable() {
        let command = Cli::command();
        for name in ["server", "dev"] {
            let sub = command.find_subcommand(name).unwrap();
            for argument in sub.get_arguments().filter(|argument| argument.get_long() != Some("help")) {
                let env = argument.get_env().unwrap_or_else(|| panic!("{argument} has none"));
                let expected =
                    format!("MUSTER_{}", argument.get_long().unwrap().replace('-', "_").to_uppercase());
                assert_eq!(env.to_str(), Some(expected.as_str()));
            }
        }
    }

    #[test]
    fn documented_systemd_unit_uses_valid_server_flags() {
        let unit = include_str!("../../../../docs/operations/muster.service");
        let start = unit.lines().find_map(|line| line.strip_prefix("ExecStart=/usr/local/bin/")).unwrap();
        let cli = Cli::try_parse_from(start.split(' ')).unwrap();
        let Command::Server(server) = cli.command else { panic!("{start}") };
        assert_eq!(server.data_dir, PathBuf::from("/var/lib/muster"), "StateDirectory= makes this one");
        assert!(unit.contains("\nStateDirectory=muster\n") && server.public_url.is_some());
    }

    #[test]
    fn suggested_list_commands_exist() {
        let muster = Cli::command();
        for (_, command) in cli_base::failure::LIST_COMMANDS {
            let found = command.split(' ').try_fold(&muster, |inner, word| inner.find_subcommand(word));
            assert!(found.is_some(), "there is no command {command}");
        }
    }
}
