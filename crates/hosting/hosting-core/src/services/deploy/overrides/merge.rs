//! Applies an edit to a release that differs from its files.
//!
//! A field that the edit does not change stays as it runs. A field that runs as the files said follows them. Where both
//! the override and the edit have changed a field, its rule decides. Every struct is destructured in full, so a new
//! field does not compile until it has a rule.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;

use hosting_model::service::backup::{BackupPolicy, BackupSpec, RestoreTestSpec, Retention};
use hosting_model::service::canary::CanarySpec;
use hosting_model::service::image_update::ImageUpdates;
use hosting_model::service::{
    Check, ContainerSpec, EngineOverrides, Health, JobSpec, Logging, Placement, Reservation, Resources,
    Security, ServiceSpec, SharedResources, Stop, Ulimit, Update,
};
use serde_json::Value;

/// The four versions of one value.
pub(super) struct Field<'a, T> {
    pub(super) running: &'a mut T,
    /// What the files say before the edit.
    pub(super) old: &'a T,
    /// What they say after it.
    pub(super) new: &'a T,
    /// `new` as the server would run it, with built images and assigned ports.
    pub(super) planned: &'a T,
    pub(super) edit: Edit,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Edit {
    /// A person has written the new value, so it holds even where the old one was rolled back.
    Files,
    /// A variable or a generated file has led to it. Where that lands in something that was rolled back, it has no effect.
    Settings,
}

/// The outcome of a struct is the greatest of its fields' outcomes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outcome {
    /// Every value in which the release differs from the files is kept.
    Clean,
    /// Such a value got a new one.
    Corrected,
}

