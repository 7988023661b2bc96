//! Closed sets of names, such as states and kinds. Each is defined once with `states!`, here or beside its logic, and
//! the API crates publish it in the OpenAPI document, from which the console's types are generated.

/// Defines enums whose variants have names in the API.
#[macro_export]
macro_rules! states {
    ($($(#[$meta:meta])* pub enum $name:ident { $($(#[$variant_meta:meta])* $variant:ident = $text:literal,)* })*) => {$(
        $(#[$meta])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum $name {
            $($(#[$variant_meta])* #[doc = concat!("`", $text, "`")] $variant,)*
        }

        impl $name {
            /// Every value, in the order of definition.
            pub const ALL: [Self; [$($text),*].len()] = [$(Self::$variant),*];

            /// The name in the API.
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $text,)* }
            }

            /// The value with this name.
            pub fn of(name: &str) -> Option<Self> {
                Self::ALL.into_iter().find(|value| value.as_str() == name)
            }
        }

        impl From<$name> for String {
            fn from(value: $name) -> Self {
                value.as_str().to_owned()
            }
        }
    )*};
}

/// Like `states!`, and serde uses the same names.
#[macro_export]
macro_rules! stored_states {
    ($($(#[$meta:meta])* pub enum $name:ident { $($(#[$variant_meta:meta])* $variant:ident = $text:literal,)* })*) => {
        $crate::states! {$(
            $(#[$meta])*
            #[derive(serde::Serialize, serde::Deserialize)]
            pub enum $name { $($(#[$variant_meta])* #[serde(rename = $text)] $variant = $text,)* }
        )*}
    };
}

states! {
    /// The type of an attribute's value.
    pub enum AttributeType {
        String = "string",
        Bool = "bool",
        Int = "int",
        Double = "double",
        Bytes = "bytes",
        Array = "array",
        Map = "map",
        Empty = "empty",
    }

    /// What kind of actor changed something.
    pub enum ActorKind {
        /// A person.
        User = "user",
        /// A program with an API token.
        Token = "token",
        /// The server itself, or someone with access to its machine.
        System = "system",
    }

    /// Whether an API token works.
    pub enum ApiTokenState {
        Valid = "valid",
        Expired = "expired",
        Revoked = "revoked",
        /// Its owner is disabled, or must sign in through the identity provider again.
        Suspended = "suspended",
    }

    /// The progress of a webhook delivery.
    pub enum DeliveryState {
        Pending = "pending",
        Delivered = "delivered",
        Failed = "failed",
    }

    /// A server's database backend.
    pub enum Database {
        Sqlite = "sqlite",
        Postgresql = "postgresql",
    }
}
