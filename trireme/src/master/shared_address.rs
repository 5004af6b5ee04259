//! Decides which master answers at the address that all of them share.
//!
//! A key in the store names the holder. Only the leader takes the address, when there is no holder or the holder is silent. So
//! the address stays where it is when the leadership moves, and a master that is cut off never takes it. The holder checks with a
//! quorum every second that it still is, and its kernel drops the address if it does not.

use std::{convert::Infallible, time::Duration};

use anyhow::{Context, Result};
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};
use trireme_consensus::Consensus;
use trireme_network::load_balancer::SharedAddress;
use trireme_primitives::member::MemberId;
use trireme_storage::{
    model::{Compare, KeyRange, Operation, RangeRequest, Revision, Transaction},
    store::Store,
};
use trireme_transport::{serve::Gate, tcp::Listener};

use crate::settings::MasterSettings;

const KEY: &str = "/registry/masteraddress/holder";
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// Each move breaks the open connections, so a holder that is only slow must keep the address.
const SILENCE_LIMIT: Duration = Duration::from_secs(1);
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
const STORE_TIMEOUT: Duration = Duration::from_secs(2);
/// With how many renewals a new holder announces the address. The kernel of the former one may answer for that long, too.
const FIRST_ANNOUNCEMENTS: u32 = 6;
const RENEWALS_PER_LATER_ANNOUNCEMENT: u32 = 10;
/// For connections whose handshake has begun.
const HANDSHAKE_PAUSE: Duration = Duration::from_millis(100);

pub struct SharedAddressKeeper {
    address: SharedAddress,
    gates: Vec<Gate>,
}

/// The content of the key.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Claim {
    holder: Option<MemberId>,
    revision: Revision,
}

enum VirtualIpRole {
    /// Another master is named, and was last heard at this time.
    Watching {
        claim: Claim,
        heard_at: Instant,
    },
    Holding {
        renewals: u32,
        due: Instant,
    },
}

impl SharedAddressKeeper {
    /// `None` if the masters share no address.
    pub async fn open(settings: &MasterSettings, api: &[Listener]) -> Result<Option<Self>> {
        let Some(shared) = settings.shared_address else { return Ok(None) };
        let is_served = settings.listen_api.iter().any(|address| address.ip().is_unspecified());
        anyhow::ensure!(is_served, "--shared-address needs a --listen-api for all addresses, such as 0.0.0.0:6443");
        let address = SharedAddress::open(settings.advertise_api.ip(), shared).await.context("--shared-address")?;
        address.give_up().await?;
        Ok(Some(Self { address, gates: api.iter().map(Gate::of).collect::<Result<_, _>>()? }))
    }

    pub async fn run(&self, consensus: &Consensus, is_serving: impl Fn() -> bool) -> Infallible {
        let mut state = VirtualIpRole::Watching { claim: Claim::default(), heard_at: Instant::now() };
        let mut last_failure = String::new();
        loop {
            let stepped = timeout(STORE_TIMEOUT, self.step(consensus, &mut state, is_serving())).await;
            let failure =
                stepped.context("no quorum responds").flatten().err().map(|error| format!("{error:#}")).unwrap_or_default();
            if !failure.is_empty() && failure != last_failure {
                warn!("failed to maintain the virtual IP; retrying: {failure}");
            }
            last_failure = failure;
            sleep(CHECK_INTERVAL).await;
        }
    }

    async fn step(&self, consensus: &Consensus, state: &mut VirtualIpRole, is_serving: bool) -> Result<()> {
        let own = consensus.member_id();
        let claim = read(consensus).await?;
        if claim.holder == Some(own) && is_serving {
            return self.hold(consensus, state).await;
        }
        if matches!(state, VirtualIpRole::Holding { .. }) {
            self.address.give_up().await?;
            info!("released the virtual IP");
        }
        if claim.holder == Some(own) {
            *state = VirtualIpRole::Watching { claim, heard_at: Instant::now() };
            return replace(consensus, claim, Operation::delete(KEY)).await;
        }
        // Followers probe too, so that a new leader knows at once whether the holder died with the old one.
        let responds = async |holder| matches!(timeout(PROBE_TIMEOUT, consensus.peer_status(holder)).await, Ok(Ok(_)));
        let heard_at = match (&*state, claim.holder) {
            (VirtualIpRole::Watching { claim: known, heard_at }, Some(holder)) if *known == claim && !responds(holder).await => {
                *heard_at
            }
            _ => Instant::now(),
        };
        *state = VirtualIpRole::Watching { claim, heard_at };
        let is_vacant = claim.holder.is_none() || heard_at.elapsed() >= SILENCE_LIMIT;
        if is_vacant && is_serving && consensus.leadership_now().leading().is_some() {
            replace(consensus, claim, Operation::put(KEY, own.to_string())).await?;
            return self.hold(consensus, state).await;
        }
        Ok(())
    }

    async fn hold(&self, consensus: &Consensus, state: &mut VirtualIpRole) -> Result<()> {
        let renewals = match *state {
            VirtualIpRole::Holding { due, .. } if Instant::now() < due => return Ok(()),
            VirtualIpRole::Holding { renewals, .. } => renewals,
            VirtualIpRole::Watching { .. } => 0,
        };
        consensus.read_barrier().await?;
        if read(consensus).await?.holder != Some(consensus.member_id()) {
            return Ok(());
        }
        *state = VirtualIpRole::Holding { renewals: renewals + 1, due: Instant::now() + RENEWAL_INTERVAL };
        self.address.hold().await?;
        if renewals < FIRST_ANNOUNCEMENTS || renewals.is_multiple_of(RENEWALS_PER_LATER_ANNOUNCEMENT) {
            self.address.announce()?;
        }
        if renewals == 0 {
            info!("acquired the virtual IP");
        }
        Ok(())
    }

    /// New clients wait from now on, until the address has moved or this master has stopped.
    pub async fn hold_back_new_clients(&self) {
        if let Err(error) = self.gates.iter().try_for_each(Gate::ignore_new_connections) {
            warn!(%error, "failed to hold back new clients; they are refused until the virtual IP has moved");
        }
        sleep(HANDSHAKE_PAUSE).await;
    }

    /// Lets the leader take the address at once. [`SharedAddressKeeper::run`] must have ended.
    pub async fn hand_over(self, consensus: &Consensus) {
        let handing = async {
            self.address.give_up().await?;
            let claim = read(consensus).await?;
            if claim.holder == Some(consensus.member_id()) {
                replace(consensus, claim, Operation::delete(KEY)).await
            } else {
                Ok(())
            }
        };
        if let Err(error) = timeout(STORE_TIMEOUT, handing).await.context("no quorum responds").flatten() {
            warn!("failed to hand over the virtual IP; it moves in a second: {error:#}");
        }
    }
}

/// As this master knows it.
async fn read(store: &Consensus) -> Result<Claim> {
    let found = store.range(RangeRequest::new(KeyRange::One(KEY.into()))).await?.key_values.pop();
    Ok(found.map(|one| Claim { holder: parse_holder(&one.value), revision: one.mod_revision }).unwrap_or_default())
}

/// Does nothing if another master was faster.
async fn replace(store: &Consensus, claim: Claim, operation: Operation) -> Result<()> {
    let compares = vec![Compare::mod_revision(KEY, claim.revision)];
    store.transact_exempt_from_limit(Transaction { compares, success: vec![operation], ..Transaction::default() }).await?;
    Ok(())
}

fn parse_holder(value: &[u8]) -> Option<MemberId> {
    std::str::from_utf8(value).ok()?.parse().ok()
}
