//! The built-in registry's manifests and tags. Layers are files in the blob store, shared by all repositories.

mod catalog;

use std::collections::{BTreeMap, BTreeSet};

pub use catalog::{Catalog, CatalogManifest, Garbage, ImageUse, ManifestKey, RetentionPolicy};
use hosting_model::service::image::DEFAULT_REGISTRY;
use model::RunningTime;
use store::audit;
use store::audit::AuditEntry;
use store::error::StoreError;
use store::sql::{Connection, OptionalExtension, Row};
use store::value::{millis, signed, unsigned};
use store::writer::Durability;

use super::{json, projects};
use crate::Store;

/// A manifest, byte for byte as it was pushed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Manifest {
    /// `sha256:…` of the content.
    pub digest: String,
    pub media_type: String,
    /// The JSON.
    pub content: Vec<u8>,
}

/// A manifest to store.
#[derive(Debug, Clone)]
pub struct ManifestPush {
    pub repository: String,
    /// The tag to point at it.
    pub tag: Option<String>,
    pub manifest: Manifest,
    /// Digests and sizes of the blobs or manifests that it references.
    pub children: Vec<(String, u64)>,
    /// Whether the children are manifests rather than blobs.
    pub is_index: bool,
    /// Whether a build host pushes it.
    pub by_host: bool,
}

/// Why a manifest was rejected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PushRefusal {
    /// No blob or manifest has this digest and the stated size.
    Missing(String),
    /// A host tried to move a tag that a user pushed.
    UserTag,
}

const RESOLVE: &str = "SELECT digest, media_type, content FROM registry_manifest WHERE repository = ?1
    AND digest = coalesce((SELECT digest FROM registry_tag WHERE repository = ?1 AND tag = ?2), ?2)";

