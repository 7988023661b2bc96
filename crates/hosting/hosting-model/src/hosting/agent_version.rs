//! Applies the rule of [`model::release`] to host agents. An outdated host still gets its desired state, so that its
//! routes, names and certificates stay current, but no new replica and no request other than an upgrade.

use host_proto::message::{Facts, Hello};
use host_proto::task::schema;
use host_proto::upgrade;

use super::Host;

/// The version to record for an agent.
pub fn of(hello: &Hello) -> String {
    // Several builds call themselves 0.2.0. The last one is that release, and only it reads schemas.
    let is_early_build = hello.agent.version == "0.2.0"
        && !hello.facts.published_format
        && !hello.features.iter().any(|feature| feature == schema::FEATURE);
    if is_early_build { "0.2.0-pre".to_owned() } else { hello.agent.version.clone() }
}

/// The features of an agent that the server may use.
pub fn usable_features(hello: &Hello) -> Vec<String> {
    let mut features = hello.features.clone();
    if is_outdated(&of(hello), &hello.facts) {
        features.retain(|feature| feature == upgrade::FEATURE);
    }
    features
}

impl Host {
    /// Whether its agent was older than the previous release when it last connected.
    pub fn has_outdated_agent(&self) -> bool {
        is_outdated(&self.agent_version, &self.facts)
    }

    /// Whether its agent is so old that it neither reports nor keeps the image volumes of a container that it removes.
    pub fn deletes_image_volumes(&self) -> bool {
        let is_before_mesh = match &self.facts.docker {
            Some(engine) => engine.host_access.is_none(),
            None => self.facts.wg.is_none(),
        };
        self.has_outdated_agent() && is_before_mesh
    }
}

/// Other implementations of the published wire format number their own versions.
fn is_outdated(version: &str, facts: &Facts) -> bool {
    !facts.published_format && model::release::is_outdated(version)
}

#[cfg(test)]
mod tests {
    use host_proto::fake;

    use super::*;

    fn hello(version: &str, features: &[&str]) -> Hello {
        let mut hello = fake::hello(fake::identity("h1"), Facts::default());
        hello.agent.version = version.to_owned();
        hello.features = features.iter().map(|feature| (*feature).to_owned()).collect();
        hello
    }

    #[test]
    fn only_the_last_build_of_0_2_0_is_that_release() {
        assert_eq!(of(&hello("0.2.0", &["jobs", "schema_jobs"])), "0.2.0");
        assert_eq!(of(&hello("0.2.0", &["jobs"])), "0.2.0-pre");
        assert_eq!(of(&hello("0.3.0", &["jobs"])), "0.3.0");
    }

    #[test]
    fn an_outdated_agent_can_only_be_upgraded() {
        for version in ["0.1.0", "0.2.0"] {
            assert_eq!(usable_features(&hello(version, &["jobs", "upgrade"])), ["upgrade"], "{version}");
        }
        assert_eq!(
            usable_features(&hello(model::release::CURRENT, &["jobs", "upgrade"])),
            ["jobs", "upgrade"]
        );
    }

    #[test]
    fn an_agent_of_the_published_format_is_never_outdated() {
        for version in ["0.0.1", "0.2.0"] {
            let mut hello = hello(version, &["jobs"]);
            hello.facts.published_format = true;
            assert_eq!(of(&hello), version);
            assert_eq!(usable_features(&hello), ["jobs"]);
        }
    }
}
