//! `--ready-file`: reports the listen addresses and initial credentials to the process that started the server. Written
//! to a temporary file and renamed, so that readers never see partial content.

use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use atomic_write_file::AtomicWriteFile;
use atomic_write_file::unix::OpenOptionsExt as _;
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
    let mut file = AtomicWriteFile::options().preserve_mode(false).mode(0o600).open(path)?;
    file.write_all(&serde_json::to_vec(&ready)?)?;
    file.commit()
}
