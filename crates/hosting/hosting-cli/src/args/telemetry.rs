//! Arguments of `muster telemetry`.

use clap::{Args, Subcommand};
use cli_base::args::{Connection, Output};

#[derive(Debug, Args)]
pub struct TelemetryArgs {
    #[command(subcommand)]
    pub(crate) verb: TelemetryVerb,
}

#[derive(Debug, Subcommand)]
pub(crate) enum TelemetryVerb {
    /// Show the backend, the Collector's image and the projects that use them
    Show {
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        connection: Connection,
    },
    /// Change the settings; each project takes them at its next deployment
    Set(TelemetrySet),
}

#[derive(Debug, Args)]
pub(crate) struct TelemetrySet {
    /// Give this project its own headers and enrolment token, as a team's project needs
    #[arg(long)]
    pub(crate) project: Option<String>,
    /// The backend's OTLP/HTTP URL, such as https://otlp.example.com; required the first time
    #[arg(long, value_name = "URL")]
    pub(crate) endpoint: Option<String>,
    /// Replace the backend's headers; each value is prompted for or read from standard input (repeatable)
    #[arg(long, value_name = "NAME")]
    pub(crate) header: Vec<String>,
    /// Remove the backend's headers
    #[arg(long, conflicts_with = "header")]
    pub(crate) no_headers: bool,
    /// The Collector's image
    #[arg(long)]
    pub(crate) image: Option<String>,
    /// The Collector's path in that image
    #[arg(long, value_name = "PATH")]
    pub(crate) executable: Option<String>,
    /// Create another enrolment token for the Collectors
    #[arg(long)]
    pub(crate) new_token: bool,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}
