//! Limits the rates of a pod's traffic (`kubernetes.io/ingress-bandwidth` and `egress-bandwidth`) with token buckets (tc-tbf(8)).
//!
//! The buckets are on the node, where the pod cannot remove them. The kernel queues only packets that an interface sends. So what
//! the pod sends makes a detour through an `ifb` interface.

use futures::StreamExt;
use rtnetlink::{
    Error, Handle, LinkMessageBuilder, LinkUnspec,
    packet_core::{DefaultNla, Emitable, NLM_F_ACK, NLM_F_CREATE, NLM_F_REPLACE, NLM_F_REQUEST, NetlinkMessage, NetlinkPayload},
    packet_route::{
        RouteNetlinkMessage,
        link::InfoKind,
        tc::{TcAttribute, TcHandle, TcMessage},
    },
};
use trireme_containers::{network::NetworkError, runtime::Bandwidth};

use super::{
    interfaces::{self, Interface},
    netlink::netlink,
};

/// The start of the names of the `ifb` interfaces.
pub const DETOUR_PREFIX: &str = "trb";

/// The handle of every ingress qdisc.
const INGRESS_QDISC: u32 = 0xffff_0000;
/// The filter's protocol for all packets, in the network's byte order.
const ETH_P_ALL: u16 = 3_u16.to_be();

// From `linux/rtnetlink.h` and `linux/pkt_sched.h`.
const TCA_OPTIONS: u16 = 2;
const TCA_TBF_PARMS: u16 = 1;
const TCA_TBF_RATE64: u16 = 4;
const TCA_TBF_BURST: u16 = 6;
const TC_LINKLAYER_ETHERNET: u8 = 1;

/// The bucket holds what the rate allows in this time, and so does the queue before it.
const BURST_MS: u64 = 50;
/// Room for the largest packet.
const MIN_BURST_BYTES: u64 = 72 << 10;

/// Sets the limits on the new interface of a pod. `detour` is the name for its `ifb` interface.
pub async fn limit(handle: &Handle, pod_link: &str, detour: &str, bandwidth: Bandwidth) -> Result<(), NetworkError> {
    let failed = |direction: &str, modules: &str| {
        netlink(format!("cannot apply kubernetes.io/{direction}-bandwidth, which needs {modules} in the node's kernel"))
    };
    if let Some(rate) = bandwidth.ingress_bits_per_second {
        add_bucket(handle, &existing(handle, pod_link).await?, rate).await.map_err(failed("ingress", "sch_tbf"))?;
    }
    let Some(rate) = bandwidth.egress_bits_per_second else { return Ok(()) };
    let pod_link = existing(handle, pod_link).await?;
    interfaces::delete(handle, detour).await?;
    let link = LinkMessageBuilder::<LinkUnspec>::new_with_info_kind(InfoKind::Ifb).name(detour).mtu(pod_link.mtu).up();
    handle.link().add(link.build()).execute().await.map_err(failed("egress", "ifb"))?;
    let detour = existing(handle, detour).await?;
    add_bucket(handle, &detour, rate).await.map_err(failed("egress", "sch_tbf"))?;
    redirect(handle, &pod_link, &detour).await.map_err(failed("egress", "sch_ingress, cls_u32 and act_mirred"))
}

async fn existing(handle: &Handle, name: &str) -> Result<Interface, NetworkError> {
    interfaces::find(handle, name).await?.ok_or_else(|| NetworkError::Invalid(format!("interface {name} vanished")))
}

async fn redirect(handle: &Handle, from: &Interface, to: &Interface) -> Result<(), Error> {
    let index = from.index.cast_signed();
    handle.qdisc().add(index).ingress().execute().await?;
    handle.traffic_filter(index).add().parent(INGRESS_QDISC).protocol(ETH_P_ALL).redirect(to.index)?.execute().await
}

/// rtnetlink has no request for this kind of qdisc.
async fn add_bucket(handle: &Handle, interface: &Interface, bits_per_second: u64) -> Result<(), Error> {
    let mut qdisc = TcMessage::with_index(interface.index.cast_signed());
    qdisc.header.parent = TcHandle::ROOT;
    let options = DefaultNla::new(TCA_OPTIONS, bucket_options(bits_per_second.div_ceil(8)));
    qdisc.attributes = vec![TcAttribute::Kind("tbf".to_owned()), TcAttribute::Other(options)];
    let mut request = NetlinkMessage::from(RouteNetlinkMessage::NewQueueDiscipline(qdisc));
    request.header.flags = NLM_F_REQUEST | NLM_F_ACK | NLM_F_CREATE | NLM_F_REPLACE;
    let mut responses = handle.clone().request(request)?;
    while let Some(response) = responses.next().await {
        if let NetlinkPayload::Error(error) = response.payload
            && error.code.is_some()
        {
            return Err(Error::NetlinkError(error));
        }
    }
    Ok(())
}

fn bucket_options(bytes_per_second: u64) -> Vec<u8> {
    let capped = |value: u64| u32::try_from(value).unwrap_or(u32::MAX).to_ne_bytes();
    let burst_bytes = (bytes_per_second / 1000 * BURST_MS).max(MIN_BURST_BYTES);
    // `struct tc_tbf_qopt`. The peak rate stays zero, and the kernel derives the bucket's size in time from the burst.
    let mut parameters = vec![0; 36];
    parameters[1] = TC_LINKLAYER_ETHERNET;
    parameters[8..12].copy_from_slice(&capped(bytes_per_second));
    parameters[24..28].copy_from_slice(&capped(2 * burst_bytes));
    let attributes = [
        DefaultNla::new(TCA_TBF_PARMS, parameters),
        DefaultNla::new(TCA_TBF_RATE64, bytes_per_second.to_ne_bytes().to_vec()),
        DefaultNla::new(TCA_TBF_BURST, capped(burst_bytes).to_vec()),
    ];
    let mut options = vec![0; attributes.as_slice().buffer_len()];
    attributes.as_slice().emit(&mut options);
    options
}
