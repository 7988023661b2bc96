//! Parses files into trees: one file by its format, or several merged into one document as agents merge them.

use std::sync::Arc;

use model::document::go_yaml;
use model::document::spaces::MisreadSpace;
use model::document::tree::{Node, ParseError, Position};
use model::document::yaml::Budget;
use model::document::{json, yaml};

use super::files::Format;

/// A parsed file.
#[derive(Debug, Default)]
pub struct Document {
    /// Its tree, or `None` if it is empty or in an unsupported format.
    pub root: Option<Arc<Node>>,
    /// Where a second document begins, which most agents ignore.
    pub second_document: Option<Position>,
    /// Unicode spaces that were probably meant as plain ones.
    pub misread_spaces: Vec<MisreadSpace>,
}

/// Parses a file. `number` is the file index recorded in positions.
pub fn read(format: Format, body: &str, number: u16, budget: &mut Budget) -> Result<Document, ParseError> {
    match format {
        Format::Yaml => {
            let (yaml::Yaml { root, second_document, tags: _, misread_spaces }, remaining) =
                go_yaml::parse(body, |text| {
                    let mut remaining = budget.clone();
                    Ok((yaml::parse(text, number, &mut remaining)?, remaining))
                })?;
            *budget = remaining;
            Ok(Document { root, second_document, misread_spaces })
        }
        Format::Json => Ok(Document { root: Some(json::parse(body, number)?), ..Document::default() }),
        Format::Other => Ok(Document::default()),
    }
}

/// Merges trees given in merge order. Later ones win.
pub fn merge(roots: impl IntoIterator<Item = Arc<Node>>) -> Option<Arc<Node>> {
    super::merge::merge(roots).0
}
