//! The only module that depends on the WebSocket codec: its options, handshake and errors.

use bytes::Bytes;
use http::{Request, Response, header};
use http_body_util::Full;
use yawc::close::CloseCode;
use yawc::frame::Frame;
use yawc::{DeflatePool, Options, Role, WebSocket, WebSocketError};

use super::metered::Metered;
use crate::agent::CloseReason;
use crate::settings::Settings;

/// A WebSocket connection.
pub(super) type Ws = WebSocket<Metered>;

/// Shorter messages are never deflated. Must be at least 1: the codec loops forever on an empty message that is
/// deflated with context takeover.
const DEFLATE_THRESHOLD: usize = 64;

/// Number of idle compressors and decompressors pooled for all connections. Each takes about 300 kB.
const DEFLATE_POOL_SIZE: usize = 32;

/// Size of an idle connection's read and write buffers, in bytes. A heartbeat fits. Larger messages allocate
/// temporarily.
const IDLE_BUFFER_SIZE: usize = 128;

/// The codec's options, and the compressors that all connections share.
#[derive(Debug)]
pub(crate) struct Codec(Options);

impl Codec {
    pub(crate) fn new(settings: &Settings) -> Self {
        Self(options(settings))
    }
}

fn options(settings: &Settings) -> Options {
    // The codec's limits are exclusive.
    let limit = settings.max_message.bytes() + 1;
    let options = if settings.deflate {
        // The preset replaces the whole block, so it comes first.
        Options::default()
            .with_balanced_compression()
            .with_compression_threshold(DEFLATE_THRESHOLD)
            .with_deflate_pool(DeflatePool::new(DEFLATE_POOL_SIZE))
            .with_server_max_window_bits(15)
            .with_client_max_window_bits(15)
            .server_no_context_takeover()
            .client_no_context_takeover()
    } else {
        Options::default().without_compression()
    };
    options
        .with_limits(limit, limit)
        .with_read_buffer_capacity(IDLE_BUFFER_SIZE)
        .with_write_buffer_capacity(IDLE_BUFFER_SIZE)
        // The write buffer shrinks again only after it has passed this boundary.
        .with_backpressure_boundary(IDLE_BUFFER_SIZE)
}

/// A validated handshake.
pub(super) struct Handshake {
    response: Response<Full<Bytes>>,
    accepted: Accepted,
}

/// The negotiated parameters.
pub(super) struct Accepted {
    extensions: Option<String>,
    options: Options,
}

impl Handshake {
    /// Validates the request and builds the response.
    pub(super) fn read<B>(request: &Request<B>, codec: &Codec) -> Result<Self, WebSocketError> {
        let options = codec.0.clone();
        // The codec would take the request's upgrade extension, which must stay with the request. So it gets a copy of
        // the headers, which are all that it reads.
        let mut headers = Request::new(());
        *headers.headers_mut() = request.headers().clone();
        let (response, _) = WebSocket::upgrade_with_options(&mut headers, options.clone())?;
        let (head, _) = response.into_parts();
        let extensions = head.headers.get(header::SEC_WEBSOCKET_EXTENSIONS);
        let extensions = extensions.and_then(|value| value.to_str().ok()).map(str::to_owned);
        let response = Response::from_parts(head, Full::default());
        Ok(Self { response, accepted: Accepted { extensions, options } })
    }

    pub(super) fn accept(self) -> (Response<Full<Bytes>>, Accepted) {
        (self.response, self.accepted)
    }
}

impl Accepted {
    /// Opens the WebSocket on the upgraded stream.
    pub(super) fn open(self, stream: Metered) -> Result<Ws, WebSocketError> {
        WebSocket::from_stream_with_extensions(stream, Role::Server, self.extensions.as_deref(), self.options)
    }
}

/// Builds the close frame for a reason.
pub(super) fn close_frame(reason: CloseReason) -> Frame {
    let (code, text) = match reason {
        CloseReason::GoingAway => (CloseCode::Away, "the server is going away"),
        CloseReason::Policy => (CloseCode::Policy, "invalid credential"),
        CloseReason::NotBinary => (CloseCode::Unsupported, "OpAMP uses binary messages"),
        CloseReason::TooBig => (CloseCode::Size, "the message is too big"),
        CloseReason::Busy => (CloseCode::Again, "the server is overloaded"),
        CloseReason::Replaced => (CloseCode::Policy, "replaced by another connection"),
    };
    Frame::close(code, text)
}