impl Store {
    /// Records a file of the blob store as a layer. Durable.
    pub async fn put_layer(&self, digest: String, size: u64, now: RunningTime) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let sql = "INSERT INTO registry_blob VALUES (?1, ?2, ?3) ON CONFLICT (digest) DO UPDATE SET touched_at = ?3";
            Ok(db.conn.execute(sql, (&digest, signed(size), now.0)).map(drop)?)
        })
        .await
    }

    /// Whether the registry has a layer.
    pub async fn has_layer(&self, digest: String) -> Result<bool, StoreError> {
        self.read(move |reader| {
            Ok(reader
                .conn
                .prepare_cached("SELECT 1 FROM registry_blob WHERE digest = ?1")?
                .exists([&digest])?)
        })
        .await
    }

    /// Like `has_layer`, but also marks the layer as just uploaded, so that it survives garbage collection during a
    /// push that skips it.
    pub async fn touch_layer(&self, digest: String, now: RunningTime) -> Result<bool, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            Ok(db
                .conn
                .execute("UPDATE registry_blob SET touched_at = ?2 WHERE digest = ?1", (&digest, now.0))?
                > 0)
        })
        .await
    }

    /// Marks an image as just pushed. Returns whether it exists.
    pub async fn touch_image(
        &self,
        repository: String,
        digest: String,
        now: RunningTime,
    ) -> Result<bool, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let sql = "UPDATE registry_manifest SET touched_at = ?3 WHERE repository = ?1 AND digest = ?2";
            Ok(db.conn.execute(sql, (&repository, &digest, now.0))? > 0)
        })
        .await
    }

    /// The manifest of a tag or digest.
    pub async fn manifest(
        &self,
        repository: String,
        reference: String,
    ) -> Result<Option<Manifest>, StoreError> {
        self.read(move |reader| {
            json::first(&mut reader.conn.prepare_cached(RESOLVE)?, (&repository, &reference), |row| {
                Ok(Manifest { digest: row.get(0)?, media_type: row.get(1)?, content: row.get(2)? })
            })
        })
        .await
    }

    /// Stores a manifest if everything that it refers to is present. Durable.
    pub async fn put_manifest(
        &self,
        push: ManifestPush,
        entry: AuditEntry,
    ) -> Result<Option<PushRefusal>, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            if let Some(refusal) = refusal(db.conn, &push)? {
                return Ok(Some(refusal));
            }
            let ManifestPush { repository, manifest: Manifest { digest, media_type, content }, .. } = &push;
            let children: Vec<_> = push.children.iter().map(|(digest, _)| digest).collect();
            db.conn.execute(
                "INSERT INTO registry_manifest VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?7)
                 ON CONFLICT (repository, digest) DO UPDATE SET touched_at = ?7",
                (
                    repository,
                    digest,
                    media_type,
                    json::encode(&children, "manifest")?,
                    content,
                    &entry.actor.name,
                    entry.at.0,
                ),
            )?;
            if let Some(tag) = &push.tag {
                db.conn.execute(
                    "INSERT INTO registry_tag VALUES (?1, ?2, ?3, ?4)
                     ON CONFLICT (repository, tag) DO UPDATE SET digest = ?3, by_host = ?4",
                    (repository, tag, digest, push.by_host),
                )?;
            }
            audit::record(db, &entry).map(|()| None)
        })
        .await
    }

    /// Lists a repository's tags, or all repositories if `repository` is `None`. Sorted; `None` if the repository does
    /// not exist.
    pub async fn registry_names(
        &self,
        repository: Option<String>,
    ) -> Result<Option<Vec<String>>, StoreError> {
        self.read_snapshot(move |reader| {
            let (conn, name) = (&reader.conn, |row: &Row<'_>| Ok(row.get::<_, String>(0)?));
            let Some(repository) = &repository else {
                let sql = "SELECT DISTINCT repository FROM registry_manifest ORDER BY repository";
                return json::rows(&mut conn.prepare_cached(sql)?, [], name).map(Some);
            };
            if !conn
                .prepare_cached("SELECT 1 FROM registry_manifest WHERE repository = ?1")?
                .exists([repository])?
            {
                return Ok(None);
            }
            let sql = "SELECT tag FROM registry_tag WHERE repository = ?1 ORDER BY tag";
            json::rows(&mut conn.prepare_cached(sql)?, [repository], name).map(Some)
        })
        .await
    }

    /// Returns the digests of the manifests and blobs reachable from `references` (tags or digests), or from the whole
    /// repository if it is `None`.
    pub async fn image_contents(
        &self,
        repository: String,
        references: Option<BTreeSet<String>>,
    ) -> Result<BTreeSet<String>, StoreError> {
        self.read_snapshot(move |reader| {
            let sql = "SELECT digest, children FROM registry_manifest WHERE repository = ?1";
            let row = |row: &Row<'_>| Ok((row.get(0)?, json::read(row, 1, "manifest")?));
            let mut children: BTreeMap<String, Vec<String>> =
                json::rows(&mut reader.conn.prepare_cached(sql)?, [&repository], row)?.into_iter().collect();
            let mut queue: Vec<String> = children.keys().filter(|_| references.is_none()).cloned().collect();
            let mut resolve = reader.conn.prepare_cached(RESOLVE)?;
            for reference in references.iter().flatten() {
                queue.extend(json::first(&mut resolve, (&repository, reference), |row| {
                    Ok(row.get::<_, String>(0)?)
                })?);
            }
            let mut found = BTreeSet::new();
            while let Some(digest) = queue.pop() {
                queue.extend(children.remove(&digest).into_iter().flatten());
                found.insert(digest);
            }
            Ok(found)
        })
        .await
    }

    /// Gives another repository an image, without its tags. Returns whether the image exists. Durable.
    pub async fn copy_image(&self, from: String, digest: String, to: String) -> Result<bool, StoreError> {
        let contents = self.image_contents(from.clone(), Some([digest].into())).await?;
        self.write(Durability::Durable, 1, move |db| {
            // Repositories share the layers, so only manifests have a row to copy.
            let sql = "INSERT INTO registry_manifest
                SELECT ?3, digest, media_type, children, content, pushed_by, pushed_at, touched_at
                FROM registry_manifest WHERE repository = ?1 AND digest = ?2
                ON CONFLICT (repository, digest) DO NOTHING";
            for digest in &contents {
                db.conn.execute(sql, (&from, digest, &to))?;
            }
            Ok(!contents.is_empty())
        })
        .await
    }

    /// Everything in the registry.
    pub async fn registry_catalog(&self) -> Result<Catalog, StoreError> {
        self.read_snapshot(|reader| catalog(&reader.conn)).await
    }

    /// Deletes a tag, or a manifest with its tags. If releases or indexes use it, returns them and deletes nothing.
    /// Durable.
    pub async fn delete_image(
        &self,
        repository: String,
        reference: String,
        entry: AuditEntry,
    ) -> Result<Vec<String>, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let digest =
                db.conn.query_row(RESOLVE, (&repository, &reference), |row| row.get(0)).optional()?;
            let key = (repository.clone(), digest.ok_or(StoreError::Missing("image"))?);
            let (catalog, is_tag) = (catalog(db.conn)?, key.1 != reference);
            let releases = catalog.manifests.get(&key).into_iter().flat_map(|manifest| &manifest.releases);
            let releases = releases.filter(|usage| !is_tag || usage.tag.as_ref() == Some(&reference));
            let indexes = catalog.manifests.iter().filter(|(other, manifest)| {
                !is_tag && other.0 == key.0 && manifest.children.contains(&key.1)
            });
            let users: Vec<_> = releases
                .map(|usage| format!("release {}", usage.release))
                .chain(indexes.map(|((_, digest), _)| format!("index {digest}")))
                .collect();
            if users.is_empty() {
                let sql = match is_tag {
                    true => "DELETE FROM registry_tag WHERE repository = ?1 AND tag = ?2",
                    false => DELETE_MANIFEST,
                };
                db.conn.execute(sql, (&repository, &reference))?;
                audit::record(db, &entry)?;
            }
            Ok(users)
        })
        .await
    }

    /// Finds and deletes unreferenced manifests and blobs in one transaction. The blob store then deletes the files.
    /// Durable.
    pub async fn prune_registry(
        &self,
        keep: RetentionPolicy,
        entry: AuditEntry,
    ) -> Result<Garbage, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let garbage = catalog(db.conn)?.garbage(keep);
            for (repository, digest) in &garbage.manifests {
                db.conn.execute(DELETE_MANIFEST, (repository, digest))?;
            }
            for digest in &garbage.blobs {
                db.conn.execute("DELETE FROM registry_blob WHERE digest = ?1", [digest])?;
            }
            let after = serde_json::json!({ "manifests": garbage.manifests.len(), "freed_bytes": garbage.size_bytes });
            audit::record(db, &entry.with(None, Some(after))).map(|()| garbage)
        })
        .await
    }
}

