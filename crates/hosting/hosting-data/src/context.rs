//! Shared state for the data routes.

use std::ops::Deref;
use std::sync::Arc;

/// Backup state plus the hosting context, to which it dereferences. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Context {
    pub(crate) hosting: hosting::Context,
    pub(crate) backups: Arc<crate::volumes::Backups>,
    pub(crate) moves: Arc<crate::moves::Moves>,
    pub(crate) recovery: Arc<crate::recovery::Recovery>,
}

impl Deref for Context {
    type Target = hosting::Context;

    fn deref(&self) -> &Self::Target {
        &self.hosting
    }
}

impl AsRef<server_base::Context> for Context {
    fn as_ref(&self) -> &server_base::Context {
        self.hosting.as_ref()
    }
}
