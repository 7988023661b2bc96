//! Client methods for failover, drain and placement.

use api_base::ClientError;
use api_base::client::percent_encode;
use reqwest::Method;

use super::Client;
use crate::availability::{Drain, DrainRequest, Failover, FenceRequest, ServicePlacement};

impl Client {
    /// `GET /failover`.
    pub async fn failover(&self) -> Result<Failover, ClientError> {
        self.get("/failover").await
    }

    /// `POST /hosts/{host}/failover`.
    pub async fn fail_over_host(&self, host: &str) -> Result<(), ClientError> {
        let path = host_path(host, "failover");
        self.execute(&path, self.request(Method::POST, &path)).await.map(drop)
    }

    /// `POST /hosts/{host}/fence`.
    pub async fn fence_host(&self, host: &str, fence: &FenceRequest) -> Result<(), ClientError> {
        let path = host_path(host, "fence");
        self.execute(&path, self.request(Method::POST, &path).json(fence)).await.map(drop)
    }

    /// `GET /hosts/{host}/drain`.
    pub async fn drain_status(&self, host: &str) -> Result<Drain, ClientError> {
        self.get(&host_path(host, "drain")).await
    }

    /// `POST /hosts/{host}/drain`.
    pub async fn drain_host(&self, host: &str, drain: &DrainRequest) -> Result<Drain, ClientError> {
        self.send(Method::POST, &host_path(host, "drain"), Some(drain)).await
    }

    /// `POST /hosts/{host}/undrain`.
    pub async fn undrain_host(&self, host: &str) -> Result<Drain, ClientError> {
        self.send(Method::POST, &host_path(host, "undrain"), None::<&()>).await
    }

    /// `GET /services/{project}/{service}/placement`.
    pub async fn placement(&self, project: &str, service: &str) -> Result<ServicePlacement, ClientError> {
        self.get(&format!("/services/{}/{}/placement", percent_encode(project), percent_encode(service)))
            .await
    }
}

fn host_path(host: &str, action: &str) -> String {
    format!("/hosts/{}/{action}", percent_encode(host))
}
