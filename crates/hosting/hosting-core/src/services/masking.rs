//! Masks a project's secrets in the output of its containers. Reports are masked before they are stored, because alerts,
//! deployments and commit statuses quote them. Logs stay on the hosts, and are masked as a viewer reads them.

use std::collections::BTreeSet;

use host_proto::ansi::without_colours;
use host_proto::id::{HostId, ReleaseId};
use host_proto::message::LogLine;
use host_proto::report::ReplicaReport;
use hosting_model::hosting::FileKind;
use store::StoreError;

use super::Services;
use super::files::sealed_as;
use super::logs::{LogSelection, line_text};
use super::secret_values::SecretValues;

impl LogSelection {
    /// The search that a host may run. On lines that are yet to be masked, it would confirm a guess at a secret.
    pub(super) fn search_on_host(&self) -> Option<String> {
        self.contains.clone().filter(|_| self.masked.is_empty())
    }

    pub(super) fn searches_on_server(&self) -> bool {
        self.contains.is_some() && !self.masked.is_empty()
    }

    /// Masks lines, and then searches them in the host's place.
    pub(super) fn mask(&self, lines: &mut Vec<LogLine>) {
        if self.masked.is_empty() {
            return;
        }
        let wanted = self.contains.as_deref().map(str::to_lowercase);
        lines.retain_mut(|line| {
            let mut text = line_text(line);
            self.masked.mask(&mut text);
            let matches =
                wanted.as_ref().is_none_or(|wanted| without_colours(&text).to_lowercase().contains(wanted));
            line.text = Some(text);
            line.b64 = None;
            matches
        });
    }
}

impl Services {
    /// The secrets of a project's releases. Its variables count too, because a command or a config can have them.
    pub async fn secret_values(
        &self,
        project: &str,
        releases: BTreeSet<ReleaseId>,
    ) -> Result<SecretValues, StoreError> {
        let mut values = SecretValues::default();
        for variable in self.store.project_variables(project.to_owned()).await? {
            values.add_variable(&variable.name, &variable.value);
        }
        let mut files = BTreeSet::new();
        for id in releases {
            let Some(release) = self.store.release(id).await? else { continue };
            for (name, value) in &release.spec.container.env {
                values.add_variable(name, value);
            }
            let secrets = release.files.into_iter().filter(|((kind, _), _)| *kind == FileKind::Secret);
            files.extend(secrets.map(|(_, version)| version));
        }
        for (id, _, sealed) in self.store.file_contents(files).await? {
            // No container can have a secret that the server cannot open.
            if let Ok(bytes) = self.sealer.open(&sealed_as(&id), &sealed) {
                values.add_secret(&String::from_utf8_lossy(&bytes));
            }
        }
        Ok(values)
    }

    pub(super) async fn mask_reports(
        &self,
        host: &HostId,
        reports: &mut [ReplicaReport],
    ) -> Result<(), StoreError> {
        for report in reports {
            if report.last_log_lines.is_empty() && report.last_error.is_none() {
                continue;
            }
            for snapshot in self.store.shared_projects_on(host.clone()).await? {
                let Some(replica) = snapshot.containers().find(|replica| replica.id == report.replica_id)
                else {
                    continue;
                };
                let values =
                    self.secret_values(&snapshot.project.name, [replica.release_id.clone()].into()).await?;
                report
                    .last_log_lines
                    .iter_mut()
                    .chain(&mut report.last_error)
                    .for_each(|text| values.mask(text));
            }
        }
        Ok(())
    }
}
