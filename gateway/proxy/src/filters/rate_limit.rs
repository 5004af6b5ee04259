//! Limits the requests of each client of a route, on this node.

use std::{collections::HashMap, net::IpAddr, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;
use trireme_gateway_rules::table::RateLimit;
use trireme_primitives::ip_cidr::IpCidr;

/// More clients than this within the time of a limit are refused. They need 8 MiB.
const MAX_CLIENTS: usize = 100_000;
/// One subscriber usually has all addresses of such a range.
const IPV6_CLIENT_BITS: u8 = 64;

#[derive(Default)]
pub struct Clients(Mutex<HashMap<IpAddr, Usage>>);

struct Usage {
    /// For each rate, when the client's requests would be done if they had come at that rate.
    caught_up: [Instant; 2],
    running: u32,
}

/// A request that counts as running.
pub struct Running {
    clients: Arc<Clients>,
    client: IpAddr,
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(usage) = self.clients.0.lock().get_mut(&self.client) {
            usage.running -= 1;
        }
    }
}

impl Clients {
    /// The error is the code of the response, if the limit sets one.
    pub fn admit(self: &Arc<Self>, limit: &RateLimit, address: IpAddr, now: Instant) -> Result<Running, Option<u16>> {
        let [above_rate, above_concurrency] = limit.codes;
        let client = IpCidr::new(address, IPV6_CLIENT_BITS).map_or(address, IpCidr::first);
        let mut clients = self.0.lock();
        if clients.len() >= MAX_CLIENTS && !clients.contains_key(&client) {
            return Err(above_rate);
        }
        let usage = clients.entry(client).or_insert(Usage { caught_up: [now; 2], running: 0 });
        if limit.concurrent > 0 && usage.running >= limit.concurrent {
            return Err(above_concurrency);
        }
        let mut caught_up = usage.caught_up;
        let rates = [(limit.per_second, Duration::from_secs(1)), (limit.per_minute, Duration::from_secs(60))];
        for ((requests, period), time) in rates.into_iter().zip(&mut caught_up).filter(|((requests, _), _)| *requests > 0) {
            if time.saturating_duration_since(now) > period.saturating_mul(limit.burst_factor) {
                return Err(above_rate);
            }
            *time = now.max(*time) + period / requests;
        }
        *usage = Usage { caught_up, running: usage.running + 1 };
        Ok(Running { clients: self.clone(), client })
    }

    pub fn forget_idle(&self, now: Instant) {
        let mut clients = self.0.lock();
        clients.retain(|_, usage| usage.running > 0 || usage.caught_up.iter().any(|time| *time > now));
        clients.shrink_to_fit();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_gets_its_burst_and_then_its_rate() {
        let clients = Arc::new(Clients::default());
        let limit = RateLimit { per_second: 2, burst_factor: 5, ..RateLimit::default() };
        let start = Instant::now();
        let admitted = |address: &str, seconds: u64| {
            let now = start + Duration::from_secs(seconds);
            (0..100).filter_map(|_| clients.admit(&limit, address.parse().unwrap(), now).ok()).count()
        };
        assert_eq!([admitted("192.0.2.1", 0), admitted("192.0.2.2", 0), admitted("192.0.2.1", 3)], [11, 11, 6]);
        assert_eq!([admitted("2001:db8::1", 0), admitted("2001:db8::2", 0), admitted("2001:db8:1::1", 0)], [11, 0, 11]);
        clients.forget_idle(start + Duration::from_secs(6));
        assert_eq!(clients.0.lock().len(), 1);
    }
}
