//! Client methods for staged rollouts and for usage.

use api_base::ClientError;
use api_base::client::percent_encode;
use reqwest::Method;

use super::Client;
use crate::assignments::Assignment;
use crate::loss::{LossQuery, TelemetryLoss};
use crate::usage::{AssignmentUsage, TelemetryUsage, UsageQuery};

fn query_string<const N: usize>(all: [(&str, Option<String>); N]) -> String {
    let pairs =
        all.into_iter().filter_map(|(name, value)| Some(format!("{name}={}", percent_encode(&value?))));
    Vec::from_iter(pairs).join("&")
}

impl Client {
    /// `GET /telemetry/usage`.
    pub async fn telemetry_usage(&self, query: UsageQuery) -> Result<TelemetryUsage, ClientError> {
        let UsageQuery { selector, since, until, by, signal, source, limit } = query;
        let all = [
            ("selector", selector),
            ("since", since),
            ("until", until),
            ("by", by),
            ("signal", signal),
            ("source", source),
            ("limit", limit.map(|limit| limit.to_string())),
        ];
        self.get(&format!("/telemetry/usage?{}", query_string(all))).await
    }

    /// `GET /telemetry/loss`.
    pub async fn telemetry_loss(&self, query: LossQuery) -> Result<TelemetryLoss, ClientError> {
        let LossQuery { selector, agent, since, until, signal, limit } = query;
        let all = [
            ("selector", selector),
            ("agent", agent),
            ("since", since),
            ("until", until),
            ("signal", signal),
            ("limit", limit.map(|limit| limit.to_string())),
        ];
        self.get(&format!("/telemetry/loss?{}", query_string(all))).await
    }

    /// `GET /assignments/{id}/usage`.
    pub async fn assignment_usage(&self, id: &str) -> Result<AssignmentUsage, ClientError> {
        self.get(&format!("/assignments/{}/usage", percent_encode(id))).await
    }

    /// `POST /assignments/{id}/approve`.
    pub async fn approve_stage(&self, id: &str, if_match: Option<&str>) -> Result<Assignment, ClientError> {
        let path = format!("/assignments/{}/approve", percent_encode(id));
        self.exchange((Method::POST, &path), if_match, None::<&()>).await.map(|response| response.value)
    }
}
