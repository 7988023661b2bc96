//! CI jobs exchange their OIDC token for an API token.

use api_base::session::sign_in::{CiLogin, CiRule};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, from_value, json};

use super::provider::{key, now};
use super::{Setup, assert_fails, is_signed_out, permissions};

fn rule(issuer: &str, claims: &Value) -> CiRule {
    let rule = json!({
        "name": "deploy", "issuer": issuer, "audience": "muster", "claims": claims, "role": "operator",
        "scope": {"projects": ["shop"]}, "lifetime": "10m",
    });
    from_value(rule).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_job_that_meets_the_rule_gets_a_short_lived_scoped_token() {
    let setup = Setup::start().await;
    let claims = json!({"repository": "acme/*", "ref": "refs/*/v*.0", "ref_protected": "true"});
    setup.admin.create_ci_rule(&rule(&setup.provider.issuer, &claims)).await.unwrap();
    let job = setup.server.anonymous_client();
    let exchange =
        async |token: String| job.login_from_ci(&CiLogin { rule: "deploy".to_owned(), token }).await;
    let valid = json!({"repository": "acme/shop", "ref": "refs/tags/v1.0", "ref_protected": true});
    for (claim, value, message) in [
        ("repository", json!("acme-fork/shop"), "claim repository is \"acme-fork/shop\""),
        ("repository", json!("x/acme/shop"), "does not allow"),
        ("ref", json!("refs/tags/v1.0-rc"), "does not allow"),
        ("ref", json!("refs/tags/1.0"), "does not allow"),
        ("ref_protected", Value::Null, "no claim ref_protected"),
        ("iss", json!("https://other.test"), "issuer"),
        ("aud", json!("other"), "audience"),
        ("exp", json!(now() - 600), "expired"),
    ] {
        let mut claims = valid.clone();
        claims[claim] = value;
        assert_fails(exchange(setup.provider.token(&claims, None)).await, 401, message);
    }
    assert_fails(exchange(setup.provider.token(&valid, Some(&key()))).await, 401, "signature");
    let token = setup.provider.token(&valid, None);
    for algorithm in ["none", "HS256", "RS256"] {
        let header = URL_SAFE_NO_PAD.encode(json!({ "alg": algorithm }).to_string());
        assert_fails(
            exchange(format!("{header}.{}", token.split_once('.').unwrap().1)).await,
            401,
            "signature",
        );
    }

    let issued = exchange(token.clone()).await.unwrap();
    let remaining = server_base::clock::parse(&issued.expires_at).unwrap().0 / 1000 - now();
    assert!((300..=600).contains(&remaining), "{remaining}");
    let client = setup.server.anonymous_client().with_token(Some(issued.token));
    assert_eq!(permissions(&client).await, json!(["operator", ["shop"]]));
    setup.admin.delete_ci_rule("deploy").await.unwrap();
    assert!(is_signed_out(&client).await);
    assert_fails(exchange(token).await, 401, "there is no CI rule");
    setup.server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejects_rule_that_admits_third_party_jobs() {
    let setup = Setup::start().await;
    // Creating a rule sends no request to its issuer.
    let (own, github) = (setup.provider.issuer.as_str(), "https://token.actions.githubusercontent.com");
    for (issuer, claims) in [
        (own, json!({})),
        (own, json!({"sub": "*", "aud": "muster"})),
        (github, json!({"ref": "refs/heads/main"})),
        (github, json!({"repository": "acme*"})),
        (github, json!({"sub": "repo:*/shop:*"})),
    ] {
        assert_fails(setup.admin.create_ci_rule(&rule(issuer, &claims)).await, 422, "other people's jobs");
    }
    setup.admin.create_ci_rule(&rule(github, &json!({"sub": "repo:acme/shop:*"}))).await.unwrap();
    setup.server.stop().await;
}
