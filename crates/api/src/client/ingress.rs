//! Calls for domains, ingress settings and certificates.

use reqwest::Method;

use super::path::{path_part, with_query};
use super::{Client, ClientError};
use crate::ingress::{
    CertificateUpload, Domain, DomainCertificate, DomainCertificateList, DomainList, Ingress, IngressChange,
    NewDomain,
};

impl Client {
    /// `GET /domains`.
    pub async fn domains(&self) -> Result<DomainList, ClientError> {
        self.get("/domains").await
    }

    /// `POST /domains`.
    pub async fn add_domain(&self, domain: &NewDomain) -> Result<Domain, ClientError> {
        self.send(Method::POST, "/domains", Some(domain)).await
    }

    /// `DELETE /domains/{name}`.
    pub async fn remove_domain(&self, name: &str, path: &str) -> Result<(), ClientError> {
        self.delete(&with_query(&format!("/domains/{}", path_part(name)), &[("path", Some(path.to_owned()))]))
            .await
    }

    /// `POST /domains/{name}/retry`.
    pub async fn retry_domain(&self, name: &str) -> Result<(), ClientError> {
        let path = format!("/domains/{}/retry", path_part(name));
        self.exchange((Method::POST, &path), None, None::<&()>).await.map(|answer| answer.value)
    }

    /// `GET /ingress`.
    pub async fn ingress(&self) -> Result<Ingress, ClientError> {
        self.get("/ingress").await
    }

    /// `PATCH /ingress`.
    pub async fn change_ingress(&self, change: &IngressChange) -> Result<Ingress, ClientError> {
        self.send(Method::PATCH, "/ingress", Some(change)).await
    }

    /// `GET /ingress/certificates`.
    pub async fn domain_certificates(&self) -> Result<DomainCertificateList, ClientError> {
        self.get("/ingress/certificates").await
    }

    /// `POST /ingress/certificates`. The body is never traced, since either field may hold the key.
    pub async fn upload_domain_certificate(
        &self,
        upload: &CertificateUpload,
    ) -> Result<DomainCertificate, ClientError> {
        let path = "/ingress/certificates";
        self.read(
            path,
            self.request(Method::POST, path).timeout(std::time::Duration::from_secs(60)).json(upload),
        )
        .await
    }

    /// `DELETE /ingress/certificates/{id}`.
    pub async fn remove_domain_certificate(&self, id: &str) -> Result<(), ClientError> {
        self.delete(&format!("/ingress/certificates/{}", path_part(id))).await
    }
}
