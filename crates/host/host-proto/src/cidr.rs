//! CIDR blocks without host bits, such as `10.208.4.0/24`, and how the server and hosts divide a network's subnet.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::str::FromStr;

use ipnet::{IpNet, Ipv4Net};
use serde::{Deserialize, Serialize};

/// An invalid CIDR block.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid CIDR {0:?}; use one like 10.208.0.0/12 (host bits must be zero)")]
pub struct InvalidCidr(String);

impl InvalidCidr {
    fn of(text: &str) -> Self {
        Self(text.chars().take(50).collect())
    }
}

/// Parses an IPv4 or IPv6 block. A single address has a full-length prefix.
pub fn parse(text: &str) -> Result<IpNet, InvalidCidr> {
    match text.parse::<IpAddr>().map(IpNet::from).or_else(|_| text.parse::<IpNet>()) {
        Ok(block) if block == block.trunc() => Ok(block),
        _ => Err(InvalidCidr::of(text)),
    }
}

/// An IPv4 block. Unlike an [`Ipv4Net`] it has no host bits, so equal blocks compare and print alike.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct Subnet(Ipv4Net);

impl Subnet {
    /// The block of this length that contains an address. A length above 32 counts as 32.
    pub const fn containing(ip: Ipv4Addr, prefix: u8) -> Self {
        // `Ipv4Net::trunc` is not const.
        let prefix = if prefix > 32 { 32 } else { prefix };
        let mask = !u32::MAX.unbounded_shr(prefix as u32);
        Self(Ipv4Net::new_assert(Ipv4Addr::from_bits(ip.to_bits() & mask), prefix))
    }

    /// The network address.
    pub const fn base(self) -> Ipv4Addr {
        self.0.addr()
    }

    /// The prefix length in bits.
    pub const fn prefix(self) -> u8 {
        self.0.prefix_len()
    }

    /// The network address as an integer.
    pub const fn first(self) -> u32 {
        self.base().to_bits()
    }

    /// The number of addresses.
    pub const fn size(self) -> u64 {
        1 << (32 - self.prefix())
    }

    pub fn contains(self, ip: Ipv4Addr) -> bool {
        self.0.contains(&ip)
    }

    pub fn overlaps(self, other: Self) -> bool {
        self.0.contains(&other.0) || other.0.contains(&self.0)
    }

    /// The bridge's address: the first usable one.
    pub fn gateway(self) -> Ipv4Addr {
        Ipv4Addr::from(self.first().saturating_add(1))
    }

    /// The range from which the engine assigns addresses to foreign containers attached to the network, so that they
    /// never take a replica's address. It is the last quarter, or `None` for fewer than eight addresses.
    pub fn dynamic_range(self) -> Option<Self> {
        (self.size() >= 8).then(|| Self::containing(self.0.broadcast(), self.prefix() + 2))
    }
}

impl FromStr for Subnet {
    type Err = InvalidCidr;

    fn from_str(text: &str) -> Result<Self, InvalidCidr> {
        match parse(text)? {
            IpNet::V4(block) => Ok(Self(block)),
            IpNet::V6(_) => Err(InvalidCidr::of(text)),
        }
    }
}

impl TryFrom<String> for Subnet {
    type Error = InvalidCidr;

    fn try_from(text: String) -> Result<Self, InvalidCidr> {
        text.parse()
    }
}

impl fmt::Display for Subnet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subnet(text: &str) -> Subnet {
        text.parse().unwrap()
    }

    #[test]
    fn a_block_keeps_its_spelling_and_has_no_host_bits() {
        for valid in ["10.208.0.0/12", "0.0.0.0/0", "1.2.3.4/32", "fd00::/8", "::/0", "::1/128"] {
            assert_eq!(parse(valid).unwrap().to_string(), valid);
        }
        assert_eq!(parse("1.2.3.4").unwrap().to_string(), "1.2.3.4/32");
        for bad in [
            "10.208.0.1/12",
            "10.0.0.0/33",
            "fd00::1/8",
            "::/129",
            "",
            "x/8",
            "10.0.0.0/",
            "1.0.0.0/8; flush",
        ] {
            assert!(parse(bad).is_err(), "{bad}");
        }
        assert!("fd00::/8".parse::<Subnet>().is_err());
    }

    #[test]
    fn a_subnet_is_a_string_in_json() {
        assert_eq!(serde_json::to_value(subnet("10.208.4.0/24")).unwrap(), "10.208.4.0/24");
        assert_eq!(serde_json::from_str(r#""10.208.4.0/24""#).ok(), Some(subnet("10.208.4.0/24")));
        assert!(serde_json::from_str::<Subnet>(r#""10.208.4.1/24""#).is_err());
    }

    #[test]
    fn a_subnet_has_a_gateway_and_a_range_for_the_engine() {
        let network = subnet("10.208.4.0/24");
        assert_eq!(network.gateway(), Ipv4Addr::new(10, 208, 4, 1));
        assert_eq!(network.dynamic_range(), Some(subnet("10.208.4.192/26")));
        assert_eq!(subnet("10.0.0.0/29").dynamic_range(), Some(subnet("10.0.0.6/31")));
        assert_eq!(subnet("10.0.0.0/30").dynamic_range(), None);
        assert!(network.overlaps(subnet("10.208.0.0/12")) && subnet("0.0.0.0/0").overlaps(network));
        assert!(!network.overlaps(subnet("10.208.5.0/24")));
        assert!(
            network.contains(Ipv4Addr::new(10, 208, 4, 255))
                && !network.contains(Ipv4Addr::new(10, 208, 5, 0))
        );
    }
}
