//! What a user must prove to get access and to keep it: claims in the token, a live session at the provider, and a
//! second factor.

use aws_lc_rs::hmac;
use axum::http::StatusCode;
use serde_json::{Value, from_value, json};
use testkit::{Operator, until_async};

use super::provider::now;
use super::{Setup, assert_fails, assert_refused, is_signed_out, permissions};
use crate::fixture::{PASSWORD, TestServer, simulate};
use crate::fleet::first_admin;

impl Setup {
    async fn change_provider(&self, field: &str, value: Value) {
        let mut provider = json!(self.admin.sign_in_settings().await.unwrap().provider);
        provider[field] = value;
        self.admin.set_sso_provider(&from_value(provider).unwrap()).await.unwrap();
    }

    async fn assert_sign_in_refused(&self, message: &str) {
        let (callback, cookie) = self.begin("").await;
        assert_refused(self.get(&callback, &cookie).await, 401, message).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revoked_session_ends_access_however_the_provider_words_it() {
    let setup = Setup::start().await;
    setup.configure("1s", "1h").await;
    let script = || setup.provider.script.lock().unwrap();
    for error in ["invalid_request", "access_denied"] {
        let ada = setup.sign_in().await;
        script().error = Some(error);
        until_async(error, async || is_signed_out(&ada).await).await;
        script().error = None;
    }
    script().user_info = Some(StatusCode::OK);
    let ada = setup.sign_in().await;
    script().user_info = Some(StatusCode::BAD_GATEWAY);
    until_async("the failed check", async || {
        json!(setup.admin.sign_in_settings().await.unwrap()).to_string().contains("HTTP 502")
    })
    .await;
    assert!(!is_signed_out(&ada).await);
    script().user_info = Some(StatusCode::UNAUTHORIZED);
    until_async("the refusal by UserInfo", async || is_signed_out(&ada).await).await;
    setup.server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_email_address_gives_access_only_while_it_is_verified() {
    let setup = Setup::start().await;
    setup.change_provider("groups_claim", json!("email")).await;
    setup.provider.set("email", json!("admins"));
    setup.assert_sign_in_refused("email_verified").await;
    setup.provider.set("email_verified", json!(false));
    setup.assert_sign_in_refused("email_verified").await;
    setup.provider.set("email_verified", json!(true));
    let ada = setup.sign_in().await;
    assert_eq!(permissions(&ada).await, json!(["admin", null]));
    setup.provider.set("email_verified", json!("false"));
    setup.change_provider("check_every", json!("1s")).await;
    until_async("the end of the session", async || is_signed_out(&ada).await).await;
    setup.server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_token_must_confirm_the_restrictions_in_the_request() {
    let setup = Setup::start().await;
    setup
        .change_provider("parameters", json!({"hd": "acme.test", "acr_values": "mfa key", "max_age": "600"}))
        .await;
    let valid = json!({"groups": ["shop"], "hd": "acme.test", "acr": "key", "auth_time": now() - 300});
    for (claim, value, message) in [
        ("hd", json!("other.test"), "(hd) is \"other.test\""),
        ("hd", Value::Null, "(hd) is \"\""),
        ("acr", json!("password"), "(acr) is \"password\""),
        ("acr", Value::Null, "(acr) is \"\""),
        ("auth_time", json!(now() - 900), "longer ago than max_age"),
        ("auth_time", Value::Null, "no auth_time"),
    ] {
        setup.provider.script.lock().unwrap().claims = valid.clone();
        setup.provider.set(claim, value);
        setup.assert_sign_in_refused(message).await;
    }
    setup.provider.script.lock().unwrap().claims = valid;
    assert_eq!(permissions(&setup.sign_in().await).await, json!(["operator", ["shop"]]));

    let mut provider = setup.admin.sign_in_settings().await.unwrap().provider.unwrap();
    provider.parameters.insert("max_age".into(), "1h".into());
    assert_fails(setup.admin.set_sso_provider(&provider).await, 422, "number of seconds");
    setup.server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_overage_is_named() {
    let setup = Setup::start().await;
    for claims in [json!({"_claim_names": {"groups": "src1"}}), json!({"hasgroups": true})] {
        setup.provider.script.lock().unwrap().claims = claims;
        setup.assert_sign_in_refused("group overage").await;
    }
    setup.server.stop().await;
}

/// Adds a second factor as an authenticator app would.
async fn enrol(user: &Operator, password: &str) {
    let begun = user.call_ok("POST", "/session/totp", json!({ "password": password })).await;
    let digit = |c| "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567".find(c).unwrap();
    let bits: String =
        begun["secret"].as_str().unwrap().chars().map(|c: char| format!("{:05b}", digit(c))).collect();
    let key: Vec<_> = (0..20).map(|at| u8::from_str_radix(&bits[at * 8..][..8], 2).unwrap()).collect();
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, &key);
    let tag = hmac::sign(&key, &(now() / 30).to_be_bytes());
    let offset = usize::from(tag.as_ref()[19] & 0x0f);
    let number = u32::from_be_bytes(tag.as_ref()[offset..][..4].try_into().unwrap()) & 0x7fff_ffff;
    user.call_ok("POST", "/session/totp/confirm", json!({ "code": format!("{:06}", number % 1_000_000) }))
        .await;
}

#[tokio::test]
async fn without_a_required_second_factor_a_user_can_only_add_one() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (admin, password) = (first_admin(&server).await, server.first_start.admin_password.clone().unwrap());
    admin.call_ok("POST", "/users", json!({"name": "ann", "role": "operator", "password": PASSWORD})).await;
    let earlier = Operator::log_in(server.console, "ann", PASSWORD).await;
    let status = async |user: &Operator| user.call("GET", "/agents", Value::Null).await.0;

    let require = json!({"require_totp": true});
    assert_eq!(admin.call("PUT", "/sign-in/password", require.clone()).await.0, 409);
    enrol(&admin, &password).await;
    assert_eq!(admin.call_ok("PUT", "/sign-in/password", require).await["password_login"], true);
    let ann = Operator::log_in(server.console, "ann", PASSWORD).await;
    assert_eq!([status(&admin).await, status(&earlier).await, status(&ann).await], [200, 401, 403]);
    assert_eq!(ann.call("POST", "/api-tokens", json!({"label": "a", "role": "viewer"})).await.0, 403);
    assert_eq!(ann.call_ok("GET", "/session/totp", Value::Null).await["required"], true);
    enrol(&ann, PASSWORD).await;
    assert_eq!(status(&ann).await, 200);

    // The only admin has lost the factor.
    admin.call_ok("DELETE", "/users/admin/totp", Value::Null).await;
    let admin = first_admin(&server).await;
    assert_eq!(status(&admin).await, 403);
    enrol(&admin, &password).await;
    assert_eq!(status(&admin).await, 200);
    server.stop().await;
}
