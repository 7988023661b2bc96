//! Random bytes from the operating system, and secrets generated from them.

use std::io;

use crate::simulation::Simulation;

/// `N` random bytes. Fails only where the system has no source of randomness.
pub fn bytes<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    fill(&mut bytes)?;
    Ok(bytes)
}

/// Fills a buffer with random bytes.
pub fn fill(bytes: &mut [u8]) -> io::Result<()> {
    match Simulation::current() {
        Some(simulation) => simulation.fill(bytes),
        None => getrandom::fill(bytes).map_err(io::Error::other)?,
    }
    Ok(())
}

/// Returns a roughly uniform number below `below`, for jitter. Returns 0 if the RNG fails.
pub fn number(below: u64) -> u64 {
    bytes().map_or(0, |random| u64::from_le_bytes(random) % below.max(1))
}

/// Excludes easily confused characters: i, l, o, 0 and 1.
const PASSWORD_ALPHABET: &[u8; 32] = b"abcdefghjkmnpqrstuvwxyz23456789A";

/// Generates a typeable password: four groups of five characters, 100 bits.
pub fn password() -> io::Result<String> {
    let random = bytes::<20>()?;
    let letters: Vec<char> =
        random.iter().map(|byte| char::from(PASSWORD_ALPHABET[usize::from(byte % 32)])).collect();
    Ok(letters.chunks(5).map(|group| group.iter().collect::<String>()).collect::<Vec<_>>().join("-"))
}

/// A session's secret: `mss_` and 64 hexadecimal digits.
pub fn session_secret() -> io::Result<String> {
    Ok(format!("mss_{}", hex::encode(bytes::<32>()?)))
}