const DELETE_MANIFEST: &str = "DELETE FROM registry_manifest WHERE repository = ?1 AND digest = ?2";

fn refusal(conn: &Connection, push: &ManifestPush) -> Result<Option<PushRefusal>, StoreError> {
    let mut blob = conn.prepare_cached("SELECT 1 FROM registry_blob WHERE digest = ?1 AND size = ?2")?;
    let mut manifest = conn.prepare_cached(
        "SELECT 1 FROM registry_manifest WHERE digest = ?1 AND CAST(length(content) AS BIGINT) = ?2 AND repository = ?3",
    )?;
    for (digest, size) in &push.children {
        let exists = match push.is_index {
            true => manifest.exists((digest, signed(*size), &push.repository))?,
            false => blob.exists((digest, signed(*size)))?,
        };
        if !exists {
            return Ok(Some(PushRefusal::Missing(digest.clone())));
        }
    }
    let sql = "SELECT 1 FROM registry_tag WHERE repository = ?1 AND tag = ?2 AND NOT by_host";
    let moves_user_tag = push.by_host && conn.prepare_cached(sql)?.exists((&push.repository, &push.tag))?;
    Ok(moves_user_tag.then_some(PushRefusal::UserTag))
}

fn catalog(conn: &Connection) -> Result<Catalog, StoreError> {
    let blob = |row: &Row<'_>| Ok((row.get(0)?, (unsigned(row.get(1)?), millis(row, 2)?)));
    let blobs = json::rows(
        &mut conn.prepare_cached("SELECT digest, size, touched_at FROM registry_blob")?,
        [],
        blob,
    )?;
    let sql = "SELECT repository, digest, children, pushed_by, pushed_at, touched_at FROM registry_manifest";
    let manifests = json::rows(&mut conn.prepare_cached(sql)?, [], |row| {
        let manifest = CatalogManifest {
            children: json::read(row, 2, "manifest")?,
            pushed_by: row.get(3)?,
            pushed_at: millis(row, 4)?,
            touched_at: millis(row, 5)?,
            ..CatalogManifest::default()
        };
        Ok(((row.get(0)?, row.get(1)?), manifest))
    })?;
    let mut catalog =
        Catalog { manifests: manifests.into_iter().collect(), blobs: blobs.into_iter().collect() };
    let mut tags = BTreeMap::new();
    let sql = "SELECT repository, digest, tag, by_host FROM registry_tag ORDER BY tag";
    json::rows(&mut conn.prepare_cached(sql)?, [], |row| {
        let (key, tag): (ManifestKey, String) = ((row.get(0)?, row.get(1)?), row.get(2)?);
        if let Some(manifest) = catalog.manifests.get_mut(&key) {
            manifest.user_tagged |= !row.get::<_, bool>(3)?;
            manifest.tags.push(tag.clone());
        }
        tags.insert((key.0, tag), key.1);
        Ok(())
    })?;
    if !catalog.manifests.is_empty() {
        add_releases(conn, &tags, &mut catalog)?;
    }
    Ok(catalog)
}

