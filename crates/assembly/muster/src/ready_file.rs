//! `--ready-file`: reports the listen addresses and initial credentials to the process that started the server. Written
//! to a temporary file and renamed, so that readers never see partial content.

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use control_plane::{Addresses, FirstStart};
use serde::Serialize;

#[derive(Serialize)]
struct Ready<'a> {
    opamp: &'a str,
    console: &'a str,
    admin_password: Option<&'a str>,
    enrolment_token: Option<&'a str>,
    ca_file: Option<&'a Path>,
    pid: u32,
}

/// Writes the file with mode 0600, because it contains secrets on first start.
pub(crate) fn write(
    path: &Path,
    addresses: &Addresses,
    first_start: &FirstStart,
    ca_file: Option<&Path>,
) -> io::Result<()> {
    let ca_file = ca_file.map(std::path::absolute).transpose()?;
    let ready = Ready {
        opamp: &addresses.opamp,
        console: &addresses.console,
        admin_password: first_start.admin_password.as_deref(),
        enrolment_token: first_start.enrolment_token.as_deref(),
        ca_file: ca_file.as_deref(),
        pid: std::process::id(),
    };
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".{}", std::process::id()));
    let temporary = Path::new(&name);
    // A file left by a crash may have a different mode.
    let _ = fs::remove_file(temporary);
    let mut file = fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(temporary)?;
    file.write_all(&serde_json::to_vec(&ready)?)?;
    fs::rename(temporary, path)
}
