//! Reads configuration files from paths, directories and standard input. The server validates their content; only what
//! cannot be sent is rejected here.

use std::path::{Path, PathBuf};

use agent_config::Format;
use agent_config::layers::VARIABLES_FILE;
use cli_base::failure::Failure;
use cli_base::input::{config_text, read_failure};
use fleet_api::configs::{File, NewFile};

/// Maximum directory nesting depth.
const MAX_DEPTH: usize = 16;

/// A configuration to be written.
pub(super) struct LocalConfig {
    pub(super) name: String,
    pub(super) source: LocalFiles,
}

/// The local files of one configuration.
pub(super) struct LocalFiles {
    files: Vec<NewFile>,
    /// Whether this is a single file that was passed directly. If so, its local name need not match its name on the
    /// server, whereas names in a directory are used as they are.
    is_single_file: bool,
}

impl LocalFiles {
    /// Returns the files to send. A single file replaces the only stored file, regardless of their names;
    /// `name_override` renames it. The stored content type is kept unless `renamed_type` returns one.
    pub(super) fn into_request_files(
        self,
        before: &[File],
        name_override: Option<&str>,
    ) -> Result<Vec<NewFile>, Failure> {
        let Self { mut files, is_single_file } = self;
        let local_names: Vec<_> = files.iter().map(|file| file.name.clone()).collect();
        match (name_override, files.as_mut_slice(), before) {
            (Some(name), [file], _) => name.clone_into(&mut file.name),
            (Some(_), ..) => {
                return Err(Failure::usage(format!("--file-name: expected one file, got {}", files.len())));
            }
            // Its name is what makes it set variables.
            (None, [file], _) if file.name == VARIABLES_FILE => {}
            // Agents with a single file often have no name for it.
            (None, [file], [old]) if is_single_file || old.name.is_empty() => file.name.clone_from(&old.name),
            _ => {}
        }
        for (file, local_name) in files.iter_mut().zip(&local_names) {
            let stored = before.iter().find(|old| old.name == file.name).map(|old| old.content_type.as_str());
            let content_type = renamed_type(local_name, file, stored, name_override.is_some()).or(stored);
            if Format::of(&file.name, content_type.unwrap_or_default()) == Format::Json {
                // Windows editors write a byte order mark, which JSON parsers reject.
                file.body = file.body.trim_start_matches('\u{feff}').to_owned();
            }
            file.content_type = content_type.map(str::to_owned);
        }
        Ok(files)
    }
}

/// The content type that a file takes from its local name when it is sent under a name that implies no format.
fn renamed_type(
    local_name: &str,
    file: &NewFile,
    stored: Option<&str>,
    is_explicit: bool,
) -> Option<&'static str> {
    if !file.name.is_empty() && Format::of(&file.name, "") != Format::Other {
        return None;
    }
    let is_bare_name = !file.name.is_empty() && !file.name.contains('.');
    let format = match local_name {
        // Standard input.
        "" if is_bare_name && file.body.trim_start().starts_with('{') => Format::Json,
        "" => Format::Other,
        name => Format::of(name, ""),
    };
    let is_kept = |stored: &str| Format::of("", stored) == format || (!is_explicit && stored != "text/plain");
    match format {
        _ if stored.is_some_and(is_kept) => None,
        Format::Json => Some("application/json"),
        Format::Yaml => Some("text/yaml"),
        Format::Other => None,
    }
}

/// Reads all paths as one configuration. A file keeps its name; files in a directory are named by their relative path.
pub(super) fn read_all(paths: &[PathBuf]) -> Result<LocalFiles, Failure> {
    let is_single_file = matches!(paths, [path] if !path.is_dir());
    let mut files = Vec::new();
    for path in paths {
        if path.as_os_str() == "-" {
            let body = config_text(std::io::stdin().lock(), "standard input")?;
            files.push(NewFile { name: String::new(), content_type: None, body });
        } else if path.is_dir() {
            read_directory(path, "", 0, &mut files)?;
        } else {
            files.push(read_file(path, &base_name(path)?)?);
        }
    }
    Ok(LocalFiles { files, is_single_file })
}

