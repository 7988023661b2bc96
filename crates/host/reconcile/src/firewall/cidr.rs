//! CIDR blocks such as `10.208.4.0/24`. They are validated when parsed, so no other text can reach a table.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// An invalid CIDR block.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid CIDR `{0}`; use one like 10.208.4.0/24 (host bits must be zero)")]
pub struct InvalidCidr(String);

/// An IPv4 or IPv6 CIDR block. A single address has a full-length prefix.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Cidr {
    V4(Subnet),
    V6 {
        /// First address.
        base: Ipv6Addr,
        /// Prefix length.
        prefix: u8,
    },
}

/// An IPv4 CIDR block.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Subnet {
    base: Ipv4Addr,
    prefix: u8,
}

impl Subnet {
    /// Creates the block `base/prefix`.
    ///
    /// # Errors
    /// If the prefix exceeds 32 bits or `base` has host bits set.
    pub fn new(base: Ipv4Addr, prefix: u8) -> Result<Self, InvalidCidr> {
        let block = Self { base, prefix };
        if prefix > 32 || block.masked(base) != base.to_bits() {
            return Err(InvalidCidr(format!("{base}/{prefix}")));
        }
        Ok(block)
    }

    /// Returns the network address.
    pub fn base(self) -> Ipv4Addr {
        self.base
    }

    pub fn prefix(self) -> u8 {
        self.prefix
    }

    /// Whether the block contains `ip`.
    pub fn contains(self, ip: Ipv4Addr) -> bool {
        self.masked(ip) == self.base.to_bits()
    }

    /// Returns the last quarter of the block, if that has more than one address.
    pub fn last_quarter(self) -> Option<Self> {
        let prefix = self.prefix.checked_add(2).filter(|prefix| *prefix < 32)?;
        let offset = 3_u32.checked_shl(u32::from(32 - prefix))?;
        Some(Self { base: Ipv4Addr::from(self.base.to_bits() | offset), prefix })
    }

    fn masked(self, ip: Ipv4Addr) -> u32 {
        ip.to_bits() & u32::MAX.checked_shl(u32::from(32 - self.prefix.min(32))).unwrap_or(0)
    }
}

impl FromStr for Subnet {
    type Err = InvalidCidr;

    fn from_str(text: &str) -> Result<Self, InvalidCidr> {
        match text.parse()? {
            Cidr::V4(subnet) => Ok(subnet),
            Cidr::V6 { .. } => Err(InvalidCidr(text.to_owned())),
        }
    }
}

impl FromStr for Cidr {
    type Err = InvalidCidr;

    fn from_str(text: &str) -> Result<Self, InvalidCidr> {
        let bad = || InvalidCidr(text.chars().take(50).collect());
        let (base, prefix) = match text.split_once('/') {
            Some((base, prefix)) => (base, Some(prefix.parse::<u8>().map_err(|_| bad())?)),
            None => (text, None),
        };
        match base.parse().map_err(|_| bad())? {
            IpAddr::V4(base) => Subnet::new(base, prefix.unwrap_or(32)).map(Self::V4).map_err(|_| bad()),
            IpAddr::V6(base) => {
                let prefix = prefix.unwrap_or(128);
                let host = u128::MAX.checked_shr(u32::from(prefix)).unwrap_or(0);
                if prefix > 128 || base.to_bits() & host != 0 {
                    Err(bad())
                } else {
                    Ok(Self::V6 { base, prefix })
                }
            }
        }
    }
}

impl fmt::Display for Subnet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.base, self.prefix)
    }
}

impl fmt::Display for Cidr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::V4(subnet) => subnet.fmt(f),
            Self::V6 { base, prefix } => write!(f, "{base}/{prefix}"),
        }
    }
}

impl Serialize for Subnet {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Subnet {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_cidr_strictly() {
        for valid in ["10.208.0.0/12", "0.0.0.0/0", "1.2.3.4/32", "fd00::/8", "::/0", "::1/128"] {
            assert_eq!(valid.parse::<Cidr>().map(|block| block.to_string()), Ok(valid.to_owned()));
        }
        assert_eq!("1.2.3.4".parse::<Cidr>().map(|block| block.to_string()), Ok("1.2.3.4/32".to_owned()));
        for bad in [
            "10.208.0.1/12",
            "10.0.0.0/33",
            "fd00::1/8",
            "::/129",
            "",
            "x/8",
            "10.0.0.0/",
            "1.2.3.4/8; flush",
        ] {
            assert!(bad.parse::<Cidr>().is_err(), "{bad}");
        }
        assert!("fd00::/8".parse::<Subnet>().is_err());
        let range: Subnet = "10.208.0.0/12".parse().unwrap();
        assert!(range.contains(Ipv4Addr::new(10, 223, 255, 255)));
        assert!(!range.contains(Ipv4Addr::new(10, 224, 0, 0)));
        let all: Subnet = "0.0.0.0/0".parse().unwrap();
        assert!(all.contains(Ipv4Addr::BROADCAST));
    }
}
