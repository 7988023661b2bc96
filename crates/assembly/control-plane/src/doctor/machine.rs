//! Machine checks: ports and the open file limit.

use std::io;
use std::net::{SocketAddr, TcpListener};

use super::{DoctorOptions, Finding};

/// Warn below this open file limit. Each WebSocket agent uses one descriptor.
const MIN_OPEN_FILES: u64 = 4_096;

pub(super) fn check_ports(options: &DoctorOptions, server_running: bool) -> [Finding; 2] {
    [
        check_port(options, "port of agents", "--opamp-listen", &options.opamp_listen, server_running),
        check_port(options, "port of the console", "--listen", &options.listen, server_running),
    ]
}

fn check_port(
    options: &DoctorOptions,
    check: &'static str,
    flag: &str,
    text: &str,
    server_running: bool,
) -> Finding {
    let address =
        text.strip_prefix("localhost:").map_or_else(|| text.to_owned(), |port| format!("127.0.0.1:{port}"));
    let Ok(address) = address.parse::<SocketAddr>() else {
        return Finding::failed(
            check,
            format!("{flag}: invalid address {text:?}"),
            "use an address like 0.0.0.0:4320",
        );
    };
    match TcpListener::bind(address) {
        Ok(_) => Finding::ok(check, format!("{address} is free")),
        Err(error) if error.kind() == io::ErrorKind::AddrInUse && server_running => {
            let storage = if options.storage.database_url.is_some() { "database" } else { "data directory" };
            Finding::ok(check, format!("{address} is in use, and a server is running on the {storage}"))
        }
        // Without the data directory, we cannot tell whether the server owns the port.
        Err(error) if error.kind() == io::ErrorKind::AddrInUse && !options.is_data_dir_explicit => {
            Finding::warning(
                check,
                format!("{address} is in use by the server or another process"),
                "if a Muster server runs here, pass its --data-dir; otherwise find the process with ss -ltnp",
            )
        }
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => Finding::failed(
            check,
            format!("{address} is in use by another process"),
            format!("find it with ss -ltnp, or choose another port with {flag}"),
        ),
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Finding::failed(
            check,
            format!("permission denied for {address}"),
            format!("choose port 1024 or higher with {flag}"),
        ),
        Err(error) => Finding::failed(
            check,
            format!("{address}: {error}"),
            format!("choose another address with {flag}"),
        ),
    }
}

pub(super) fn check_open_file_limit() -> Finding {
    use nix::sys::resource::{Resource, getrlimit};
    let check = "descriptors";
    match getrlimit(Resource::RLIMIT_NOFILE) {
        Err(error) => Finding::skipped(check, format!("cannot read the limit: {error}")),
        Ok((soft, hard)) if soft < MIN_OPEN_FILES => Finding::warning(
            check,
            format!(
                "the open file limit is {soft} (hard limit {hard}), which caps the number of connected agents"
            ),
            "raise it: ulimit -n 65536, or LimitNOFILE=65536 in the systemd unit",
        ),
        Ok((soft, _)) => Finding::ok(check, format!("the open file limit is {soft}")),
    }
}
