//! Keeps the server's records, each in a file.

pub(crate) mod server_backups;

use std::path::Path;
use std::{fs, io};

use host_proto::records::{RecordsRequest, RecordsResult, is_name};

/// Blocks.
pub(crate) fn answer(directory: &Path, request: &RecordsRequest) -> RecordsResult {
    let result = apply(directory, request)
        .unwrap_or_else(|error| RecordsResult { error: Some(error.to_string()), ..RecordsResult::default() });
    RecordsResult { request_id: request.request_id, ..result }
}

fn apply(directory: &Path, request: &RecordsRequest) -> io::Result<RecordsResult> {
    let path = |name: &str| is_name(name).then(|| directory.join(name)).ok_or(io::ErrorKind::InvalidFilename);
    crate::options::create_private_dir(directory)?;
    if let Some(record) = &request.write {
        crate::atomic::replace(&path(&record.name)?, &[record.content.as_bytes()])?;
    }
    for name in &request.delete {
        fs::remove_file(path(name)?)?;
    }
    let content = request.read.as_ref().map(|name| fs::read_to_string(path(name)?)).transpose()?;
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        names.extend(entry?.file_name().into_string().ok().filter(|it| is_name(it)));
    }
    Ok(RecordsResult { names, content, ..RecordsResult::default() })
}

#[cfg(test)]
mod tests {
    use host_proto::records::KeptRecord;

    use super::*;

    #[test]
    fn a_record_replaces_another_and_no_name_leaves_the_directory() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, delete: &[&str]| {
            let request = RecordsRequest {
                request_id: 1,
                write: Some(KeptRecord { name: name.into(), content: "sealed".into() }),
                delete: delete.iter().map(ToString::to_string).collect(),
                read: Some(name.into()),
                server_backups: None,
            };
            answer(&dir.path().join("records"), &request)
        };
        assert_eq!(write("a-1", &[]).content.as_deref(), Some("sealed"));
        assert!(write("../a", &["a-1"]).error.is_some());
        assert_eq!(write("a-2", &["a-1"]).names, ["a-2"]);
        assert!(!dir.path().join("a").exists());
    }
}
