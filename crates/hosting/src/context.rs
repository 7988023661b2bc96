//! Shared state for hosting routes.

pub(crate) mod scope;

use std::ops::Deref;
use std::sync::Arc;

use server_base::blobs::files::FileBlobs;

use crate::hosts::install::AgentBinaries;
use crate::services::Services;

/// Hosting state plus the server's shared context, to which it dereferences. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Context {
    pub(crate) base: server_base::Context,
    pub(crate) services: Arc<Services>,
    pub(crate) agents: Arc<AgentBinaries>,
    pub(crate) backups: Arc<crate::volumes::Backups>,
    pub(crate) blobs: FileBlobs,
    pub(crate) uploads: Arc<crate::registry::Uploads>,
}

impl Deref for Context {
    type Target = server_base::Context;

    fn deref(&self) -> &Self::Target {
        &self.base
    }
}

impl AsRef<server_base::Context> for Context {
    fn as_ref(&self) -> &server_base::Context {
        &self.base
    }
}