/// Reads the paths as separate configurations: one per file, and one per entry of each directory.
pub(super) fn read_configs(paths: &[PathBuf]) -> Result<Vec<LocalConfig>, Failure> {
    let mut items = Vec::new();
    for path in paths {
        if path.as_os_str() == "-" {
            return Err(Failure::usage("a configuration name is required when reading standard input")
                .hint("muster configs apply NAME -f -"));
        }
        if !path.is_dir() {
            items.push(read_config(path)?);
            continue;
        }
        for path in entries(path)? {
            items.push(read_config(&path)?);
        }
    }
    Ok(items)
}

fn read_config(path: &Path) -> Result<LocalConfig, Failure> {
    let base = base_name(path)?;
    let name = if path.is_dir() { base } else { base.split('.').next().unwrap_or_default().to_owned() };
    Ok(LocalConfig { name, source: read_all(&[path.to_owned()])? })
}

/// Lists a directory, sorted by name and without hidden entries.
fn entries(path: &Path) -> Result<Vec<PathBuf>, Failure> {
    let read_error = |error: std::io::Error| read_failure(&path.display().to_string(), &error);
    let entries = std::fs::read_dir(path).map_err(read_error)?;
    let mut paths = entries
        .map(|entry| entry.map(|entry| entry.path()))
        .collect::<Result<Vec<_>, _>>()
        .map_err(read_error)?;
    paths.retain(|path| !path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b".")));
    paths.sort();
    Ok(paths)
}

fn read_directory(path: &Path, prefix: &str, depth: usize, files: &mut Vec<NewFile>) -> Result<(), Failure> {
    if depth >= MAX_DEPTH {
        return Err(Failure::usage(format!("{} is nested too deeply", path.display())));
    }
    for path in entries(path)? {
        let name = format!("{prefix}{}", base_name(&path)?);
        if path.is_dir() {
            read_directory(&path, &format!("{name}/"), depth + 1, files)?;
        } else {
            files.push(read_file(&path, &name)?);
        }
    }
    Ok(())
}

fn base_name(path: &Path) -> Result<String, Failure> {
    let name = path.file_name().and_then(|name| name.to_str());
    name.map(str::to_owned).ok_or_else(|| Failure::usage(format!("{} has no usable name", path.display())))
}

