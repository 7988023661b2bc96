//! Client methods for approvals, per-agent credentials and the client CA.

use api_base::ClientError;
use api_base::client::path::with_query;
use api_base::client::percent_encode;
use reqwest::Method;

use super::Client;
use crate::trust::{
    AgentTrust, AgentTrustPage, ApprovalRule, TrustDecision, TrustOutcome, TrustPolicyChange, TrustStatus,
};

impl Client {
    /// `GET /trust`.
    pub async fn trust_status(&self) -> Result<TrustStatus, ClientError> {
        self.get("/trust").await
    }

    /// `PATCH /trust/policy`.
    pub async fn change_trust_policy(&self, change: &TrustPolicyChange) -> Result<TrustStatus, ClientError> {
        self.send(Method::PATCH, "/trust/policy", Some(change)).await
    }

    /// `POST /trust/rules`.
    pub async fn add_approval_rule(&self, rule: &ApprovalRule) -> Result<TrustStatus, ClientError> {
        self.send(Method::POST, "/trust/rules", Some(rule)).await
    }

    /// `DELETE /trust/rules/{name}`.
    pub async fn remove_approval_rule(&self, name: &str) -> Result<TrustStatus, ClientError> {
        self.send(Method::DELETE, &format!("/trust/rules/{}", percent_encode(name)), None::<&()>).await
    }

    /// `POST /trust/authorities`.
    pub async fn rotate_client_ca(&self) -> Result<TrustStatus, ClientError> {
        self.send(Method::POST, "/trust/authorities", None::<&()>).await
    }

    /// `DELETE /trust/authorities/{id}`.
    pub async fn retire_client_ca(&self, id: &str, force: bool) -> Result<TrustStatus, ClientError> {
        let path = format!("/trust/authorities/{}?force={force}", percent_encode(id));
        self.send(Method::DELETE, &path, None::<&()>).await
    }

    /// `GET /trust/agents`.
    pub async fn trust_agents(
        &self,
        state: Option<String>,
        cursor: Option<String>,
    ) -> Result<AgentTrustPage, ClientError> {
        let limit = Some("500".to_owned());
        self.get(&with_query("/trust/agents", &[("state", state), ("cursor", cursor), ("limit", limit)]))
            .await
    }

    /// `GET /trust/agents/{uid}`.
    pub async fn agent_trust(&self, uid: &str) -> Result<AgentTrust, ClientError> {
        self.get(&format!("/trust/agents/{}", percent_encode(uid))).await
    }

    /// `POST /trust/decisions`.
    pub async fn decide_trust(&self, decision: &TrustDecision) -> Result<TrustOutcome, ClientError> {
        self.send(Method::POST, "/trust/decisions", Some(decision)).await
    }
}
