//! Serves the console assets that `build.rs` embeds in the binary. Any other path is a route of the single-page
//! application.

use std::io::Read;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use flate2::bufread::GzDecoder;
use rust_embed::{EmbeddedFile, RustEmbed};
use server_base::http::problem::ApiError;

/// Each file is in gzip format.
#[derive(RustEmbed)]
#[folder = "$CONSOLE_DIST"]
struct Files;

/// The fallback handler for all non-API paths.
pub(super) async fn serve(method: Method, uri: Uri, headers: HeaderMap) -> Response {
    let path = uri.path().trim_start_matches('/');
    // API clients get an error, not an HTML page.
    if path.split('/').next().is_some_and(|first| first.eq_ignore_ascii_case("api")) {
        return ApiError::not_found(format!("resource {} not found", uri.path())).into_response();
    }
    if !matches!(method, Method::GET | Method::HEAD) {
        return ApiError::method_not_allowed().into_response();
    }
    if let Some(asset) = (!path.is_empty()).then(|| Files::get(path)).flatten() {
        return file_response(path, asset, &headers);
    }
    if path.starts_with("assets/") {
        // A page from an older build requested an asset that no longer exists; do not return HTML for it.
        return ApiError::not_found(format!("file {} not found", uri.path())).into_response();
    }
    match Files::get("index.html") {
        Some(index) => file_response("index.html", index, &headers),
        None => StatusCode::NOT_FOUND.into_response(),
    }
}

fn file_response(path: &str, asset: EmbeddedFile, headers: &HeaderMap) -> Response {
    let etag = format!("\"{}\"", hex::encode(&asset.metadata.sha256_hash()[..16]));
    let cache_control = match path.starts_with("assets/") {
        // Vite puts a hash of the content into these names.
        true => "public, max-age=31536000, immutable",
        false => "no-cache",
    };
    let is_cached = headers
        .get_all(header::IF_NONE_MATCH)
        .into_iter()
        .filter_map(|value| value.to_str().ok())
        .any(|list| {
            list.split(',')
                .any(|candidate| candidate.trim().trim_start_matches("W/") == etag || candidate.trim() == "*")
        });
    let mut response = match is_cached {
        true => StatusCode::NOT_MODIFIED.into_response(),
        false => {
            let mut content = Vec::new();
            if let Err(error) = GzDecoder::new(&asset.data[..]).read_to_end(&mut content) {
                return ApiError::internal(&error).into_response();
            }
            Response::new(Body::from(content))
        }
    };
    let response_headers = response.headers_mut();
    response_headers.insert(header::CACHE_CONTROL, HeaderValue::from_static(cache_control));
    if let Ok(etag) = HeaderValue::try_from(etag) {
        response_headers.insert(header::ETAG, etag);
    }
    if let Ok(media_type) = HeaderValue::try_from(media_type(path)) {
        response_headers.insert(header::CONTENT_TYPE, media_type);
    }
    response
}

fn media_type(path: &str) -> String {
    let media_type = mime_guess::from_path(path).first_or_octet_stream();
    if media_type.type_() == "text" { format!("{media_type}; charset=utf-8") } else { media_type.to_string() }
}
