//! The trust policy, and the names of trust states in the database and the API.

use serde::{Deserialize, Serialize};

use crate::{Attributes, Selector};

macro_rules! named {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident = $text:literal,)* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
        pub enum $name {
            $($(#[$variant_doc])* #[serde(rename = $text)] $variant,)*
        }

        impl $name {
            /// Its name.
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $text,)* }
            }

            /// The value of a name.
            pub fn parse(text: &str) -> Option<Self> {
                [$(Self::$variant),*].into_iter().find(|one| one.as_str() == text)
            }
        }
    };
}

named! {
    /// Whether an agent is trusted.
    Approval {
        /// It may report, and receives nothing.
        Pending = "pending",
        /// It is managed.
        Approved = "approved",
        /// It was refused while pending.
        Rejected = "rejected",
        /// Its access was withdrawn.
        Revoked = "revoked",
    }
}

named! {
    /// How an agent enrolled.
    Origin {
        /// With an enrolment token.
        Token = "token",
        /// With a client certificate from a bootstrap CA.
        Bootstrap = "bootstrap",
        /// Without a credential.
        Anonymous = "anonymous",
    }
}

named! {
    /// The kind of a per-agent credential.
    Kind {
        /// A TLS client certificate.
        Certificate = "certificate",
        /// A bearer token.
        Token = "token",
    }
}

/// Who may connect and what is issued. Stored as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Policy {
    /// Agents without a credential may connect and wait for approval.
    pub trust_on_first_use: bool,
    /// New authenticated agents wait for approval too.
    pub require_approval: bool,
    /// What every approved agent is offered (registration on first use).
    pub issue: Option<Kind>,
    /// Lifetime of issued credentials.
    pub lifetime_seconds: u64,
    /// PEM of the CAs whose client certificates may enrol agents.
    pub bootstrap_ca: String,
    /// Auto-approval rules.
    pub rules: Vec<Rule>,
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            trust_on_first_use: false,
            require_approval: false,
            issue: None,
            lifetime_seconds: 90 * 86_400,
            bootstrap_ca: String::new(),
            rules: Vec::new(),
        }
    }
}

/// Approves matching agents and their CSRs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    /// Unique among the rules.
    pub name: String,
    /// Only agents that enrolled this way.
    pub origin: Origin,
    /// A selector over reported attributes.
    pub selector: String,
}

impl Rule {
    /// Whether it approves such an agent.
    pub fn matches(&self, origin: Origin, attributes: &Attributes) -> bool {
        origin == self.origin
            && Selector::parse(&self.selector).is_ok_and(|selector| selector.matches(attributes))
    }
}
