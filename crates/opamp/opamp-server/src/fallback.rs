//! Requests for other paths on the server's own listener, such as package downloads.

use std::future::Future;
use std::io;
use std::pin::Pin;

use bytes::Bytes;
use http::{Response, request};
use http_body_util::combinators::UnsyncBoxBody;

/// The streamed body of a fallback's response: see [`crate::Server::set_fallback`].
pub type FallbackBody = UnsyncBoxBody<Bytes, io::Error>;

type ResponseFuture = Pin<Box<dyn Future<Output = Response<FallbackBody>> + Send>>;

/// A path prefix and its handler.
pub(crate) struct Fallback {
    pub(crate) prefix: String,
    pub(crate) respond: Box<dyn Fn(request::Parts) -> ResponseFuture + Send + Sync>,
}