/// Records which releases use each manifest. The server can have many names, so a release counts if it references the
/// repository in any registry except Docker Hub.
fn add_releases(
    conn: &Connection,
    tags: &BTreeMap<(String, String), String>,
    catalog: &mut Catalog,
) -> Result<(), StoreError> {
    let sql = "SELECT l.spec, p.name || '/' || s.name || '#' || l.number,
            row_number() OVER (PARTITION BY s.id ORDER BY l.number DESC) - 1,
            l.id = coalesce(s.current, '') OR l.id IN (SELECT release_id FROM replica) OR l.id IN (
                SELECT coalesce(i.to_release, '') FROM deployment_item i JOIN deployment d ON d.id = i.deployment_id
                WHERE d.finished_at IS NULL)
            OR EXISTS (SELECT 1 FROM trash t WHERE t.id = p.id AND t.document LIKE '%' || l.id || '%')
        FROM service_release l JOIN service s ON s.id = l.service_id JOIN project p ON p.id = s.project_id";
    json::rows(&mut conn.prepare_cached(sql)?, [], |row| {
        let spec = projects::spec(row, 0)?;
        for image in spec.container.images().filter(|image| image.registry() != DEFAULT_REGISTRY) {
            let repository = image.repository().to_owned();
            let mut digests: Vec<_> =
                image.digest().into_iter().chain(spec.image_pins.values().map(String::as_str)).collect();
            let pinned =
                image.digest().is_some() || spec.image_pins.contains_key(hosting_model::service::ANY_HOST);
            let tag = image.tag().filter(|_| !pinned).map(str::to_owned);
            digests
                .extend(tag.clone().and_then(|tag| tags.get(&(repository.clone(), tag))).map(String::as_str));
            digests.sort_unstable();
            digests.dedup();
            let used = ImageUse { release: row.get(1)?, newer: row.get(2)?, active: row.get(3)?, tag };
            for digest in digests {
                if let Some(manifest) = catalog.manifests.get_mut(&(repository.clone(), digest.to_owned())) {
                    manifest.releases.push(used.clone());
                }
            }
        }
        Ok(())
    })
    .map(drop)
}
