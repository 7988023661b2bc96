//! `muster login --ci`: exchanges the job's OIDC token for an API token.

use api_base::Client;
use api_base::session::sign_in::{CiLogin, CiToken};

use crate::failure::Failure;

pub(super) async fn log_in(client: &Client, rule: &str, audience: Option<&str>) -> Result<CiToken, Failure> {
    let env_var = |name| std::env::var(name).ok().filter(|it| !it.is_empty());
    let github = env_var("ACTIONS_ID_TOKEN_REQUEST_URL").zip(env_var("ACTIONS_ID_TOKEN_REQUEST_TOKEN"));
    let token = match (env_var("MUSTER_ID_TOKEN"), github) {
        (Some(token), _) => token,
        (None, Some((url, bearer))) => {
            Client::github_id_token(&url, &bearer, audience.unwrap_or(client.base())).await?
        }
        (None, None) => {
            return Err(Failure::usage("this job has no OIDC token").hint(
                "On GitHub Actions, give the job the permission id-token: write. On GitLab, declare MUSTER_ID_TOKEN \
                 under id_tokens.",
            ));
        }
    };
    Ok(client.login_from_ci(&CiLogin { rule: rule.to_owned(), token }).await?)
}
