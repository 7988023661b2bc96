//! The engine, version and data directory of the server in a container, from what its host reports about the image. Unlike a tag, this
//! also covers `latest`, a digest, and an image that is built from an official one.

use std::collections::BTreeMap;
use std::path::Path;

use super::libc::Libc;
use super::server::version_number;
use super::{Database, Engine};
use crate::ContainerSpec;
use crate::hosting::{ProjectSnapshot, Release, Replica};

impl Database {
    /// The server that works on a release's data. Without one, only the tag is known: a container that fails may do so
    /// because its version is not that of the data.
    pub fn running(snapshot: &ProjectSnapshot, release: &Release) -> Option<Self> {
        let tagged = Self::of(&release.spec.container)?;
        for replica in snapshot.replicas_of(&release.service_id) {
            let is_of_release =
                snapshot.release_of(replica).is_some_and(|own| own.container_hash == release.container_hash);
            if is_of_release && snapshot.is_working(replica) {
                return Some(tagged.in_replica(replica));
            }
        }
        Some(tagged)
    }

    /// Corrects it by the image of a replica's container, which need not have started.
    #[must_use]
    pub fn in_replica(self, replica: &Replica) -> Self {
        match replica.report.as_ref().and_then(|report| report.resolved_image.as_ref()) {
            Some(image) => self.with_versions(&image.versions),
            None => self,
        }
    }

    /// Whether a replica's image states the version of this server, and so has its programs.
    pub fn is_stated_by(&self, replica: &Replica) -> bool {
        let image = replica.report.as_ref().and_then(|report| report.resolved_image.as_ref());
        image.is_some_and(|image| stated_version(self.engine, &image.versions).is_some())
    }

    /// The data directory that a replica's image sets, if it is none that the engine's images usually have.
    pub fn unusual_directory<'a>(container: &ContainerSpec, replica: &'a Replica) -> Option<&'a str> {
        let variables = &replica.report.as_ref()?.resolved_image.as_ref()?.versions;
        if variables.is_empty() {
            return None;
        }
        let database = Self::of(container)?;
        let variable = database.engine.profile().directory_variable?;
        let directory = variables.get(variable).filter(|_| !container.env.contains_key(variable))?;
        let usual = (database.engine.profile().versioned_directory)(directory, None);
        let is_usual = usual.as_ref() == Some(directory) || database.is_data_directory(directory);
        (directory.starts_with('/') && !is_usual).then_some(directory)
    }

    /// Takes the data directory of its image, unless the container sets its own.
    #[must_use]
    pub fn with_image_directory(mut self, container: &ContainerSpec, directory: &str) -> Self {
        let variable = self.engine.profile().directory_variable;
        // A later version of the image may have another directory, which its mounts would show.
        let is_mounted = container.mounts.iter().any(|mount| Path::new(directory).starts_with(&mount.target));
        if is_mounted && variable.is_some_and(|variable| !container.env.contains_key(variable)) {
            self.directories = vec![directory.to_owned()];
        }
        self
    }

    pub(super) fn with_versions(mut self, variables: &BTreeMap<String, String>) -> Self {
        // Neither a directory nor the name of a custom image tells MySQL from MariaDB.
        if self.engine == Engine::MySql && stated_version(Engine::MariaDb, variables).is_some() {
            self.engine = Engine::MariaDb;
        }
        if self.engine == Engine::Postgres {
            self.libc = Libc::in_variables(variables).or(self.libc);
        }
        let version = stated_version(self.engine, variables).unwrap_or_default();
        if let Some(major) = version_number(version, 0) {
            self.major = Some(major);
            self.minor = version_number(version, 1);
        }
        self
    }
}

fn stated_version(engine: Engine, variables: &BTreeMap<String, String>) -> Option<&str> {
    let profile = engine.profile();
    let is_from_bitnami =
        variables.get("BITNAMI_APP_NAME").is_some_and(|app| profile.images.contains(&app.as_str()));
    let name = if is_from_bitnami { "APP_VERSION" } else { profile.version_variable? };
    // The version of a Debian package may begin with an epoch.
    variables.get(name)?.rsplit(':').next()
}
