//! Varies delays, so that thousands of clients that started together do not keep acting at the same moment.

use std::time::Duration;

pub struct Jitter {
    random: u64,
}

impl Jitter {
    /// Clients with the same `seed` get different jitter if they have different names.
    pub fn new(name: &str, seed: u64) -> Self {
        // FNV-1a.
        let hash = |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        Self { random: name.bytes().fold(seed ^ 0xcbf2_9ce4_8422_2325, hash) }
    }

    /// Between half of `longest` and all of it.
    pub fn up_to(&mut self, longest: Duration) -> Duration {
        longest.mul_f64(0.5 + self.fraction() / 2.0)
    }

    /// Up to half shorter or longer than `average`.
    pub fn around(&mut self, average: Duration) -> Duration {
        average.mul_f64(0.5 + self.fraction())
    }

    fn fraction(&mut self) -> f64 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        f64::from((self.random >> 33) as u32) / f64::from(1_u32 << 31)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nodes_of_a_cluster_spread_evenly() {
        let mut nodes_by_minute = [0; 5];
        for number in 0..5000 {
            let delay = Jitter::new(&format!("node-{number}"), 0).around(Duration::from_secs(300));
            nodes_by_minute[(delay.as_secs() as usize - 150) / 60] += 1;
        }
        assert!(nodes_by_minute.iter().all(|nodes| (800..1200).contains(nodes)), "{nodes_by_minute:?}");
    }
}
