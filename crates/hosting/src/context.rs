//! The state that hosting routes work with.

pub(crate) mod scope;

use std::ops::Deref;
use std::sync::Arc;

use server_base::blobs::files::FileBlobs;

use crate::hosts::install::Agents;
use crate::services::Services;

/// The server's shared context, which it dereferences to, and the hosting state. Clones are cheap.
#[derive(Debug, Clone)]
pub struct Context {
    pub(crate) base: server_base::Context,
    pub(crate) services: Arc<Services>,
    pub(crate) agents: Arc<Agents>,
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
