//! Chooses the version of a runtime.

use crate::{Options, Stop};

/// A language's runtime, and the versions that have an official image.
pub(crate) struct Runtime {
    /// Its key in `Choices::versions`.
    pub(crate) key: &'static str,
    pub(crate) name: &'static str,
    /// In order of preference: the first is the default.
    pub(crate) versions: &'static [&'static str],
}

/// What a file says about the version.
pub(crate) struct Stated {
    pub(crate) file: String,
    pub(crate) range: String,
}

impl Runtime {
    /// The option's version, else the stored one, else the first of the table. The last two must be in the stated
    /// range, which `admits(range, version)` decides.
    pub(crate) fn choose(
        &self,
        options: &Options,
        stated: Option<&Stated>,
        admits: impl Fn(&str, &str) -> bool,
    ) -> Result<String, Stop> {
        let unavailable = |wanted: &str, origin: &str| Stop::Version {
            runtime: self.name,
            wanted: wanted.to_owned(),
            origin: origin.to_owned(),
            available: self.versions,
        };
        if let Some(version) = &options.version {
            return if is_number(version) {
                Ok(version.clone())
            } else {
                Err(unavailable(version, "the version option"))
            };
        }
        let stored =
            options.choices.versions.get(self.key).map(String::as_str).filter(|stored| is_number(stored));
        let mut candidates = stored.into_iter().chain(self.versions.iter().copied());
        let Some(stated) = stated else { return Ok(candidates.next().unwrap_or_default().to_owned()) };
        let found = candidates.find(|version| admits(&stated.range, version));
        found.map(str::to_owned).ok_or_else(|| unavailable(&stated.range, &stated.file))
    }
}

/// Whether text is like `22` or `3.13.1`.
pub(crate) fn is_number(text: &str) -> bool {
    text.len() <= 20
        && text.split('.').all(|part| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit()))
}