/// Decides about a field that both the override and the edit have changed.
type Rule<T> = fn(Field<'_, T>) -> Outcome;

fn merge<T: Clone + PartialEq>(field: Field<'_, T>, rule: Rule<T>) -> Outcome {
    if field.old == field.new {
        return Outcome::Clean;
    }
    if *field.running == *field.old {
        field.running.clone_from(field.planned);
        return Outcome::Clean;
    }
    rule(field)
}

/// Merges each field of a struct by its rule.
macro_rules! by_field {
    ($parent:ident, $type:ident { $($name:ident: $rule:expr),+ $(,)? }) => {{
        let $type { $($name: _),+ } = $parent.old;
        let mut outcome = Outcome::Clean;
        $(
            let field = Field {
                running: &mut $parent.running.$name,
                old: &$parent.old.$name,
                new: &$parent.new.$name,
                planned: &$parent.planned.$name,
                edit: $parent.edit,
            };
            outcome = outcome.max(merge(field, $rule));
        )+
        outcome
    }};
}

pub(super) fn service(field: Field<'_, ServiceSpec>) -> Outcome {
    merge(field, service_fields)
}

fn service_fields(field: Field<'_, ServiceSpec>) -> Outcome {
    by_field!(
        field,
        ServiceSpec {
            format: replace,
            container: container,
            scale: variant,
            placement: placement,
            update: update,
            ports: |ports| items(ports, |port| (port.container, port.protocol)),
            domains: |domains| items(domains, |domain| (domain.name.clone(), domain.path.clone())),
            depends_on: |dependencies| items(dependencies, |dependency| dependency.service.clone()),
            shared: shared,
            one_shot: replace,
            host_access: replace,
            image_pins: by_key,
            jobs: |jobs| entries(jobs, |entry| optional(entry, job)),
            canary: |section| optional(section, canary),
            image_updates: image_updates,
            backup: |section| optional(section, backup_policy),
            rehearse: replace,
            preview_password: replace,
            inherited_hashes: replace,
        }
    )
}

fn shared(field: Field<'_, SharedResources>) -> Outcome {
    by_field!(
        field,
        SharedResources {
            networks: |networks| items(networks, |network| network.name.clone()),
            volumes: |volumes| items(volumes, |volume| volume.name.to_string()),
        }
    )
}

fn container(field: Field<'_, ContainerSpec>) -> Outcome {
    by_field!(
        field,
        ContainerSpec {
            image: replace,
            platform_images: by_key,
            pull: replace,
            entrypoint: list,
            command: list,
            working_dir: replace,
            user: replace,
            hostname: replace,
            env: by_key,
            labels: by_key,
            mounts: |mounts| items(mounts, |mount| mount.target.clone()),
            networks: list,
            extra_hosts: |hosts| items(hosts, |host| host.name.clone()),
            health: |section| optional(section, health),
            resources: resources,
            ulimits: |limits| entries(limits, |entry| optional(entry, ulimit)),
            restart: variant,
            wait_for_server: replace,
            stop: stop,
            logging: logging,
            security: security,
            init: replace,
            engine: engine,
            uploads: by_key,
            telemetry: replace,
        }
    )
}

fn placement(field: Field<'_, Placement>) -> Outcome {
    by_field!(
        field,
        Placement {
            host: replace,
            selector: replace,
            scope: list,
            spread: replace,
            reserve: reservation,
            keep_replacement: replace,
            share_volumes: replace,
            direct_addresses: replace,
        }
    )
}

fn reservation(field: Field<'_, Reservation>) -> Outcome {
    by_field!(field, Reservation { cpu_millis: replace, memory_bytes: replace })
}

fn update(field: Field<'_, Update>) -> Outcome {
    by_field!(
        field,
        Update {
            order: replace,
            parallelism: replace,
            deadline_ms: replace,
            replaces_running: replace,
            monitor_ms: replace,
            keeps_failed: replace,
            backup: replace,
            reload: replace,
        }
    )
}

fn job(field: Field<'_, JobSpec>) -> Outcome {
    by_field!(
        field,
        JobSpec {
            command: list,
            timeout_ms: replace,
            pre_deploy: replace,
            schedule: replace,
            timezone: replace,
            overlap: replace,
            catch_up: replace,
        }
    )
}

fn canary(field: Field<'_, CanarySpec>) -> Outcome {
    by_field!(
        field,
        CanarySpec {
            stages: list,
            soak_ms: replace,
            approval: replace,
            min_requests: replace,
            max_error_increase: replace,
            max_latency_increase: replace,
            on_low_traffic: replace,
            sticky: replace,
        }
    )
}

fn image_updates(field: Field<'_, ImageUpdates>) -> Outcome {
    by_field!(field, ImageUpdates { action: replace, interval_ms: replace, applied: replace })
}

fn backup_policy(field: Field<'_, BackupPolicy>) -> Outcome {
    use BackupPolicy::Scheduled;
    let Field {
        running: Scheduled(running),
        old: Scheduled(old),
        new: Scheduled(new),
        planned: Scheduled(planned),
        edit,
    } = field
    else {
        return replace(field);
    };
    backup(Field::<BackupSpec> { running, old, new, planned, edit })
}

fn backup(field: Field<'_, BackupSpec>) -> Outcome {
    by_field!(
        field,
        BackupSpec {
            cron: replace,
            timezone: replace,
            target: replace,
            mode: replace,
            dump_command: replace,
            restore_command: replace,
            retention: retention,
            restore_test: restore_test,
            exclude: list,
            max_log_mib: replace,
        }
    )
}

fn retention(field: Field<'_, Retention>) -> Outcome {
    by_field!(field, Retention { last: replace, daily: replace, weekly: replace, monthly: replace })
}

fn restore_test(field: Field<'_, RestoreTestSpec>) -> Outcome {
    by_field!(field, RestoreTestSpec { off: replace, cron: replace, check: replace })
}

fn health(field: Field<'_, Health>) -> Outcome {
    by_field!(
        field,
        Health {
            check: probe,
            interval_ms: replace,
            timeout_ms: replace,
            start_period_ms: replace,
            retries: replace,
            success_threshold: replace,
        }
    )
}

fn probe(field: Field<'_, Check>) -> Outcome {
    // A command is a list.
    if matches!((&*field.running, field.new), (Check::Exec { .. }, Check::Exec { .. })) {
        return rolled_back(field);
    }
    let versions = [&*field.running, field.old, field.new, field.planned].map(HttpProbe::of);
    let [Some(mut running), Some(old), Some(new), Some(planned)] = versions else { return variant(field) };
    let http = Field { running: &mut running, old: &old, new: &new, planned: &planned, edit: field.edit };
    let outcome = by_field!(
        http,
        HttpProbe { port: replace, path: replace, host_header: replace, headers: by_key, expect: list }
    );
    let HttpProbe { port, path, host_header, headers, expect } = running;
    *field.running = Check::Http { port, path, host_header, headers, expect };
    outcome
}

/// The fields of [`Check::Http`].
struct HttpProbe {
    port: u16,
    path: String,
    host_header: Option<String>,
    headers: BTreeMap<String, String>,
    expect: Vec<u16>,
}

impl HttpProbe {
    fn of(check: &Check) -> Option<Self> {
        let Check::Http { port, path, host_header, headers, expect } = check.clone() else { return None };
        Some(Self { port, path, host_header, headers, expect })
    }
}

fn resources(field: Field<'_, Resources>) -> Outcome {
    by_field!(
        field,
        Resources {
            cpu_millis: replace,
            memory_bytes: replace,
            memory_swap_bytes: replace,
            pids: replace,
            shm_bytes: replace
        }
    )
}

fn ulimit(field: Field<'_, Ulimit>) -> Outcome {
    by_field!(field, Ulimit { soft: replace, hard: replace })
}

fn stop(field: Field<'_, Stop>) -> Outcome {
    by_field!(field, Stop { signal: replace, grace_ms: replace })
}

fn logging(field: Field<'_, Logging>) -> Outcome {
    by_field!(field, Logging { max_size_bytes: replace, max_files: replace })
}

fn security(field: Field<'_, Security>) -> Outcome {
    by_field!(
        field,
        Security {
            cap_add: list,
            cap_drop: list,
            read_only_root: replace,
            no_new_privileges: replace,
            sysctls: by_key
        }
    )
}

fn engine(field: Field<'_, EngineOverrides>) -> Outcome {
    by_field!(
        field,
        EngineOverrides {
            config: |options| entries(options, engine_option),
            host_config: |options| entries(options, engine_option),
            platform: replace,
        }
    )
}

/// Engine API options are passed to Docker as they are, so only their shape is known.
fn engine_option(field: Field<'_, Option<Value>>) -> Outcome {
    if matches!(field.new, Some(Value::Array(_))) {
        return rolled_back(field);
    }
    let versions = [&*field.running, field.old, field.new, field.planned].map(|option| match option {
        None => Some(BTreeMap::new()),
        Some(Value::Object(members)) => Some(members.clone().into_iter().collect()),
        Some(_) => None,
    });
    let [Some(mut running), Some(old), Some(new), Some(planned)] = versions else { return replace(field) };
    let members = Field { running: &mut running, old: &old, new: &new, planned: &planned, edit: field.edit };
    let outcome = entries(members, engine_option);
    *field.running = Some(Value::Object(running.into_iter().collect()));
    outcome
}

/// The edit wins.
fn replace<T: Clone>(field: Field<'_, T>) -> Outcome {
    field.running.clone_from(field.planned);
    Outcome::Corrected
}

/// For a new value that would bring along what was rolled back.
fn rolled_back<T: Clone>(field: Field<'_, T>) -> Outcome {
    match field.edit {
        Edit::Files => replace(field),
        Edit::Settings => Outcome::Clean,
    }
}

/// For a list that means something only as a whole, such as the command.
fn list<T: Clone + Default + PartialEq>(field: Field<'_, T>) -> Outcome {
    if *field.new == T::default() {
        return replace(field);
    }
    rolled_back(field)
}

/// For an enum: a setting within one variant means nothing to a release that runs another.
fn variant<T: Clone>(field: Field<'_, T>) -> Outcome {
    let written = discriminant(field.new);
    if discriminant(field.old) == written && discriminant(&*field.running) != written {
        return rolled_back(field);
    }
    replace(field)
}

/// For a section that may be absent, such as a health check.
fn optional<T: Clone + PartialEq>(field: Field<'_, Option<T>>, rule: Rule<T>) -> Outcome {
    if *field.running == *field.new {
        return replace(field);
    }
    if field.running.is_none() && field.new.is_some() {
        return rolled_back(field);
    }
    let Field { running: Some(running), old: Some(old), new: Some(new), planned: Some(planned), edit } =
        field
    else {
        return replace(field);
    };
    rule(Field { running, old, new, planned, edit })
}

/// For a map of single values, such as the environment.
fn by_key<T: Clone + PartialEq>(field: Field<'_, BTreeMap<String, T>>) -> Outcome {
    entries(field, replace)
}

/// For a list whose items stand alone, such as the mounts.
fn items<T: Clone + PartialEq, K: Clone + Ord>(field: Field<'_, Vec<T>>, key: fn(&T) -> K) -> Outcome {
    let [mut running, old, new, planned] =
        [&*field.running, field.old, field.new, field.planned].map(|list| {
            let mut groups = BTreeMap::<K, Vec<T>>::new();
            for item in list {
                groups.entry(key(item)).or_default().push(item.clone());
            }
            groups
        });
    let groups = Field { running: &mut running, old: &old, new: &new, planned: &planned, edit: field.edit };
    let outcome = entries(groups, |group| optional(group, replace));
    // In another order, it would differ from the files for ever.
    *field.running =
        if running == planned { field.planned.clone() } else { running.into_values().flatten().collect() };
    outcome
}

fn entries<K: Clone + Ord, T: Clone + PartialEq>(
    map: Field<'_, BTreeMap<K, T>>,
    rule: Rule<Option<T>>,
) -> Outcome {
    let keys: BTreeSet<&K> = map.old.keys().chain(map.new.keys()).collect();
    let mut outcome = Outcome::Clean;
    for key in keys {
        let mut running = map.running.remove(key);
        let entry = Field {
            running: &mut running,
            old: &map.old.get(key).cloned(),
            new: &map.new.get(key).cloned(),
            planned: &map.planned.get(key).cloned(),
            edit: map.edit,
        };
        outcome = outcome.max(merge(entry, rule));
        if let Some(value) = running {
            map.running.insert(key.clone(), value);
        }
    }
    outcome
}
