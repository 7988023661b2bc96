//! Gives a project without a Compose file of its own the one of its proposed app.

use compose::app::{BuildSettings, GENERATED_FILE, Purpose};
use hosting_api::services::TextFile;

use super::Project;
use crate::{Error, Kind, Proposal, Proposer};

impl Project<'_> {
    /// Whether reading it needs the project's stored choices.
    pub fn may_propose(&self) -> bool {
        self.files.is_empty() || self.has_only_databases()
    }

    /// Whether there is anything to deploy, even if that would be refused.
    pub fn exists(&self) -> bool {
        !self.files.is_empty() || !self.proposer().propose().is_err_and(|error| error.kind == Kind::NotFound)
    }

    fn has_only_databases(&self) -> bool {
        self.is_found_at_start && self.reader().with_input(Some("app"), compose::app::has_only_databases)
    }

    fn proposer(&self) -> Proposer<'_> {
        Proposer {
            origin: self.variables.origin,
            start: &self.start,
            settings: &self.options.app,
            choices: &self.choices,
            variables: &self.variables.stored,
            is_forced: self.options.build,
        }
    }

    /// Replaces the files with the proposed app's, unless they are to be deployed.
    pub(super) fn propose(&mut self) -> Result<Option<Proposal>, Error> {
        let proposal =
            if self.files.is_empty() { Some(self.proposer().propose()?) } else { self.instead_of_files()? };
        let Some(proposal) = proposal else {
            if self.options.app.build != BuildSettings::default() {
                self.warnings.push(
                    "the Compose file decides how the app is built and started, not the settings".to_owned(),
                );
            }
            return Ok(None);
        };
        self.require_variables(&proposal)?;
        // The server keeps the domain that was added there, and that replaces the published port.
        let mut settings = self.options.app.clone();
        settings.domain = settings.domain.or_else(|| self.choices.added_domain.clone());
        let generated = settings.proposed_file(&proposal.record.proposed, Purpose::Deployment);
        let generated = generated.map_err(|text| Error::new(Kind::Content, text))?;
        self.name = self.name();
        self.files = vec![TextFile { name: GENERATED_FILE.to_owned(), text: generated.text }];
        self.warnings.extend(proposal.warnings.iter().cloned().chain(generated.warnings));
        self.variables.is_for_proposal = true;
        Ok(Some(proposal))
    }

    /// A file with nothing but databases is for development, if an app without a Dockerfile lies beside it.
    fn instead_of_files(&mut self) -> Result<Option<Proposal>, Error> {
        let runs_proposal = self.choices.proposal.is_some();
        if (self.choices.is_deployed && !runs_proposal) || !self.has_only_databases() {
            return Ok(None);
        }
        let name = self.files.first().map(|file| file.name.clone()).unwrap_or_default();
        // A static site uses no database, so the file is not for its development.
        let is_server = |found: &detect::Proposal| found.choices.stack != Some(detect::Stack::Static);
        let found = self.proposer().propose();
        match found {
            Ok(proposal) if runs_proposal || proposal.generated().is_some_and(is_server) => {
                self.warnings.push(format!(
                    "{name} has only databases, so it is not used; to deploy it, name it with --file"
                ));
                Ok(Some(proposal))
            }
            Err(error) if runs_proposal => Err(error),
            Err(error) if error.kind != Kind::NotFound => {
                self.warnings.push(format!(
                    "{name} has only databases, and the app beside it is not deployed: {error}"
                ));
                Ok(None)
            }
            Ok(_) | Err(_) => Ok(None),
        }
    }

    fn require_variables(&self, proposal: &Proposal) -> Result<(), Error> {
        let needed = proposal.record.proposed.needed();
        let missing: Vec<_> =
            needed.filter(|variable| !self.variables.stored.contains_key(&variable.name)).collect();
        if missing.is_empty() {
            return Ok(());
        }
        let named =
            Vec::from_iter(missing.iter().map(|variable| format!("{} ({})", variable.name, variable.reason)));
        let values = Vec::from_iter(missing.iter().map(|variable| format!("{}=VALUE", variable.name)));
        let name = self.name().unwrap_or_else(|| "PROJECT".to_owned());
        let project = if self.options.is_preview {
            format!("{} --previews", model::scope::owning_project(&name))
        } else {
            name
        };
        let message = format!(
            "the app does not start without {}; run muster env set {project} {}",
            named.join(", "),
            values.join(" ")
        );
        let unset_variables = missing.iter().map(|variable| variable.name.clone()).collect();
        Err(Error { unset_variables, ..Error::new(Kind::Content, message) })
    }
}
