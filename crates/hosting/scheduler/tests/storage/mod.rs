//! Tests of the volume rules, on a two-host project whose services are defined in a shorthand syntax.

mod conditions;
mod data_sets;
mod defaults;
mod effects;
mod plans;
mod rebuilt;
mod way_back;
mod writers;

use host_proto::desired::{OriginalContainer, Takeover, VolumeOrigin};
use host_proto::id::{ProjectId, ServiceId, VolumeId};
use host_proto::inventory::{ComposeService, ForeignContainer, Inventory, Storage, StorageMount};
use hosting_model::hosting::{Adoption, ProjectSnapshot, Release, Service, VolumePlacement};
use hosting_model::service::bind::Archive;
use hosting_model::service::{Mount, MountSource, Scale, ServiceSpec, VolumeSpec};
use model::RunningTime;
use scheduler::storage::{Findings, Proposed, review};

use crate::{Fleet, host, release};

const NONE: [&str; 0] = [];

/// The project `shop`, with one replica of each service on h1. See [`Fleet::parse`] for the syntax.
fn running(services: &[&str]) -> Fleet {
    let mut fleet = Fleet::new(None, 1, vec![host(1, None), host(2, None)]);
    fleet.hosts.iter_mut().for_each(|it| it.inventory = Some(Inventory::default()));
    fleet.snapshot.services.clear();
    for text in services {
        let release = fleet.set_current(text);
        fleet.add_serving_replica(1, &release.id, 0);
        fleet.snapshot.replicas.last_mut().unwrap().service_id = release.service_id;
        let service = text.split(' ').next().unwrap();
        let mounts = release.spec.container.mounts.iter();
        let mounts = mounts.filter(|it| matches!(it.source, MountSource::Volume { .. }));
        for (spec, mount) in release.spec.shared.volumes.into_iter().zip(mounts) {
            fleet.record(spec, 0);
            let claim = (service.to_owned(), mount.subpath.clone().unwrap_or_default());
            fleet.snapshot.volumes.last_mut().unwrap().state.claims.insert(claim);
        }
    }
    fleet
}

/// The project `wiki`, with one service on h1.
fn neighbour(service: &str) -> ProjectSnapshot {
    let mut snapshot = running(&[service]).snapshot;
    snapshot.project.id = ProjectId::generate(2, [2; 10]);
    snapshot.project.name = "wiki".to_owned();
    snapshot
}

/// The keys `named`, `external` and `bound` declare a volume of that kind.
fn texts(lines: &[impl ToString]) -> Vec<String> {
    lines.iter().map(ToString::to_string).collect()
}

fn volume(key: &str) -> VolumeSpec {
    let mut spec = VolumeSpec::named(key);
    match key {
        "named" => spec.engine_name = Some((VolumeOrigin::Named, "pg".to_owned())),
        "external" => spec.engine_name = Some((VolumeOrigin::External, "pg".to_owned())),
        "bound" => spec.options = [("o".into(), "bind".into()), ("device".into(), "/srv/pg".into())].into(),
        _ => {}
    }
    spec
}

/// `./app.conf` and `./users.json` are uploaded text files, `./site` an uploaded directory, and other relative paths are empty.
fn add_mount(spec: &mut ServiceSpec, source: &str, target: &str) {
    let (target, read_only) = (target.trim_end_matches(":ro").to_owned(), target.ends_with(":ro"));
    let mount = match &source[..1] {
        "." => Mount::relative(source, target, read_only),
        "/" => Mount::new(target, MountSource::HostPath { path: source.into(), create: true }, read_only),
        _ => Mount::new(target, MountSource::Volume { volume: source.into(), no_copy: false }, read_only),
    };
    if let MountSource::Volume { volume: key, .. } = &mount.source {
        spec.shared.volumes.push(volume(key));
    }
    if let Some(path) = mount.bind_subpath() {
        let text_file = ["./app.conf", "./users.json"].contains(&source);
        let files = u64::from(text_file || source == "./site");
        spec.container.uploads.insert(path.to_owned(), Archive { files, text_file, ..Archive::default() });
    }
    spec.container.mounts.push(mount);
}

