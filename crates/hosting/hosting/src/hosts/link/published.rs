//! Supplies the translation of the published wire format with what it needs to know about the server.

use host_proto::Secret;
use host_proto::desired::RegistryAuth;
use hosting_model::hosting::{Host, TaskKind};
use hosting_store::tasks::TaskFilter;
use model::WallTime;
use published_wire::Codecs;
use published_wire::server::Settings;
use server_base::clock;
use store::StoreError;

use super::Connection;
use crate::Context;

/// `token` is the host's own, which is also its password for the built-in registry.
pub(crate) fn settings(context: &Context, host: &Host, token: &str) -> Settings {
    let services = &context.services;
    Settings {
        host_id: host.id.clone(),
        hostname: host.facts.hostname.clone(),
        mesh_ip: host.mesh_ip.into(),
        epoch: services.epoch_of(host).to_owned(),
        version: context.info.version.clone(),
        public_url: context.info.public_url.trim_end_matches('/').to_owned(),
        registry: RegistryAuth {
            registry: context.public_authority(),
            username: host.id.to_string(),
            password: Secret::new(token),
        },
        ranges: [services.networks.to_string(), services.mesh.to_string()],
        acme_primary: None,
        codecs: Codecs {
            format_time: |millis| clock::rfc3339(WallTime(i64::try_from(millis).unwrap_or(i64::MAX))),
            parse_time: |text| u64::try_from(clock::parse(text)?.0).ok(),
            expiry: |chain, key| {
                let certificate =
                    ingress::certificate::validate(chain, key.expose(), clock::wall().0 / 1000).ok()?;
                u64::try_from(certificate.not_after).ok()?.checked_mul(1000)
            },
        },
    }
}

impl Connection {
    /// Names the tasks that the host may have received before. Call it after this connection has replaced the last one,
    /// and before it announces its features, so that no task is sent in between.
    pub(super) async fn resume_published_tasks(&mut self) -> Result<(), StoreError> {
        let Some(edge) = &mut self.socket.edge else { return Ok(()) };
        let tasks =
            self.services.store.tasks(TaskFilter { unfinished: true, ..TaskFilter::default() }).await?;
        for task in
            tasks.into_iter().filter(|it| it.started_at.is_some() && it.host_id.as_ref() == Some(&self.id))
        {
            edge.resume(task.id, task.kind == TaskKind::Build, task.log_size);
        }
        Ok(())
    }

    /// Such a host passes ACME challenges on to the primary ingress host, where ours answer them themselves.
    pub(super) async fn update_acme_primary(&mut self) -> Result<(), StoreError> {
        let Some(edge) = &mut self.socket.edge else { return Ok(()) };
        let snapshot = self.services.ingress.snapshot().await?;
        let primary =
            snapshot.hosts.iter().find(|it| Some(&it.id) == snapshot.primary.as_ref() && it.id != self.id);
        edge.settings.acme_primary = primary.map(|host| host.mesh_ip.into());
        Ok(())
    }
}
