//! Logging to standard error, as text or JSON. `RUST_LOG` sets the filter.

use std::io::IsTerminal;

use tracing_subscriber::EnvFilter;

/// Log output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum LogFormat {
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
}

/// Initialises logging. Later calls do nothing.
pub(crate) fn start(format: LogFormat, debug: bool) {
    start_with(format, debug, "");
}

/// Like [`start`], with more directives for the default filter, each after a comma.
pub(crate) fn start_with(format: LogFormat, debug: bool, directives: &str) {
    let default = if debug {
        "info,gotatun=warn,object_store=warn,rustic_core=warn,control_plane=debug,opamp_server=debug,store=debug,muster=debug,host_agent=debug,host_drivers=debug"
    } else {
        "info,gotatun=warn,object_store=warn,rustic_core=warn"
    };
    let from_env = std::env::var(EnvFilter::DEFAULT_ENV).ok();
    let from_env = from_env.and_then(|directives| EnvFilter::try_new(expand(&directives)).ok());
    let filter = without_bodies(from_env.unwrap_or_else(|| EnvFilter::new(expand(default) + directives)));
    // A write error, such as a full disk, must not panic the logging thread.
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .log_internal_errors(false);
    let colours = std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    let _ = match format {
        LogFormat::Text => builder.with_ansi(colours).with_target(false).try_init(),
        LogFormat::Json => builder.json().try_init(),
    };
}

/// Caps bollard at `info` regardless of `RUST_LOG`. At `debug` it logs whole requests and responses, and container
/// environments contain secrets.
fn without_bodies(filter: EnvFilter) -> EnvFilter {
    ["bollard=info", "bollard::docker=info", "bollard::read=info"]
        .iter()
        .filter_map(|directive| directive.parse().ok())
        .fold(filter, EnvFilter::add_directive)
}

/// Makes a `control_plane` directive cover all the crates of the server.
fn expand(directives: &str) -> String {
    let levels = directives.split(',').filter_map(|directive| directive.strip_prefix("control_plane"));
    let implied =
        levels.map(|level| format!("server_base{level},fleet{level},hosting{level},git_sources{level},"));
    implied.collect::<String>() + directives
}
