//! A service as a request defines it. Comparing two definitions tells whether files or settings change the service.

use std::collections::BTreeMap;

use compose::app::{GENERATED_FILE, OVERRIDE_FILE};
use hosting_api::services::Deploy;
use hosting_model::service::ServiceSpec;
use serde_json::{Value, json};
use server_base::secrets::Sealer;

use crate::services::deploy::request::mounted_files;
use crate::services::deploy::{
    DeployError, ProjectIntent, SuppliedFile, ValidatedDeployment, build_arguments,
};

/// All that a request says about a service. Comments, formatting and other services do not count.
#[derive(Clone, PartialEq)]
pub(super) struct Definition {
    pub(super) spec: ServiceSpec,
    pub(super) files: Vec<SuppliedFile>,
    /// The inputs of its build, in the form that stored fingerprints cover.
    build: Option<Value>,
}

/// By service name.
pub(super) type Definitions = BTreeMap<String, Definition>;

impl Definition {
    pub(super) fn has_code_of(&self, other: &Self) -> bool {
        self.has_build_of(other) && self.spec.container.image == other.spec.container.image
    }

    pub(super) fn has_build_of(&self, other: &Self) -> bool {
        self.build == other.build
    }

    pub(super) fn differs_only_in_build(&self, other: &Self) -> bool {
        self.build != other.build && self.spec == other.spec && self.files == other.files
    }
}

impl ValidatedDeployment {
    /// A keyed hash of each service's definition.
    pub fn fingerprints(
        sealer: &Sealer,
        project: &str,
        request: &Deploy,
    ) -> Result<BTreeMap<String, [u8; 32]>, DeployError> {
        let hash = |bytes: &[u8]| sealer.fingerprint("requested-service", bytes);
        let mut fingerprints = BTreeMap::new();
        for (name, Definition { spec, files, build }) in Self::parse(project, request)?.definitions(request) {
            let files: Vec<_> = files.iter().map(|file| hash(&file.bytes)).collect();
            fingerprints.insert(name, hash(json!([spec, files, build]).to_string().as_bytes()));
        }
        Ok(fingerprints)
    }

    fn definitions(&self, request: &Deploy) -> Definitions {
        let mut definitions = Definitions::new();
        for service in &self.compose.services {
            let files = mounted_files(&service.spec).filter_map(|key| self.supplied(&key).cloned()).collect();
            let uploaded = request.build.as_ref().and_then(|inputs| inputs.services.get(&service.name));
            let build = service.build.as_ref().map(|build| {
                let compose::Build { context, additional_contexts, dockerfile, recipe, platforms, .. } =
                    build;
                json!([context, additional_contexts, dockerfile, recipe, platforms, uploaded])
            });
            definitions.insert(service.name.clone(), Definition { spec: service.spec.clone(), files, build });
        }
        definitions
    }
}

impl ProjectIntent {
    /// Its own services. Empty if its files are invalid.
    pub(super) fn definitions(&self, project: &str) -> Definitions {
        self.definitions_of(project, self.request.clone())
    }

    /// Whether other manual domains would change one of its services.
    pub(in crate::services::deploy) fn depends_on_domains(
        &self,
        project: &str,
        manual_domains: String,
    ) -> bool {
        if manual_domains == self.manual_domains || !self.mentions("MUSTER_") {
            return false;
        }
        let mut next = self.clone();
        next.manual_domains = manual_domains;
        next.definitions(project) != self.definitions(project)
    }

    /// The services of any request under this version's project variables. Empty if it is invalid.
    pub(super) fn definitions_of(&self, project: &str, mut request: Deploy) -> Definitions {
        request.allow_host_access = false;
        let request = self.with_variables(request);
        let Ok(mut parsed) = ValidatedDeployment::parse(project, &request) else { return Definitions::new() };
        self.pass_variables(&mut parsed);
        build_arguments::pass_to(&request, &self.resolved_variables(&parsed), &mut parsed.compose);
        parsed.definitions(&request)
    }

    /// The services of its own files, under the variables and generated files of another version.
    pub(super) fn definitions_with_settings_of(&self, other: &Self, project: &str) -> Definitions {
        let mut request = self.request.clone();
        request.files.retain(|file| file.name != OVERRIDE_FILE);
        for generated in &other.request.files {
            if generated.name != GENERATED_FILE && generated.name != OVERRIDE_FILE {
                continue;
            }
            // There can be several override files.
            match request
                .files
                .iter_mut()
                .find(|file| file.name == GENERATED_FILE && generated.name == GENERATED_FILE)
            {
                Some(file) => file.clone_from(generated),
                None => request.files.push(generated.clone()),
            }
        }
        let definitions = other.definitions_of(project, request.clone());
        if !definitions.is_empty() {
            return definitions;
        }
        // The files require a variable that is new.
        request.variables.extend(self.project_variables.clone());
        other.definitions_of(project, request)
    }
}
