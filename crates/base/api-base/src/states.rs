//! OpenAPI enum schemas, with values from `model`. A field references one with `#[schema(value_type)]` but remains a
//! `String`, so that clients can read values added by newer servers.

use utoipa::openapi::RefOr;
use utoipa::openapi::schema::{ObjectBuilder, Schema, Type};

/// Declares OpenAPI enums, each with the values of an expression.
#[macro_export]
macro_rules! publish {
    ($($name:ident = $values:expr,)*) => {$(
        pub enum $name {}

        impl utoipa::ToSchema for $name {}

        impl utoipa::PartialSchema for $name {
            fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::schema::Schema> {
                $crate::states::one_of($values.into_iter().map(String::from).collect())
            }
        }
    )*};
}

pub fn one_of(values: Vec<String>) -> RefOr<Schema> {
    ObjectBuilder::new().schema_type(Type::String).enum_values(Some(values)).into()
}

publish! {
    ActorKind = model::states::ActorKind::ALL,
    AlertChannelKind = model::alert::ChannelKind::ALL,
    AlertRuleName = model::alert::Rule::ALL,
    AlertSeverity = model::alert::Severity::ALL,
    AlertState = model::alert::State::ALL,
    ApiTokenState = model::states::ApiTokenState::ALL,
    ConditionStatus = model::condition::Status::ALL,
    Database = model::states::Database::ALL,
    DeliveryState = model::states::DeliveryState::ALL,
    HoldKind = model::hold::HoldKind::ALL,
    ObjectHealth = model::condition::Health::ALL,
    ObjectKind = model::condition::ObjectKind::ALL,
    Role = model::Role::ALL,
    Severity = model::document::Severity::ALL,
}
