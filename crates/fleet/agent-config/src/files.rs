//! A configuration's set of files, with limits on names and sizes. `check` validates their contents.

use bytes::Bytes;
use opamp_proto::hash::config_hash;
use opamp_proto::wire::{AgentConfigFile, AgentConfigMap};

/// Maximum number of files in a configuration.
pub const MAX_FILES: usize = 64;
/// Maximum total size of all names and bodies, in bytes.
pub const MAX_BYTES: usize = 1 << 20;
/// Maximum length of a file name, in bytes.
pub const MAX_NAME_LEN: usize = 255;
/// Maximum length of a content type, in bytes.
pub const MAX_CONTENT_TYPE: usize = 127;

/// A configuration file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigFile {
    /// The file name. One file may have an empty name.
    pub name: String,
    /// Its MIME type.
    pub content_type: String,
    pub body: String,
}

/// The syntax of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    Yaml,
    Json,
    /// Any other format, which is only compared byte for byte.
    Other,
}

/// The validated files of a configuration, sorted by name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigFiles(Vec<ConfigFile>);

/// Why a set of files is not a valid configuration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidFiles {
    #[error("a configuration needs at least one file")]
    None,
    /// More than [`MAX_FILES`].
    #[error("a configuration can have at most {MAX_FILES} files, got {0}")]
    TooMany(usize),
    /// More than [`MAX_BYTES`].
    #[error("a configuration can have at most {MAX_BYTES} bytes, got {0}")]
    TooLarge(usize),
    /// An invalid file name.
    #[error("invalid file name {file:?}: {rule}")]
    Name {
        /// The name, truncated to 64 characters.
        file: String,
        rule: &'static str,
    },
    /// Two files with the same name.
    #[error("duplicate file name {0:?}")]
    Duplicate(String),
    /// An invalid content type.
    #[error("the content type of {0:?} must be 1 to {MAX_CONTENT_TYPE} visible ASCII characters")]
    ContentType(String),
}

impl InvalidFiles {
    /// Returns the name of the invalid file, or `None` if the error concerns the whole set.
    pub fn file(&self) -> Option<&str> {
        match self {
            Self::Name { file, .. } | Self::Duplicate(file) | Self::ContentType(file) => Some(file),
            Self::None | Self::TooMany(_) | Self::TooLarge(_) => None,
        }
    }
}

impl ConfigFile {
    /// Creates a file. The content type defaults to the one that its name suggests.
    pub fn new(name: impl Into<String>, content_type: Option<String>, body: impl Into<String>) -> Self {
        let name = name.into();
        let content_type = content_type.unwrap_or_else(|| default_content_type(&name).to_owned());
        Self { name, content_type, body: body.into() }
    }

    pub fn format(&self) -> Format {
        Format::of(&self.name, &self.content_type)
    }
}

impl Format {
    /// Determines the format from the content type, or from the name if the content type is empty.
    pub fn of(name: &str, content_type: &str) -> Self {
        let media_type = content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
        match media_type.as_str() {
            "" => match default_content_type(name) {
                "text/yaml" => Self::Yaml,
                "application/json" => Self::Json,
                _ => Self::Other,
            },
            other if other.ends_with("yaml") || other.ends_with("yml") => Self::Yaml,
            other if other.ends_with("/json") || other.ends_with("+json") => Self::Json,
            _ => Self::Other,
        }
    }
}

/// Infers a content type from a file name.
fn default_content_type(name: &str) -> &'static str {
    let lower = name.to_ascii_lowercase();
    if name.is_empty() || lower.ends_with(".yaml") || lower.ends_with(".yml") {
        "text/yaml"
    } else if lower.ends_with(".json") {
        "application/json"
    } else {
        "text/plain"
    }
}

impl ConfigFiles {
    /// Validates the files and sorts them by name.
    pub fn try_new(files: impl IntoIterator<Item = ConfigFile>) -> Result<Self, InvalidFiles> {
        let mut files: Vec<_> = files.into_iter().collect();
        match files.len() {
            0 => return Err(InvalidFiles::None),
            count if count > MAX_FILES => return Err(InvalidFiles::TooMany(count)),
            _ => {}
        }
        let bytes = files.iter().map(|file| file.name.len() + file.body.len()).sum();
        if bytes > MAX_BYTES {
            return Err(InvalidFiles::TooLarge(bytes));
        }
        for file in &files {
            check_name(&file.name)?;
            check_content_type(file)?;
        }
        files.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        if let Some(pair) = files.windows(2).find(|pair| pair[0].name == pair[1].name) {
            return Err(InvalidFiles::Duplicate(truncated(&pair[0].name)));
        }
        Ok(Self(files))
    }

    /// Iterates over the files in name order.
    pub fn iter(&self) -> std::slice::Iter<'_, ConfigFile> {
        self.0.iter()
    }

    /// The files in the order in which the supervisor merges them: by name, the unnamed one last.
    pub fn in_merge_order(&self) -> impl Iterator<Item = &ConfigFile> {
        let (unnamed, named) = self.0.split_at(self.0.partition_point(|file| file.name.is_empty()));
        named.iter().chain(unnamed)
    }

    /// The files as a slice, by name.
    pub fn as_slice(&self) -> &[ConfigFile] {
        &self.0
    }

    /// Returns the files in name order.
    pub fn into_vec(self) -> Vec<ConfigFile> {
        self.0
    }

    /// Converts the files to an OpAMP config map (CFG-21). The encoding is deterministic.
    pub fn to_wire(&self) -> AgentConfigMap {
        let config_map = self.0.iter().map(|file| {
            let ConfigFile { name, content_type, body } = file;
            let body = Bytes::copy_from_slice(body.as_bytes());
            (name.clone(), AgentConfigFile { body, content_type: content_type.clone(), role: String::new() })
        });
        AgentConfigMap { config_map: config_map.collect() }
    }

    /// The same files with their secrets masked.
    pub fn redacted(&self) -> Self {
        let mut masked = self.clone();
        for file in &mut masked.0 {
            file.body = redact::redact_file(&file.content_type, &file.body).text;
        }
        masked
    }

    /// The hash that agents report for them (CFG-21).
    pub fn hash(&self) -> Bytes {
        config_hash(&self.to_wire())
    }
}

