//! Registry credentials from the host's Docker credential helpers. They are queried for each pull, so passwords may
//! expire.

use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;
use std::{env, io};

use bollard::auth::DockerCredentials;
use serde_json::Value;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

const TIMEOUT: Duration = Duration::from_secs(30);
/// What a helper prints when it has nothing for a registry.
const NOT_FOUND: &str = "credentials not found in native keychain";
/// The user name that marks a secret as an identity token.
const TOKEN_USER: &str = "<token>";

/// Queries the credential helper that the Docker CLI configures for a registry, if any.
pub(super) async fn credentials(registry: &str) -> Result<Option<DockerCredentials>, String> {
    // systemd sets no HOME for system services.
    let home = PathBuf::from(env::var_os("HOME").unwrap_or_else(|| "/root".into()));
    let dir = env::var_os("DOCKER_CONFIG").map_or_else(|| home.join(".docker"), PathBuf::from);
    let Ok(config) = tokio::fs::read(dir.join("config.json")).await else { return Ok(None) };
    let config = serde_json::from_slice(&config)
        .map_err(|error| format!("invalid {}/config.json: {error}", dir.display()))?;
    let server = if registry == "docker.io" { "https://index.docker.io/v1/" } else { registry };
    let Some(program) = helper(&config, server) else { return Ok(None) };
    let run = async {
        let mut command = Command::new(&program);
        command.arg("get").env("HOME", home).kill_on_drop(true);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        if let Some(mut input) = child.stdin.take() {
            // A helper need not read its input.
            let _ = input.write_all(server.as_bytes()).await;
        }
        let output = child.wait_with_output().await?;
        parse_output(output.status.success(), &String::from_utf8_lossy(&output.stdout), server)
    };
    let found = tokio::time::timeout(TIMEOUT, run).await.unwrap_or_else(|elapsed| Err(elapsed.into()));
    found.map_err(|error| format!("{program} on the host failed: {error}"))
}

/// As in the Docker CLI, an empty entry for a registry turns the default store off.
fn helper(config: &Value, server: &str) -> Option<String> {
    let name = config["credHelpers"][server].as_str().or(config["credsStore"].as_str())?;
    (!name.is_empty()).then(|| format!("docker-credential-{name}"))
}

/// Parses a helper's output. It may hold a secret, so no error repeats it.
fn parse_output(succeeded: bool, output: &str, server: &str) -> io::Result<Option<DockerCredentials>> {
    if output.trim() == NOT_FOUND {
        return Ok(None);
    }
    let found: Value = serde_json::from_str(output).unwrap_or_default();
    let (true, Some(user), Some(secret)) = (succeeded, found["Username"].as_str(), found["Secret"].as_str())
    else {
        return Err(io::Error::other(format!(
            "it gave no credentials; as root, pipe {server} into its get command"
        )));
    };
    let (secret, is_token) = (Some(secret.to_owned()), user == TOKEN_USER);
    Ok(Some(DockerCredentials {
        username: (!is_token).then(|| user.to_owned()),
        password: secret.clone().filter(|_| !is_token),
        identitytoken: secret.filter(|_| is_token),
        serveraddress: Some(server.to_owned()),
        ..DockerCredentials::default()
    }))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_registrys_own_helper_comes_before_the_default_store() {
        let config =
            json!({"credsStore": "pass", "credHelpers": {"ecr.example": "ecr-login", "open.example": ""}});
        assert_eq!(helper(&config, "ecr.example").unwrap(), "docker-credential-ecr-login");
        assert_eq!(helper(&config, "other.example").unwrap(), "docker-credential-pass");
        assert_eq!((helper(&config, "open.example"), helper(&json!({}), "ecr.example")), (None, None));
    }

    #[test]
    fn a_helper_gives_a_password_a_token_or_nothing_and_errors_hold_no_secret() {
        let fields_for = |user| {
            let found = parse_output(true, &json!({"Username": user, "Secret": "s3"}).to_string(), "r")
                .unwrap()
                .unwrap();
            [found.username, found.password, found.identitytoken].map(Option::unwrap_or_default)
        };
        assert_eq!(fields_for("AWS"), ["AWS", "s3", ""]);
        assert_eq!(fields_for("<token>"), ["", "", "s3"]);
        assert!(parse_output(false, &format!("{NOT_FOUND}\n"), "r").unwrap().is_none());
        assert!(!parse_output(true, r#"{"Secret": "s3""#, "r").unwrap_err().to_string().contains("s3"));
    }
}
