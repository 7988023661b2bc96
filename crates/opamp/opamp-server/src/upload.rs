//! POST requests for another path on the server's own listener, such as the agents' own telemetry.

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, Method, Request, Response, StatusCode};
use http_body_util::Full;

use crate::budget::Reservation;
use crate::handler::Handler;
use crate::server::Shared;
use crate::service::{PROTOBUF, text};

/// The status and message with which an upload is refused.
pub type UploadRefusal = (StatusCode, &'static str);

/// Takes the decompressed body of an upload: see [`crate::Server::set_upload`].
pub type UploadSink = Box<dyn FnOnce(Bytes) -> Result<(), UploadRefusal> + Send>;

type Accept<H> = dyn Fn(&crate::Server<H>, &HeaderMap) -> Result<UploadSink, UploadRefusal> + Send + Sync;

/// A path and its handler.
pub(crate) struct Upload<H: Handler> {
    pub(crate) path: String,
    pub(crate) limit: usize,
    pub(crate) accept: Box<Accept<H>>,
}

pub(crate) async fn receive<H, B>(
    shared: &Arc<Shared<H>>,
    upload: &Upload<H>,
    request: Request<B>,
) -> Response<Full<Bytes>>
where
    H: Handler,
    B: http_body::Body<Data = Bytes> + Unpin,
    B::Error: std::fmt::Display,
{
    let (head, body) = request.into_parts();
    if head.method != Method::POST {
        let mut response = text(StatusCode::METHOD_NOT_ALLOWED, "use POST".into());
        response.headers_mut().insert(http::header::ALLOW, http::HeaderValue::from_static("POST"));
        return response;
    }
    let sink = match (upload.accept)(&crate::Server::from_shared(shared.clone()), &head.headers) {
        Ok(sink) => sink,
        Err((status, message)) => return text(status, message.into()),
    };
    let mut reservation = Reservation::empty(shared.budget.clone());
    match crate::http::read(&head.headers, body, upload.limit, &mut reservation).await.map(sink) {
        Ok(Ok(())) => {
            let mut response = Response::default();
            response.headers_mut().insert(http::header::CONTENT_TYPE, PROTOBUF);
            response
        }
        Ok(Err((status, message))) => text(status, message.into()),
        Err(response) => *response,
    }
}
