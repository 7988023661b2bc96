//! What a deployment has seen of its project's schemas, before it began and after it failed.

use std::collections::BTreeMap;

use host_proto::id::TaskId;
use serde::{Deserialize, Serialize};

/// One place in which a release may migrate data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaCheck {
    /// The service that the data belongs to.
    pub service: String,
    pub source: SchemaSource,
    pub before: Reading,
    pub after: Reading,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SchemaSource {
    /// The service's database server.
    Server,
    /// Its login, which an upgrade can break. That is tried again once the new version runs, without any failure.
    Login,
    /// The files of the volume with this name.
    Files(String),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reading {
    NotBegun,
    Running(TaskId),
    /// The fingerprints of `host_proto::task::schema`.
    Read(BTreeMap<String, String>),
    /// The command ran, and failed with this error.
    Refused(String),
    /// No command ran, or its result is lost.
    Unavailable(String),
}

impl Reading {
    pub const fn is_pending(&self) -> bool {
        matches!(self, Self::NotBegun | Self::Running(_))
    }
}

/// Whether a deployment has migrated data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum Migration {
    #[error("no schema has changed")]
    Unchanged,
    /// `name` is that of a database or a file.
    #[error("the data of {service} was migrated ({name} has changed{})", list_tables(.tables))]
    Changed {
        service: String,
        name: String,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        tables: Vec<String>,
    },
    #[error("it is unknown whether the data of {service} was migrated ({cause})")]
    Unknown { service: String, cause: String },
}

fn list_tables(tables: &[String]) -> String {
    const MAX_LISTED: usize = 3;
    match tables {
        [] => String::new(),
        [table] => format!(" in the table {table}"),
        _ if tables.len() <= MAX_LISTED => format!(" in the tables {}", tables.join(", ")),
        _ => format!(
            " in the tables {} and {} more",
            tables[..MAX_LISTED].join(", "),
            tables.len() - MAX_LISTED
        ),
    }
}
