//! Resolves names outside of the cluster with the servers for their domain, or with the servers in the node's `resolv.conf`.

mod cache;
mod exchange;
mod question;
mod resolv_conf;
mod response;
mod upstream;

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    io,
    net::{IpAddr, SocketAddr},
    path::Path,
    sync::Arc,
    time::Duration,
};

use hickory_proto::rr::{Name, RecordType};
use parking_lot::{Mutex, RwLock};
use rand::{Rng, SeedableRng, rngs::StdRng};
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};
use trireme_containers::resolv_conf::read_resolv_conf;

use self::{exchange::ask, upstream::Upstream};
pub use self::{question::Question, response::Response};

/// How many different questions wait for servers at the same time. Each has its own socket, and the node agent may have only 1024
/// open files.
const MAX_QUESTIONS_IN_FLIGHT: usize = 300;
/// How often `resolv.conf` is read.
const RELOAD_INTERVAL: Duration = Duration::from_secs(5);
/// How often servers that do not answer are tested for a loop.
const LOOP_TEST_INTERVAL: Duration = Duration::from_secs(60);
/// How long the test for a loop waits for its own question.
const LOOP_TEST_TIMEOUT: Duration = Duration::from_secs(3);

/// The response to a shared question; `None` if no server responds.
type Shared = Option<Arc<Response>>;

pub struct Forwarder {
    upstream: RwLock<Arc<Upstream>>,
    /// The longest domains come first.
    by_domain: RwLock<Vec<(Name, Arc<Upstream>)>>,
    in_flight: Mutex<HashMap<Question, watch::Receiver<Option<Shared>>>>,
    /// The names of questions that this server must never get itself.
    loop_tests: Mutex<HashSet<Name>>,
    random: Mutex<StdRng>,
}

impl Forwarder {
    pub fn new(seed: [u8; 32]) -> Arc<Forwarder> {
        Arc::new(Forwarder {
            upstream: RwLock::default(),
            by_domain: RwLock::default(),
            in_flight: Mutex::default(),
            loop_tests: Mutex::default(),
            random: Mutex::new(StdRng::from_seed(seed)),
        })
    }

    /// The response, if it is remembered.
    pub fn cached(&self, question: &Question) -> Option<Arc<Response>> {
        self.upstream_for(question).cache.lock().get(question, Instant::now())
    }

    fn upstream_for(&self, question: &Question) -> Arc<Upstream> {
        let own = self.by_domain.read().iter().find(|(domain, _)| question.is_below(domain)).map(|(_, it)| it.clone());
        own.unwrap_or_else(|| self.upstream.read().clone())
    }

    /// Asks the servers, or waits for the response to the same question of another client. `None` if no server responds, or too
    /// many questions wait.
    pub async fn resolve(self: &Arc<Self>, question: Question) -> Option<Arc<Response>> {
        let mut response = self.share(&question)?;
        match response.wait_for(Option::is_some).await {
            Ok(response) => response.clone().flatten(),
            Err(_) => {
                // The task has panicked. The next client asks again.
                self.in_flight.lock().remove(&question);
                None
            }
        }
    }

    fn share(self: &Arc<Self>, question: &Question) -> Option<watch::Receiver<Option<Shared>>> {
        let mut in_flight = self.in_flight.lock();
        if let Some(response) = in_flight.get(question) {
            return Some(response.clone());
        }
        // The response may have arrived since the caller looked for it.
        if let Some(response) = self.cached(question) {
            return Some(watch::channel(Some(Some(response))).1);
        }
        if in_flight.len() >= MAX_QUESTIONS_IN_FLIGHT {
            return None;
        }
        let (sender, receiver) = watch::channel(None);
        in_flight.insert(question.clone(), receiver.clone());
        let forwarder = self.clone();
        let question = question.clone();
        tokio::spawn(async move {
            let upstream = forwarder.upstream_for(&question);
            let response = upstream.ask(&question, &forwarder.random).await.map(Arc::new);
            // In this order, so that no client asks again in between.
            if let Some(response) = &response {
                upstream.cache.lock().insert(question.clone(), response.clone(), Instant::now());
            }
            forwarder.in_flight.lock().remove(&question);
            sender.send_replace(Some(response));
        });
        Some(receiver)
    }

