// The endpoints behind one port of a Service. No I/O.

import type { ServicePort } from "kubernetes-types/core/v1";
import type { EndpointSlice } from "kubernetes-types/discovery/v1";
import { formatCount } from "../lib/format";
import type { Health } from "../ui/tone";

const MAX_NAMED_ENDPOINTS = 6;

/** Takes the slices of the Service. A slice names a port as the Service does. */
export function describeEndpoints(slices: EndpointSlice[], servicePort: ServicePort): Health {
  const ready = new Set<string>();
  let unready = 0;
  for (const { ports, endpoints, addressType } of slices) {
    const port = ports?.find(({ name = "" }) => name === (servicePort.name ?? ""))?.port;
    for (const { addresses, conditions } of port === undefined ? [] : (endpoints ?? [])) {
      if (conditions?.ready === false) {
        unready += 1;
      } else {
        ready.add(addressType === "IPv6" ? `[${addresses[0]}]:${port}` : `${addresses[0]}:${port}`);
      }
    }
  }
  if (ready.size === 0) {
    return { text: unready > 0 ? `None of ${formatCount(unready)} is ready` : "No endpoints", tone: "danger" };
  }
  const parts = [...ready].sort().slice(0, MAX_NAMED_ENDPOINTS);
  if (ready.size > parts.length) {
    parts.push(`${formatCount(ready.size - parts.length)} more`);
  }
  if (unready > 0) {
    parts.push(`${formatCount(unready)} not ready`);
  }
  return { text: parts.join(", "), tone: unready > 0 ? "warning" : "success" };
}
