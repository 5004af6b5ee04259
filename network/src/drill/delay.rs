//! Delays the packets that the rules of a drill have marked. They make a detour from the node's interface through a TAP device,
//! from which the agent returns them later. Many kernels have no `netem`.

use std::{net::IpAddr, time::Duration};

use tokio_util::task::AbortOnDropHandle;
use trireme_containers::network::NetworkError;
use trireme_transport::delay_line;
use tun_rs::{DeviceBuilder, Layer};

use crate::{addresses, interfaces, netlink::Netlink, nft};

/// The bit in the mark of the packets to delay. A packet that returns from the TAP device has no mark.
pub const DELAYED: u32 = 0x4000_0000;
const TABLE: &str = "trireme-drill";
const DEVICE: &str = "trireme-delay";
/// Distinguishes the frames that the TAP device sends by itself from the frames that take the detour.
const DEVICE_MAC: [u8; 6] = [0x02, 0x74, 0x72, 0, 0, 0];

/// Delays marked packets until it is dropped.
pub struct Detour {
    _line: AbortOnDropHandle<()>,
}

impl Detour {
    pub async fn start(node_address: IpAddr, delay: Duration) -> Result<Self, NetworkError> {
        let (uplink, mtu) = find_interface(node_address).await?;
        let builder = DeviceBuilder::new().name(DEVICE).layer(Layer::L2).mac_addr(DEVICE_MAC).mtu(mtu);
        let tap = builder.build_async().map_err(NetworkError::io("cannot create a TAP device"))?;
        nft::run(&rules(&uplink)).await?;
        let line = tokio::spawn(async move {
            if let Err(error) = delay_line::run(&tap, delay).await {
                tracing::warn!(%error, "failed to delay the packets of a drill; dropping them");
            }
        });
        Ok(Self { _line: AbortOnDropHandle::new(line) })
    }
}

/// Returns the name and the MTU of the interface that has this address.
async fn find_interface(address: IpAddr) -> Result<(String, u16), NetworkError> {
    let netlink = Netlink::open()?;
    let known = addresses::of_node(&netlink.handle).await?;
    let index = known.iter().find(|known| known.address == address).map(|known| known.interface);
    let all = interfaces::list(&netlink.handle).await?;
    let Some((name, interface)) = all.into_iter().find(|(_, interface)| Some(interface.index) == index) else {
        return Err(NetworkError::Invalid(format!("no interface has the address {address}")));
    };
    Ok((name, interface.mtu.try_into().unwrap_or(u16::MAX)))
}

fn rules(uplink: &str) -> String {
    let own_mac = DEVICE_MAC.map(|byte| format!("{byte:02x}")).join(":");
    format!(
        "{}\
         table netdev {TABLE} {{\n\
         \tchain leaving {{\n\
         \t\ttype filter hook egress device \"{uplink}\" priority 0;\n\
         \t\tmeta mark & {DELAYED:#x} != 0 fwd to \"{DEVICE}\"\n\
         \t}}\n\
         \tchain returning {{\n\
         \t\ttype filter hook ingress device \"{DEVICE}\" priority 0;\n\
         \t\tether saddr {own_mac} drop\n\
         \t\tfwd to \"{uplink}\"\n\
         \t}}\n\
         }}\n",
        delete_rules()
    )
}

/// Rules that an agent leaves behind do no harm, because no packet has the mark.
pub fn delete_rules() -> String {
    format!("add table netdev {TABLE}\ndelete table netdev {TABLE}\n")
}
