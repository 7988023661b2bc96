//! Bounds of a host's inventory.

use super::{Trim, line, list, maybe};
use crate::inventory::{ComposeService, ForeignContainer, Inventory, Storage, StorageMount};
use crate::limits::{FOREIGN_CONTAINERS, MAX_ITEMS, NAME, PARTS, PATH, WORD};

impl Trim for Inventory {
    fn trim(&mut self) {
        let Self { volumes, containers, takeovers, truncated } = self;
        *truncated |= volumes.len() > MAX_ITEMS || containers.len() > FOREIGN_CONTAINERS;
        let name = |mut name: String| {
            line(&mut name, NAME);
            name
        };
        *volumes = std::mem::take(volumes).into_iter().take(MAX_ITEMS).map(name).collect();
        list(containers, FOREIGN_CONTAINERS);
        *takeovers =
            std::mem::take(takeovers).into_iter().filter(|(id, _)| id.len() <= WORD).take(PARTS).collect();
    }
}

impl Trim for ForeignContainer {
    fn trim(&mut self) {
        let Self { id, name, image, running: _, compose, mounts } = self;
        line(id, WORD);
        line(name, NAME);
        line(image, NAME);
        if let Some(ComposeService { project, service, number: _, directory, restart }) = compose {
            line(project, NAME);
            line(service, NAME);
            line(directory, PATH);
            line(restart, WORD);
        }
        list(mounts, PARTS);
    }
}

impl Trim for StorageMount {
    fn trim(&mut self) {
        let Self { storage: Storage { volume, path }, target, read_only: _ } = self;
        maybe(volume, NAME);
        line(path, PATH);
        line(target, PATH);
    }
}