impl<'a> IntoIterator for &'a ConfigFiles {
    type Item = &'a ConfigFile;
    type IntoIter = std::slice::Iter<'a, ConfigFile>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

/// Agents write these files under their own directory, so no name may escape it on any platform.
fn check_name(name: &str) -> Result<(), InvalidFiles> {
    let rule = if name.len() > MAX_NAME_LEN {
        "it is longer than 255 bytes"
    } else if name.chars().any(char::is_control) {
        "it has a control character"
    } else if model::name::check_visible(name).is_err() {
        "it has a non-printable character"
    } else if name.starts_with('/') {
        "it begins with a slash"
    } else if name.contains('\\') {
        "it has a backslash"
    } else if name.split('/').any(|part| part == "..") {
        "it has a \"..\" component"
    } else {
        return Ok(());
    };
    Err(InvalidFiles::Name { file: truncated(name), rule })
}

fn check_content_type(file: &ConfigFile) -> Result<(), InvalidFiles> {
    let text = &file.content_type;
    let is_valid =
        (1..=MAX_CONTENT_TYPE).contains(&text.len()) && text.bytes().all(|byte| matches!(byte, 0x20..=0x7e));
    if is_valid { Ok(()) } else { Err(InvalidFiles::ContentType(truncated(&file.name))) }
}

fn truncated(name: &str) -> String {
    name.chars().take(64).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(name: &str) -> ConfigFile {
        ConfigFile::new(name, None, "a: 1\n")
    }

    fn assert_rejected(name: &str, rule: &'static str) {
        let error = ConfigFiles::try_new([file("a"), file(name)]).unwrap_err();
        let truncated = name.chars().take(64).collect::<String>();
        assert_eq!(error, InvalidFiles::Name { file: truncated.clone(), rule });
        assert_eq!(error.file(), Some(truncated.as_str()));
    }

    #[test]
    fn a_name_that_could_leave_the_agents_directory_is_refused() {
        assert_rejected("/etc/passwd", "it begins with a slash");
        assert_rejected("../a", "it has a \"..\" component");
        assert_rejected("a/..", "it has a \"..\" component");
        assert_rejected("a\\b", "it has a backslash");
        assert_rejected("a\0b", "it has a control character");
        assert_rejected("a\u{202e}b", "it has a non-printable character");
        assert_rejected("a\u{85}b", "it has a control character");
        assert_rejected(&"é".repeat(128), "it is longer than 255 bytes");
        for name in ["", "..a", "a..b", "...", "a/b.yaml", "ä"] {
            assert!(ConfigFiles::try_new([file(name), file("b")]).is_ok(), "{name}");
        }
    }

    #[test]
    fn the_number_and_the_size_of_files_are_limited() {
        assert_eq!(ConfigFiles::try_new([]), Err(InvalidFiles::None));
        let many = (0..65).map(|number| file(&number.to_string()));
        assert_eq!(ConfigFiles::try_new(many), Err(InvalidFiles::TooMany(65)));
        let large = ConfigFile::new("", None, "x".repeat(MAX_BYTES));
        assert!(ConfigFiles::try_new([large.clone()]).is_ok());
        let large = ConfigFile { name: "a".to_owned(), ..large };
        assert_eq!(ConfigFiles::try_new([large]), Err(InvalidFiles::TooLarge(MAX_BYTES + 1)));
        assert_eq!(
            ConfigFiles::try_new([file("a"), file("a")]),
            Err(InvalidFiles::Duplicate("a".to_owned()))
        );
    }

    #[test]
    fn a_file_without_a_content_type_gets_the_one_of_its_name() {
        let kind = |name: &str| file(name).content_type;
        assert_eq!(kind(""), "text/yaml");
        assert_eq!(kind("a/B.YML"), "text/yaml");
        assert_eq!(kind("a.json"), "application/json");
        assert_eq!(kind("a.toml"), "text/plain");
        let file = ConfigFile::new("a", Some("text/\u{e9}".to_owned()), "");
        assert_eq!(ConfigFiles::try_new([file]), Err(InvalidFiles::ContentType("a".to_owned())));
    }

    #[test]
    fn the_format_is_read_from_the_content_type_and_then_from_the_name() {
        for (name, content_type, format) in [
            ("a", "application/x-yaml; charset=utf-8", Format::Yaml),
            ("a.json", "text/yaml", Format::Yaml),
            ("a.yaml", "application/problem+json", Format::Json),
            ("a.yaml", "", Format::Yaml),
            ("a.yaml", "text/plain", Format::Other),
            ("a", "", Format::Other),
            ("", "", Format::Yaml),
        ] {
            assert_eq!(Format::of(name, content_type), format, "{name} {content_type}");
        }
    }

    #[test]
    fn cfg_21_the_hash_does_not_depend_on_the_order_of_files() {
        let forward = ConfigFiles::try_new([file("a"), file("b")]).unwrap();
        let reversed = ConfigFiles::try_new([file("b"), file("a")]).unwrap();
        assert_eq!(forward.hash(), reversed.hash());
        assert_eq!(forward, reversed);
        assert_ne!(forward.hash(), ConfigFiles::try_new([file("a")]).unwrap().hash());
    }
}