pub(super) fn read_file(path: &Path, name: &str) -> Result<NewFile, Failure> {
    let opened = std::fs::File::open(path);
    let opened = opened.map_err(|error| read_failure(&path.display().to_string(), &error))?;
    Ok(NewFile {
        name: name.to_owned(),
        content_type: None,
        body: config_text(opened, &path.display().to_string())?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(source: &LocalFiles) -> Vec<&str> {
        source.files.iter().map(|file| file.name.as_str()).collect()
    }

    fn source(names: &[&str], is_single_file: bool) -> LocalFiles {
        let file = |name: &&str| NewFile { name: (*name).to_owned(), ..NewFile::default() };
        LocalFiles { files: names.iter().map(file).collect(), is_single_file }
    }

    fn request_file_names(source: LocalFiles, before: &[&str], name_override: Option<&str>) -> Vec<String> {
        let old = |name: &&str| File { name: (*name).to_owned(), ..File::default() };
        let before: Vec<_> = before.iter().map(old).collect();
        source.into_request_files(&before, name_override).unwrap().into_iter().map(|file| file.name).collect()
    }

    #[test]
    fn one_file_keeps_the_name_that_it_has_on_the_server() {
        assert_eq!(
            request_file_names(source(&["a.yaml"], true), &[], None),
            ["a.yaml"],
            "the first revision"
        );
        assert_eq!(request_file_names(source(&["b.yaml"], true), &["a.yaml"], None), ["a.yaml"]);
        assert_eq!(request_file_names(source(&[""], true), &["a.yaml"], None), ["a.yaml"], "standard input");
        assert_eq!(request_file_names(source(&["a.yaml"], true), &[""], None), [""]);
        assert_eq!(request_file_names(source(&["b.yaml"], true), &["a.yaml"], Some("b.yaml")), ["b.yaml"]);
        assert_eq!(
            request_file_names(source(&["b.yaml"], false), &["a.yaml"], None),
            ["b.yaml"],
            "from a directory"
        );
        assert_eq!(request_file_names(source(&["b.yaml"], true), &["a.yaml", "c.yaml"], None), ["b.yaml"]);
        assert!(source(&["a", "b"], false).into_request_files(&[], Some("c")).is_err());
    }

    #[test]
    fn the_variables_file_keeps_its_name() {
        for stored in ["", "muster-variables.yml"] {
            assert_eq!(
                request_file_names(source(&[VARIABLES_FILE], true), &[stored], None),
                [VARIABLES_FILE]
            );
        }
    }

    #[test]
    fn a_renamed_file_keeps_the_content_type_of_its_local_name() {
        let json = Some("application/json");
        for (local, name_override, stored, expected) in [
            ("p.json", Some("elastic"), None, json),
            ("p.json", Some(""), None, json),
            ("p.json", None, Some("text/plain"), json),
            ("p.json", Some("elastic"), Some("text/json"), Some("text/json")),
            ("p.yml", Some("elastic"), json, Some("text/yaml")),
            ("p.yml", None, json, json),
            ("p.json", Some("other.yaml"), None, None),
            ("p.txt", Some("elastic"), None, None),
            ("", Some("elastic"), None, json),
        ] {
            let old =
                |kind: &str| File { name: "elastic".into(), content_type: kind.into(), ..File::default() };
            let mut source = source(&[local], true);
            source.files[0].body = "{}".to_owned();
            let sent = source.into_request_files(stored.map(old).as_slice(), name_override).unwrap();
            assert_eq!(sent[0].content_type.as_deref(), expected, "{local} {name_override:?} {stored:?}");
        }
    }

    #[test]
    fn json_saved_on_windows_is_sent_as_plain_utf8() {
        let dir = tempfile::tempdir().unwrap();
        let paths = [dir.path().join("a.json")];
        for bytes in [&b"\xef\xbb\xbf{}"[..], b"\xff\xfe{\0}\0", b"\xfe\xff\0{\0}"] {
            std::fs::write(&paths[0], bytes).unwrap();
            assert_eq!(read_all(&paths).unwrap().into_request_files(&[], None).unwrap()[0].body, "{}");
        }
    }

    #[test]
    fn a_directory_is_one_configuration_or_holds_several() {
        let dir = tempfile::tempdir().unwrap();
        let at = |path: &str| dir.path().join(path);
        std::fs::create_dir_all(at("gateway/conf.d")).unwrap();
        for path in ["otel.prod.yaml", "gateway/main.yaml", "gateway/conf.d/a.yaml", "gateway/.hidden"] {
            std::fs::write(at(path), "a: 1\n").unwrap();
        }
        assert_eq!(names(&read_all(&[at("gateway")]).unwrap()), ["conf.d/a.yaml", "main.yaml"]);
        assert_eq!(names(&read_all(&[at("otel.prod.yaml"), at("gateway")]).unwrap()).len(), 3);
        let items = read_configs(&[dir.path().to_owned()]).unwrap();
        let items: Vec<_> = items.iter().map(|item| (item.name.as_str(), names(&item.source))).collect();
        assert_eq!(
            items,
            [("gateway", vec!["conf.d/a.yaml", "main.yaml"]), ("otel", vec!["otel.prod.yaml"])]
        );
    }

    #[test]
    fn unsendable_files_are_rejected_with_their_name() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.yaml");
        std::fs::write(&path, [0xff]).unwrap();
        let error_of = |path: &Path| read_all(&[path.to_owned()]).err().unwrap().to_string();
        assert!(error_of(&path).contains("a.yaml is not valid UTF-8"));
        std::fs::write(&path, vec![b'a'; (1 << 20) + 1]).unwrap();
        assert!(error_of(&path).contains("exceeds 1 MiB"));
        assert!(read_configs(&[PathBuf::from("-")]).is_err());
    }
}
