//! The request body sent to a backend: streamed, size-limited, and observable while in transit.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::Instant;

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};

use crate::{BoxError, lock};

/// Upload progress, used to distinguish client faults from backend faults.
#[derive(Clone, Copy)]
pub(super) enum Upload {
    /// Data was last forwarded at this time.
    Sent(Instant),
    /// Waiting for the client since this time.
    Waiting(Instant),
    TooLarge,
    Broken,
}

/// Empty by default.
#[derive(Default)]
pub(super) struct RequestBody {
    source: Option<(Incoming, Arc<Mutex<Upload>>)>,
    remaining: u64,
}

impl RequestBody {
    pub(super) fn new(body: Incoming, limit: u64, now: Instant) -> Self {
        let source = (!body.is_end_stream()).then(|| (body, Arc::new(Mutex::new(Upload::Sent(now)))));
        Self { source, remaining: if limit == 0 { u64::MAX } else { limit } }
    }

    /// `None` for a request without a body.
    pub(super) fn upload(&self) -> Option<Arc<Mutex<Upload>>> {
        self.source.as_ref().map(|(_, upload)| upload.clone())
    }

    pub(super) fn is_too_large(&self) -> bool {
        self.size_hint().lower() > self.remaining
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let Self { source: Some((body, upload)), remaining } = self.get_mut() else {
            return Poll::Ready(None);
        };
        let mut upload = lock(upload);
        if let Upload::Sent(at) = *upload {
            *upload = Upload::Waiting(at);
        }
        let frame =
            ready!(Pin::new(body).poll_frame(cx)).transpose().inspect_err(|_| *upload = Upload::Broken)?;
        let size = frame.as_ref().and_then(Frame::data_ref).map_or(0, |data| data.len() as u64);
        if size > *remaining {
            *upload = Upload::TooLarge;
            return Poll::Ready(Some(Err("request body too large".into())));
        }
        *remaining -= size;
        *upload = Upload::Sent(Instant::now());
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.source.as_ref().is_none_or(|(body, _)| body.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        self.source.as_ref().map_or(SizeHint::with_exact(0), |(body, _)| body.size_hint())
    }
}
