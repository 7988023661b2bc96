//! Masks secrets in traced request and response bodies.

use serde_json::Value;

/// Fields that contain a secret. `command` includes the join token.
const SECRET_FIELDS: [&str; 7] = ["password", "token", "csrf", "current", "new", "content", "command"];
/// Map fields whose values are all secret, because they come from the deploying user's environment and files.
const SECRET_MAP_FIELDS: [&str; 4] = ["variables", "env_files", "secret_files", "config_files"];

/// JSON with the values of secret fields replaced.
pub(super) fn masked(json: &str) -> String {
    match serde_json::from_str::<Value>(json) {
        Ok(mut value) => {
            mask(&mut value);
            value.to_string()
        }
        Err(_) => format!("({} bytes, not JSON)", json.len()),
    }
}

fn mask(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            // Compose files often contain passwords.
            let is_file = fields.len() == 2 && fields.contains_key("name");
            let is_webhook = fields.contains_key("events");
            let is_variable = fields.contains_key("updated_by");
            for (name, value) in fields {
                match (name.as_str(), &mut *value) {
                    ("url", _) if is_webhook => *value = "***".into(),
                    ("value", Value::String(_)) if is_variable => *value = "***".into(),
                    ("secret" | "ssh_key" | "invite_url", Value::String(_)) => *value = "***".into(),
                    ("code" | "verifier" | "otpauth_uri", Value::String(_)) | ("recovery_codes", _) => {
                        *value = "***".into();
                    }
                    ("text", Value::String(_)) if is_file => *value = "***".into(),
                    (name, Value::String(_)) if SECRET_FIELDS.contains(&name) => *value = "***".into(),
                    (name, Value::Object(inner)) if SECRET_MAP_FIELDS.contains(&name) => {
                        inner.values_mut().for_each(|value| *value = "***".into());
                    }
                    (_, value) => mask(value),
                }
            }
        }
        Value::Array(items) => items.iter_mut().for_each(mask),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn masks_secrets_at_any_depth() {
        let text = masked(r#"{"username":"a","password":"p","items":[{"token":"t","id":1}],"token":null}"#);
        assert_eq!(
            text,
            r#"{"items":[{"id":1,"token":"***"}],"password":"***","token":null,"username":"a"}"#
        );
    }

    #[test]
    fn masks_compose_files_and_their_inputs() {
        let text = masked(
            r#"{"files":[{"name":"compose.yaml","text":"PASSWORD: hunter2"}],"variables":{"A":"hunter2"},"env_files":{".env":"hunter2"},
               "secret_files":{"s":"hunter2"},"config_files":{"c":"hunter2"},"message":"why"}"#,
        );
        assert!(!text.contains("hunter2") && text.contains("why") && text.contains("compose.yaml"), "{text}");
        assert!(!masked(r#"{"content":"eA=="}"#).contains("eA"));
        assert!(!masked(r#"{"id":"1","command":"curl x"}"#).contains("curl"));
        assert!(masked(r#"{"at":"t","replica":"web-1","text":"hello"}"#).contains("hello"), "lines of logs");
    }
}
