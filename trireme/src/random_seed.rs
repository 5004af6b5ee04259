//! Seeds for the random numbers of the parts of this process.

use uuid::Uuid;

/// A seed that nobody can guess.
pub fn random_seed() -> [u8; 32] {
    let first = Uuid::new_v4();
    let second = Uuid::new_v4();
    let mut seed = [0; 32];
    seed[..16].copy_from_slice(first.as_bytes());
    seed[16..].copy_from_slice(second.as_bytes());
    seed
}

/// A seed for what nobody would want to guess, such as delays.
pub fn short_seed() -> u64 {
    Uuid::new_v4().as_u64_pair().0
}