impl Fleet {
    /// A service name, followed by mounts as in Compose and by the options below.
    fn parse(&self, text: &str) -> (Service, Release) {
        let mut words = text.split(' ');
        let name = words.next().unwrap();
        let service = self.snapshot.service(name).cloned().unwrap_or_else(|| Service {
            id: ServiceId::generate(1, [name.as_bytes()[0]; 10]),
            project_id: self.snapshot.project.id.clone(),
            name: name.to_owned(),
            current: None,
            created_at: RunningTime(0),
        });
        let mut release =
            release(&service.id, u8::try_from(self.snapshot.releases.len() + 1).unwrap(), None, 1);
        let spec = &mut release.spec;
        spec.container.image = name.parse().unwrap();
        for word in words {
            match word.split_once([':', '=']).unwrap_or((word, "")) {
                ("global", _) => spec.scale = Scale::Global,
                ("replicas", count) => spec.scale = Scale::Replicas { count: count.parse().unwrap() },
                ("host", host) => spec.placement.host = Some(host.to_owned()),
                ("share_volumes", _) => spec.placement.share_volumes = true,
                ("image", image) => spec.container.image = image.parse().unwrap(),
                ("command", word) => spec.container.command = Some(vec![word.to_owned()]),
                ("subpath", path) => {
                    spec.container.mounts.last_mut().unwrap().subpath = Some(path.to_owned())
                }
                ("tmpfs", target) => {
                    let source = MountSource::Tmpfs { size_bytes: None, mode: None };
                    spec.container.mounts.push(Mount::new(target.to_owned(), source, false));
                }
                ("one_shot", _) => spec.one_shot = true,
                (target, "") => {
                    spec.container.engine.config.insert("Volumes".into(), serde_json::json!({ target: {} }));
                }
                (source, target) => add_mount(spec, source, target),
            }
        }
        (service, release)
    }

    /// Makes a release the current one of its service, and leaves the replicas as they are.
    fn set_current(&mut self, text: &str) -> Release {
        let (service, release) = self.parse(text);
        self.snapshot.services.retain(|it| it.id != service.id);
        self.snapshot.services.push(Service { current: Some(release.id.clone()), ..service });
        self.snapshot.releases.insert(release.id.clone(), release.clone());
        release
    }

    fn record(&mut self, spec: VolumeSpec, host: usize) {
        let number = u8::try_from(self.snapshot.volumes.len()).unwrap();
        self.snapshot.volumes.push(VolumePlacement {
            id: VolumeId::generate(1, [number; 10]),
            project_id: self.snapshot.project.id.clone(),
            host_id: self.hosts[host].host.id.clone(),
            spec,
            state: Default::default(),
            pending_deletion: false,
            created_at: RunningTime(number.into()),
        });
    }

    /// Records the anonymous volume `abc` of db's first replica at `/cache`.
    fn with_anonymous(mut self, host: usize) -> Self {
        let engine_name = Some((VolumeOrigin::Anonymous, "abc".to_owned()));
        self.record(VolumeSpec { engine_name, ..volume("db-1:/cache") }, host);
        self
    }

    fn inventory(&mut self, host: usize) -> &mut Inventory {
        self.hosts[host].inventory.as_mut().unwrap()
    }

    /// Adds the container `old` of a Docker Compose project to h1.
    fn with_foreign(mut self, project: &str, storage: Storage, read_only: bool) -> Self {
        self.inventory(0).containers.push(ForeignContainer {
            id: "c1".to_owned(),
            name: "old".to_owned(),
            image: "db".to_owned(),
            running: true,
            compose: Some(ComposeService { project: project.to_owned(), ..ComposeService::default() }),
            mounts: vec![StorageMount { storage, target: "/data".to_owned(), read_only }],
        });
        self
    }

    /// An adoption from `/srv/app`, which is still taking over the container `pending`.
    fn adoption(&self, host: usize, project: &str, pending: Option<&str>) -> Adoption {
        let original = |id: &str| OriginalContainer {
            id: id.to_owned(),
            name: String::new(),
            running: true,
            restart: String::new(),
            stage: 0,
        };
        Adoption {
            host_id: self.hosts[host].host.id.clone(),
            compose_project: project.to_owned(),
            directory: "/srv/app".to_owned(),
            paths: Default::default(),
            pending: pending.map(|id| Takeover {
                id: String::new(),
                stop: true,
                containers: vec![original(id)],
            }),
        }
    }

    /// Reviews a deployment to one host. `-name` removes a service.
    fn review(&self, changes: &[&str], host: usize, neighbours: &[ProjectSnapshot]) -> Findings {
        let parsed: Vec<_> = changes.iter().map(|it| self.parse(it.trim_start_matches('-'))).collect();
        let proposed = parsed.iter().zip(changes).map(|((service, release), text)| {
            let release = (!text.starts_with('-')).then_some(release);
            Proposed { service, release, hosts: release.iter().map(|_| &self.hosts[host]).collect() }
        });
        let projects = [std::slice::from_ref(&self.snapshot), neighbours].concat();
        review(&self.snapshot, &proposed.collect::<Vec<_>>(), &self.hosts, &projects)
    }

    fn destructive(&self, changes: &[&str]) -> Vec<String> {
        self.review(changes, 0, &[]).lines()
    }
}
