//! Registers handlers with their OpenAPI descriptions, behind one type.
//!
//! axum instantiates a stack of services for each handler type, and for each layer of it rustc proves again that the
//! handler's future is `Send`. Erasing the type first avoids both.

use std::sync::Arc;

use axum::extract::Request;
use axum::handler::Handler;
use axum::response::Response;
use futures_util::future::BoxFuture;
use utoipa::openapi::path::{HttpMethod, Operation};
use utoipa_axum::PathItemExt as _;
use utoipa_axum::router::UtoipaMethodRouter;

/// Like `utoipa_axum::routes!`, for handlers that share a path.
#[macro_export]
macro_rules! routes {
    ($($handler:path),+ $(,)?) => {{
        let mut routes = utoipa_axum::router::UtoipaMethodRouter::<_>::default();
        $(
            let description = utoipa_axum::routes!(@resolve_types $handler : (routes.0));
            routes = $crate::http::route::add(routes, description, $crate::http::route::erase($handler));
        )+
        routes
    }};
}

type ResponseFuture = BoxFuture<'static, Response>;

/// Any handler for the state `S`.
#[derive(Clone)]
pub struct ErasedHandler<S>(Arc<dyn Fn(Request, S) -> ResponseFuture + Send + Sync>);

impl<S: Clone + 'static> Handler<(), S> for ErasedHandler<S> {
    type Future = ResponseFuture;

    fn call(self, request: Request, state: S) -> ResponseFuture {
        self.0(request, state)
    }
}

pub fn erase<T, S>(handler: impl Handler<T, S, Future = ResponseFuture>) -> ErasedHandler<S> {
    ErasedHandler(Arc::new(move |request, state| handler.clone().call(request, state)))
}

pub fn add<S: Clone + Send + Sync + 'static>(
    (schemas, mut paths, mut router): UtoipaMethodRouter<S>,
    (path, operation, methods): (String, Operation, Vec<HttpMethod>),
    handler: ErasedHandler<S>,
) -> UtoipaMethodRouter<S> {
    for method in &methods {
        router = router.on(method.to_method_filter(), handler.clone());
    }
    paths.add_path_operation(path, methods, operation);
    (schemas, paths, router)
}
