//! Client methods for domains, ingress settings and certificates.

use api_base::ClientError;
use api_base::client::path::{percent_encode, with_query};
use reqwest::Method;

use super::Client;
use crate::ingress::{
    CertificateUpload, DnsProviderState, Domain, DomainCertificate, DomainCertificateList, DomainList,
    DomainRules, DomainRulesChange, DomainRulesList, Ingress, IngressChange, NewDnsProvider, NewDomain,
    NewDomainWithRules, RemovedDomain,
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
    pub async fn remove_domain(&self, name: &str, path: &str) -> Result<Option<RemovedDomain>, ClientError> {
        let path =
            with_query(&format!("/domains/{}", percent_encode(name)), &[("path", Some(path.to_owned()))]);
        self.exchange((Method::DELETE, &path), None, None::<&()>).await.map(|response| response.value)
    }

    /// `POST /domains/{name}/retry`.
    pub async fn retry_domain(&self, name: &str) -> Result<(), ClientError> {
        let path = format!("/domains/{}/retry", percent_encode(name));
        self.exchange((Method::POST, &path), None, None::<&()>).await.map(|response| response.value)
    }

    /// `GET /domain-rules`.
    pub async fn domain_rules(&self) -> Result<DomainRulesList, ClientError> {
        self.get("/domain-rules").await
    }

    /// `POST /domain-rules`.
    pub async fn add_domain_with_rules(&self, new: &NewDomainWithRules) -> Result<Domain, ClientError> {
        self.send(Method::POST, "/domain-rules", Some(new)).await
    }

    /// `PATCH /domain-rules/{name}`.
    pub async fn change_domain_rules(
        &self,
        name: &str,
        path: &str,
        change: &DomainRulesChange,
    ) -> Result<DomainRules, ClientError> {
        self.send(Method::PATCH, &rules_path(name, path), Some(change)).await
    }

    /// `DELETE /domain-rules/{name}`.
    pub async fn remove_domain_rules(&self, name: &str, path: &str) -> Result<(), ClientError> {
        self.delete(&rules_path(name, path)).await
    }

    /// `GET /ingress/dns-provider`.
    pub async fn dns_provider(&self) -> Result<DnsProviderState, ClientError> {
        self.get("/ingress/dns-provider").await
    }

    /// `PUT /ingress/dns-provider`.
    pub async fn set_dns_provider(&self, new: &NewDnsProvider) -> Result<DnsProviderState, ClientError> {
        self.send(Method::PUT, "/ingress/dns-provider", Some(new)).await
    }

    /// `DELETE /ingress/dns-provider`.
    pub async fn remove_dns_provider(&self) -> Result<(), ClientError> {
        self.delete("/ingress/dns-provider").await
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
        self.delete(&format!("/ingress/certificates/{}", percent_encode(id))).await
    }
}

fn rules_path(name: &str, path: &str) -> String {
    with_query(&format!("/domain-rules/{}", percent_encode(name)), &[("path", Some(path.to_owned()))])
}
