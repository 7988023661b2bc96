//! Client methods for failover, drain and placement.

use api_base::ClientError;
use api_base::client::percent_encode;

use super::Client;
use crate::availability::{Drain, Failover, ServicePlacement};

impl Client {
    /// `GET /failover`.
    pub async fn failover(&self) -> Result<Failover, ClientError> {
        self.get("/failover").await
    }

    /// `GET /hosts/{host}/drain`.
    pub async fn drain_status(&self, host: &str) -> Result<Drain, ClientError> {
        self.get(&format!("/hosts/{}/drain", percent_encode(host))).await
    }

    /// `GET /services/{project}/{service}/placement`.
    pub async fn placement(&self, project: &str, service: &str) -> Result<ServicePlacement, ClientError> {
        self.get(&format!("/services/{}/{}/placement", percent_encode(project), percent_encode(service)))
            .await
    }
}
