//! Builds service specifications for the simulations.

use hosting_model::service::{
    Check, Condition, ContainerSpec, DEFAULT_NETWORK, Dependency, FORMAT, Health, Mount, MountSource,
    NetworkSpec, Order, Placement, Port, Protocol, Scale, ServiceSpec, SharedResources, Update,
};

pub(crate) fn spec(image: &str) -> SpecBuilder {
    SpecBuilder(ServiceSpec {
        format: FORMAT,
        container: ContainerSpec::new(image.parse().unwrap()),
        scale: Scale::Replicas { count: 1 },
        placement: Placement::default(),
        update: Update::new(Order::StartFirst),
        ports: Vec::new(),
        depends_on: Vec::new(),
        shared: SharedResources { networks: vec![network(false)], volumes: Vec::new() },
        host_access: false,
        image_pins: Default::default(),
        jobs: Default::default(),
        canary: None,
        image_updates: Default::default(),
        preview_password: None,
        inherited_hashes: Default::default(),
        backup: None,
        rehearse: Default::default(),
        domains: Vec::new(),
        one_shot: false,
    })
}

pub(super) fn network(internal: bool) -> NetworkSpec {
    NetworkSpec { name: DEFAULT_NETWORK.to_owned(), internal, ..NetworkSpec::default() }
}

pub(super) fn mount(volume: &str) -> Mount {
    let source = MountSource::Volume { volume: volume.to_owned(), no_copy: false };
    Mount { target: format!("/{volume}"), source, read_only: false, propagation: None, subpath: None }
}

#[derive(Debug, Clone)]
pub(crate) struct SpecBuilder(pub(super) ServiceSpec);

impl SpecBuilder {
    pub(crate) fn singleton(mut self) -> Self {
        self.0.scale = Scale::Singleton;
        self.order(Order::StopFirst)
    }

    pub(crate) fn canary(mut self, spec: hosting_model::service::canary::CanarySpec) -> Self {
        self.0.canary = Some(spec);
        self
    }

    pub(crate) fn spread(mut self) -> Self {
        self.0.placement.spread = Some(hosting_model::service::Spread::Hosts);
        self
    }

    pub(crate) fn keep_replacement(mut self) -> Self {
        self.0.placement.keep_replacement = true;
        self
    }

    pub(crate) fn volume(mut self, name: &str) -> Self {
        self.0.shared.volumes.push(hosting_model::service::VolumeSpec::named(name));
        self.unknown_volume(name).order(Order::StopFirst)
    }

    pub(crate) fn replicas(mut self, count: u32) -> Self {
        self.0.scale = Scale::Replicas { count };
        self
    }

    pub(crate) fn order(mut self, order: Order) -> Self {
        self.0.update.order = order;
        self
    }

    /// Attaches the service to an internal network with no outside access.
    pub(crate) fn internal(mut self) -> Self {
        self.0.shared.networks = vec![network(true)];
        self
    }

    /// Mounts a volume without declaring it.
    pub(crate) fn unknown_volume(mut self, name: &str) -> Self {
        self.0.container.mounts.push(mount(name));
        self
    }

    /// Changes anything else.
    pub(crate) fn with(mut self, change: impl FnOnce(&mut ServiceSpec)) -> Self {
        change(&mut self.0);
        self
    }

    pub(crate) fn one_shot(mut self) -> Self {
        self.0.one_shot = true;
        self.0.container.restart = hosting_model::service::Restart::Never;
        self
    }

    pub(crate) fn with_health_check(mut self) -> Self {
        let check = Check::Exec { command: vec!["true".to_owned()] };
        self.0.container.health = Some(Health { interval_ms: 1000, timeout_ms: 1000, ..Health::new(check) });
        self
    }

    pub(crate) fn depends_on(mut self, service: &str, condition: Condition) -> Self {
        self.0.depends_on.push(Dependency { service: service.to_owned(), condition });
        self
    }

    pub(crate) fn port(mut self, host: u16, container: u16) -> Self {
        self.0.ports.push(Port {
            names_all_addresses: false,
            host,
            container,
            protocol: Protocol::Tcp,
            host_ip: None,
        });
        self
    }
}