    /// Uses these servers from now on, and forgets the responses of the others: another network may have other names.
    pub fn set_servers(&self, servers: impl IntoIterator<Item = SocketAddr>) {
        *self.upstream.write() = Arc::new(Upstream::new(servers));
    }

    /// These servers get the questions for their domains, instead of the node's servers.
    pub fn set_domain_servers(&self, domains: &BTreeMap<String, Vec<SocketAddr>>) {
        let upstream = |(domain, servers): (&String, &Vec<SocketAddr>)| {
            Some((Name::from_ascii(format!("{domain}.")).ok()?, Arc::new(Upstream::new(servers.iter().copied()))))
        };
        let mut by_domain: Vec<_> = domains.iter().filter_map(upstream).collect();
        by_domain.sort_by_key(|(domain, _)| std::cmp::Reverse(domain.num_labels()));
        *self.by_domain.write() = by_domain;
    }

    /// Uses the servers of a `resolv.conf`, and follows its changes. This server listens on `own_addresses`. Never returns.
    pub async fn follow_resolv_conf(self: &Arc<Self>, path: &Path, own_addresses: impl Fn() -> Vec<IpAddr>) {
        let mut known = None;
        let mut last_test = Instant::now();
        loop {
            let own = own_addresses();
            let target = path.to_owned();
            let read = trireme_system::spawn_blocking(move || read_resolv_conf(&target)).await;
            let text = read.unwrap_or_else(|error| Err(io::Error::other(error))).map_err(|error| error.to_string());
            let is_changed = known.as_ref() != Some(&(text.clone(), own.clone()));
            if is_changed {
                self.apply(path, text.as_deref(), &own);
                known = Some((text, own));
            }
            if is_changed || last_test.elapsed() > LOOP_TEST_INTERVAL {
                last_test = Instant::now();
                tokio::spawn(self.clone().test_for_loops());
            }
            tokio::time::sleep(RELOAD_INTERVAL).await;
        }
    }

    fn apply(self: &Arc<Self>, path: &Path, text: Result<&str, &String>, own: &[IpAddr]) {
        let path = path.display();
        let mut servers = resolv_conf::servers(text.unwrap_or_default());
        let listed = servers.len();
        servers.retain(|server| !own.contains(&server.ip()));
        match text {
            Err(error) => tracing::warn!(%path, error, "failed to read the node's DNS servers; only cluster names will resolve"),
            Ok(_) if listed == 0 => tracing::warn!(%path, "the node has no DNS servers; only cluster names will resolve"),
            Ok(_) if servers.is_empty() => {
                tracing::warn!(%path, "the node's only DNS server is this one; only cluster names will resolve");
            }
            Ok(_) => tracing::info!(%path, ?servers, "forwarding names outside of the cluster"),
        }
        self.set_servers(servers);
    }

    /// Sends each server that is not known to work a question with a random name. A server that forwards it to this one would do
    /// so with all others.
    pub async fn test_for_loops(self: Arc<Self>) {
        let mut all = self.by_domain.read().clone();
        all.push((Name::root(), self.upstream.read().clone()));
        futures::future::join_all(all.iter().map(|(domain, upstream)| self.test_servers(domain, upstream))).await;
    }

    async fn test_servers(&self, domain: &Name, upstream: &Upstream) {
        for server in upstream.servers.iter().filter(|server| !server.is_working()) {
            let random = self.random.lock().next_u64();
            let name = Name::from_ascii(format!("{}.{}", random >> 32, random & u64::from(u32::MAX)));
            let Ok(name) = name.and_then(|name| name.append_domain(domain)) else { continue };
            self.loop_tests.lock().insert(name.clone());
            // CoreDNS asks for the same type, as nobody else does.
            let question = Question::plain(&name, RecordType::HINFO);
            let _ = timeout(LOOP_TEST_TIMEOUT, ask(server.address, &question, [random as u16, (random >> 16) as u16])).await;
            let is_looping = !self.loop_tests.lock().remove(&name);
            if server.set_looping(is_looping) && is_looping {
                tracing::error!(
                    server = %server.address,
                    "this DNS server forwards to the cluster's DNS server, which is a loop; it is not used"
                );
            }
        }
    }

    /// Whether a question comes from [`Self::test_for_loops`].
    pub fn is_loop(&self, name: &Name, kind: RecordType) -> bool {
        kind == RecordType::HINFO && self.loop_tests.lock().remove(name)
    }
}
