//! Gives a build step the variables of its service as a secret file, if its Dockerfile mounts one for them. They are not
//! among the build's inputs, so a new value builds nothing, and the image does not keep them. The build's log masks the
//! secret ones.

use std::collections::BTreeMap;

use compose::SecretSource;
use compose::app::VARIABLES_SECRET;
use hosting_api::services::Deploy;
use hosting_core::services::secret_values::SecretValues;

use super::resolve::RequiredImage;

/// The variable of the request that carries the file to the builder.
const CARRIER: &str = "MUSTER_BUILD_VARIABLES";
/// A builder masks each line of each secret in its log. No step mounts this one, whose lines are the secret values.
const MASK_SECRET: &str = "muster-masked";
const MASK_CARRIER: &str = "MUSTER_BUILD_MASKED";

/// Only a service that takes all the project's variables gets them. A secret that the files declare wins.
pub(super) fn offer(needed: &mut RequiredImage, compose: &compose::Project, request: &mut Deploy) {
    let Some(service) = compose.services.iter().find(|service| service.name == needed.service) else {
        return;
    };
    if !service.project_variables || !mounts_secret(&needed.recipe.dockerfile) {
        return;
    }
    let secrets = &mut needed.build.secrets;
    secrets.entry(VARIABLES_SECRET.to_owned()).or_insert_with(|| SecretSource::Variable(CARRIER.to_owned()));
    request.variables.insert(CARRIER.to_owned(), script(&service.spec.container.env));
    let masked = masked_lines(&service.spec.container.env);
    if !masked.is_empty() {
        secrets.insert(MASK_SECRET.to_owned(), SecretSource::Variable(MASK_CARRIER.to_owned()));
        request.variables.insert(MASK_CARRIER.to_owned(), masked);
    }
}

fn masked_lines(variables: &BTreeMap<String, String>) -> String {
    let mut values = SecretValues::default();
    for (name, value) in variables {
        values.add_variable(name, value);
    }
    values.lines().join("\n")
}

fn mounts_secret(dockerfile: &str) -> bool {
    let mut mounts = dockerfile.split_whitespace().filter_map(|word| word.strip_prefix("--mount="));
    mounts
        .any(|options| options.split(',').any(|option| option.strip_prefix("id=") == Some(VARIABLES_SECRET)))
}

/// Assignments for `sh` to source.
fn script(variables: &BTreeMap<String, String>) -> String {
    let mut script = String::from("# The service's variables\n");
    for (name, value) in variables {
        let is_name = name.starts_with(|first: char| !first.is_ascii_digit())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        // Muster's own hold the passwords of databases, which a build cannot reach.
        if is_name && !name.starts_with("MUSTER_") {
            script.extend([name.as_str(), "=", &model::shell::quote(value), "\n"]);
        }
    }
    script
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_mount_of_that_secret_asks_for_the_variables() {
        assert!(mounts_secret("FROM a\nRUN --mount=type=secret,id=variables make"));
        assert!(!mounts_secret("FROM a\nRUN --mount=type=secret,id=variables2 echo id=variables"));
    }

    #[test]
    fn a_secret_value_is_masked_before_its_parts_and_a_plain_one_is_not() {
        let url = "postgres://app:open-sesame@db/app";
        let variables = [("DATABASE_URL", url), ("NODE_ENV", "production")];
        let masked = masked_lines(&variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into());
        let place = |text: &str| masked.lines().position(|line| line == text);
        assert!(place(url).unwrap() < place("open-sesame").unwrap());
        assert_eq!(place("production"), None);
    }

    #[test]
    fn a_value_stays_text_and_a_name_that_is_none_is_left_out() {
        let variables = [("A", "$(x) y"), ("B;x", "1"), ("MUSTER_X", "1")];
        let variables: BTreeMap<_, _> =
            variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        assert_eq!(Vec::from_iter(script(&variables).lines().skip(1)), ["A='$(x) y'"]);
    }
}
