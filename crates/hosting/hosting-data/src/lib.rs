//! What protects the data of services: volumes, their backups and restores. Each feature module holds its routes and
//! background task.

mod busy;
mod context;
mod copies;
mod lost_hosts;
mod moves;
mod notify;
pub mod recovery;
mod replacement;
mod restore_tests;
mod space;
mod trash;
mod undo;
mod volumes;

use std::ops::Deref;
use std::sync::Arc;

pub use context::Context;
pub use copies::previews::{Filling, copy_for_previews, fill_preview};
pub use copies::remove_preview;
use server_base::blobs::files::FileBlobs;
pub use trash::on_server as trash_on_server;
use utoipa_axum::router::OpenApiRouter;
pub use volumes::DIRECTORY as VOLUME_BACKUPS;
pub use volumes::editable::editable;

/// The data routes of `/api/v1`.
pub fn api() -> OpenApiRouter<Context> {
    OpenApiRouter::new()
        .merge(volumes::router())
        .merge(recovery::router())
        .merge(recovery::hosts::evacuation::router())
        .merge(trash::router())
        .merge(restore_tests::router())
        .merge(undo::router())
        .merge(copies::router())
        .merge(moves::router())
}

/// The routes that host agents call for the data of backups and moves.
pub fn backup_endpoint() -> axum::Router<Context> {
    volumes::backup_endpoint().merge(moves::endpoint()).merge(recovery::endpoint())
}

/// The hosting state of one server process, to which it dereferences, plus that of the data features. Clones share it.
#[derive(Debug, Clone)]
pub struct Runtime {
    hosting: hosting::Runtime,
    backups: Arc<volumes::Backups>,
    moves: Arc<moves::Moves>,
    recovery: Arc<recovery::Recovery>,
}

impl Deref for Runtime {
    type Target = hosting::Runtime;

    fn deref(&self) -> &Self::Target {
        &self.hosting
    }
}

impl Runtime {
    /// The caller must be the leader.
    pub fn new(hosting: hosting::Runtime, blobs: &FileBlobs, server: recovery::Server) -> Self {
        Self {
            hosting,
            backups: Arc::new(volumes::Backups::open(blobs)),
            moves: Arc::default(),
            recovery: Arc::new(recovery::Recovery::new(server)),
        }
    }

    /// The state for the routes of [`api()`] and [`backup_endpoint`].
    pub fn data_context(&self, base: server_base::Context) -> Context {
        Context {
            hosting: self.hosting.context(base),
            backups: self.backups.clone(),
            moves: self.moves.clone(),
            recovery: self.recovery.clone(),
        }
    }

    /// Starts the background tasks, including those of `hosting`.
    pub fn start(&self, base: &server_base::Context) {
        let context = self.data_context(base.clone());
        context.assess_data.get_or_init(|| recovery::hosts::stranded::assess);
        context.services.latest_backups.get_or_init(|| undo::latest_backups);
        self.hosting.start(base);
        volumes::watch(&context, recovery::subjects);
        base.supervise("recovery", &context, recovery::run);
        base.supervise("trash", &context, trash::run);
        base.supervise("volume backups", &context, volumes::run);
        base.supervise("file restores", &context, volumes::files::restore::run);
        base.supervise("imported dumps", &context, volumes::imports::run);
        base.supervise("rewound hosts", &context, volumes::rewinds::run);
        base.supervise("continuous backups", &context, volumes::continuous::run);
        base.supervise("restore tests", &context, restore_tests::run);
        base.supervise("data steps", &context, undo::run);
        base.supervise("isolated copies", &context, copies::run);
        base.supervise("moves", &context, moves::run);
    }
}
