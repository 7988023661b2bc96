//! Combines offered settings with the local configuration into what is needed to dial each destination.

use std::sync::Arc;
use std::time::SystemTime;

use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use opamp_proto::wire;
use outbound::proxy::Proxy;

use super::certificate::validity;
use crate::dial::{TlsSetup, Way};
use crate::headers::FixedHeaders;
use crate::{Endpoint, Tls};

/// Most headers in one offered list.
const MAX_HEADERS: usize = 64;

/// What the application configured. No offer changes it.
pub(crate) struct LocalSettings {
    pub(crate) way: Way,
    pub(crate) tls: Tls,
    /// Whether stored settings survive a restart.
    pub(crate) durable: bool,
}

/// The destinations of one set of connection settings.
#[derive(Clone)]
pub(crate) struct Routes {
    pub(crate) opamp: Arc<Way>,
    /// When the client certificate expires, and the same route with the local credentials instead.
    fallback: Option<(SystemTime, Arc<Way>)>,
    tls: Tls,
    local_tls: Tls,
    /// Metrics, traces and logs.
    pub(crate) telemetry: [Option<Arc<Way>>; 3],
}

impl LocalSettings {
    /// The locally configured OpAMP route, beside these telemetry routes.
    pub(crate) fn local_routes(&self, telemetry: [Option<Arc<Way>>; 3]) -> Routes {
        Routes {
            opamp: Arc::new(self.way.clone()),
            fallback: None,
            tls: self.tls.clone(),
            local_tls: self.tls.clone(),
            telemetry,
        }
    }

    /// Blocks while it reads the system's CAs.
    pub(crate) fn routes(&self, settings: &wire::ConnectionSettingsOffers) -> Result<Routes, String> {
        let mut routes = self.local_routes(Default::default());
        if let Some(offer) = &settings.opamp {
            self.opamp(offer, &mut routes).map_err(|reason| format!("opamp: {reason}"))?;
        }
        let signals = [
            ("metrics", &settings.own_metrics),
            ("traces", &settings.own_traces),
            ("logs", &settings.own_logs),
        ];
        for (slot, (signal, offer)) in routes.telemetry.iter_mut().zip(signals) {
            let way = offer.as_ref().map(|offer| self.telemetry(signal, offer)).transpose();
            *slot = way.map_err(|reason| format!("own_{signal}: {reason}"))?.map(Arc::new);
        }
        Ok(routes)
    }

    fn opamp(&self, offer: &wire::OpAmpConnectionSettings, routes: &mut Routes) -> Result<(), String> {
        let mut way = self.way.clone();
        if offer.destination_endpoint.contains(char::is_control) {
            return Err("the endpoint contains control characters".to_owned());
        }
        if !offer.destination_endpoint.is_empty() {
            way.endpoint = Endpoint::parse(&offer.destination_endpoint).map_err(|error| error.to_string())?;
        }
        self.tls.check_downgrade(&self.way.endpoint, &way.endpoint)?;
        if offer.headers.is_some() {
            way.headers = Arc::new(FixedHeaders(header_map(offer.headers.as_ref())?));
        }
        routes.tls = self.tls.clone().with_offered_settings(offer.tls.as_ref())?;
        let identified = routes.tls.clone().with_offered_certificate(offer.certificate.as_ref())?;
        if let Some((_, expires)) = offer.certificate.as_ref().and_then(validity) {
            let mut fallback = secured(way.clone(), routes.tls.clone(), offer.proxy.as_ref())?;
            if offer.headers.as_ref().is_some_and(|offered| offered.headers.is_empty()) {
                fallback.headers = self.way.headers.clone();
            }
            routes.fallback = Some((expires, Arc::new(fallback)));
        }
        routes.opamp = Arc::new(secured(way, identified, offer.proxy.as_ref())?);
        Ok(())
    }

    fn telemetry(&self, signal: &str, offer: &wire::TelemetryConnectionSettings) -> Result<Way, String> {
        let way = Way {
            endpoint: Endpoint::parse_http(&offer.destination_endpoint, &format!("/v1/{signal}"))?,
            headers: Arc::new(FixedHeaders(header_map(offer.headers.as_ref())?)),
            ..self.way.clone()
        };
        let tls = self.tls.for_other_host(None).with_offered_settings(offer.tls.as_ref())?;
        secured(way, tls.with_offered_certificate(offer.certificate.as_ref())?, offer.proxy.as_ref())
    }
}

impl Routes {
    /// The OpAMP route. An expired certificate would fail every handshake, so it is not presented.
    pub(crate) fn opamp_at(&self, now: SystemTime) -> Arc<Way> {
        let expired = self.fallback.as_ref().filter(|(expires, _)| *expires < now);
        expired.map_or(&self.opamp, |(_, way)| way).clone()
    }

    /// The route for a download. The OpAMP credentials and proxy apply only to the OpAMP server's origin. Blocks.
    pub(crate) fn download(&self, endpoint: Endpoint) -> Result<Way, String> {
        let opamp = Way::clone(&self.opamp_at(SystemTime::now()));
        if opamp.endpoint.trusts(&endpoint) {
            return Ok(Way { endpoint, ..opamp });
        }
        let tls = if opamp.endpoint.host() == endpoint.host() {
            self.tls.clone().with_offered_certificate(None)?
        } else {
            self.local_tls.for_other_host(Some(&self.tls))
        };
        secured(Way { endpoint, headers: Arc::new(FixedHeaders(HeaderMap::new())), ..opamp }, tls, None)
    }
}

/// Sets a route's TLS configuration and proxy, and checks its hosts against the allow list.
fn secured(mut way: Way, tls: Tls, proxy: Option<&wire::ProxyConnectionSettings>) -> Result<Way, String> {
    way.check_host(way.endpoint.host())?;
    way.proxy = None;
    if let Some(offer) = proxy.filter(|offer| !offer.url.is_empty()) {
        let proxy = Proxy::from_url(&offer.url, header_map(offer.connect_headers.as_ref())?)?;
        way.check_host(proxy.address().0)?;
        way.proxy = Some(proxy);
    }
    way.tls = match tls.clone().build() {
        Err(crate::InvalidTls::NoAuthority) if !way.endpoint.is_tls() => TlsSetup::Deferred(tls),
        built => TlsSetup::Built(built.map_err(|error| error.to_string())?),
    };
    Ok(way)
}

/// Errors name the header and never its value.
pub(crate) fn header_map(offered: Option<&wire::Headers>) -> Result<HeaderMap, String> {
    let offered = offered.map(|headers| headers.headers.as_slice()).unwrap_or_default();
    if offered.len() > MAX_HEADERS {
        return Err(format!("more than {MAX_HEADERS} headers"));
    }
    let framing = [header::CONNECTION, header::CONTENT_LENGTH, header::TRANSFER_ENCODING, header::UPGRADE];
    let mut map = HeaderMap::new();
    for wire::Header { key, value } in offered {
        match (HeaderName::try_from(key), HeaderValue::try_from(value)) {
            (Ok(name), Ok(mut value)) if !framing.contains(&name) => {
                value.set_sensitive(true);
                map.append(name, value);
            }
            _ => {
                return Err(format!(
                    "invalid or reserved header {:?}",
                    key.chars().take(64).collect::<String>()
                ));
            }
        }
    }
    Ok(map)
}
