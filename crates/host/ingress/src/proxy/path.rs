//! Chooses a path prefix for a request only if every backend would agree, however it decodes and normalises the path.

use percent_encoding::percent_decode;

/// Layers of percent-encoding that are removed. A path with more is ambiguous.
const MAX_DECODINGS: usize = 3;

/// Error for a path that a backend could resolve to a different prefix.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ambiguous;

/// Path prefixes, longest first.
#[derive(Debug, Default)]
pub struct Prefixes(Vec<(String, String)>);

impl Prefixes {
    /// `prefixes` have no trailing slash, and are ordered longest first.
    pub fn new<'a>(prefixes: impl IntoIterator<Item = &'a str>) -> Self {
        Self(prefixes.into_iter().map(|it| (it.to_owned(), normalize(it).unwrap_or_default())).collect())
    }

    /// Returns the index of the longest matching prefix.
    ///
    /// # Errors
    /// Fails if the leniently normalised path matches a different prefix than the literal one.
    pub fn longest(&self, path: &str) -> Result<Option<usize>, Ambiguous> {
        let literal = self.0.iter().position(|(prefix, _)| is_under(path, prefix));
        if self.0.iter().all(|(prefix, _)| prefix.is_empty()) {
            return Ok(literal);
        }
        let agrees = |path: &str| {
            normalize(path)
                .is_some_and(|path| self.0.iter().position(|(_, it)| is_under(&path, it)) == literal)
        };
        // Servlet containers remove parameters before they decode.
        let without_parameters =
            || path.split('/').filter_map(|it| it.split(';').next()).collect::<Vec<_>>().join("/");
        (agrees(path) && (!path.contains(';') || agrees(&without_parameters())))
            .then_some(literal)
            .ok_or(Ambiguous)
    }
}

/// Prefixes match whole segments.
pub(super) fn is_under(path: &str, prefix: &str) -> bool {
    path.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// The path decoded and in lower case, without empty segments, parameters and what Windows ignores. `None` if it has a
/// parent segment.
fn normalize(path: &str) -> Option<String> {
    let decode = |bytes: &[u8]| percent_decode(bytes).collect::<Vec<_>>();
    let bytes = (0..MAX_DECODINGS).fold(path.as_bytes().to_vec(), |bytes, _| decode(&bytes));
    if decode(&bytes) != bytes {
        return None;
    }
    // Upper-casing first also folds letters such as the dotless i.
    let text = String::from_utf8_lossy(&bytes).to_uppercase().to_lowercase();
    let is_ignored = |it: char| it.is_whitespace() || it.is_control() || it == char::REPLACEMENT_CHARACTER;
    let mut normalized = String::new();
    for segment in text.split(['/', '\\']) {
        let segment = segment.split([';', '?', '#', '\0']).next().unwrap_or_default();
        match segment.trim_start_matches(is_ignored).trim_end_matches(|it| is_ignored(it) || it == '.') {
            "" if segment.matches('.').count() > 1 => return None,
            "" => {}
            name => normalized.extend(["/", name]),
        }
    }
    Some(normalized)
}
