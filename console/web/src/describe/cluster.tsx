// The pages of nodes, namespaces and claims.

import type { ReactElement, ReactNode } from "react";
import { useCan } from "../access/rights";
import { defineResource, PODS, type Resource } from "../api/resources";
import type { KubeObject, Node, Pod } from "../api/types";
import { NamespaceCapacitySection, NodeCapacitySection } from "../capacity/sections";
import { textAt, valueAt } from "../lib/json";
import { TableSection } from "../lists/TableSection";
import { useObject, useObjects } from "../live/hooks";
import { Section } from "../ui/View";
import { type Description, factsAt } from "./description";
import { Facts, Value } from "./Facts";
import { nameLink } from "./links";

const LEASES = defineResource("coordination.k8s.io/v1", "leases", "Lease", "Namespaced");
const QUOTAS = defineResource("v1", "resourcequotas", "ResourceQuota", "Namespaced");
const LIMIT_RANGES = defineResource("v1", "limitranges", "LimitRange", "Namespaced");
const ROLE_LABEL = "node-role.kubernetes.io/";

function Heartbeat({ node }: { node: Node }): ReactNode {
  const source = { resource: LEASES, namespace: "kube-node-lease", name: node.metadata.name };
  const lease = useObject(useCan({ verb: "get", ...source }) ? source : null).data;
  return <Value value={valueAt(lease, "spec.renewTime")} />;
}

export function describeNode(node: Node): Description {
  const { labels = {} } = node.metadata;
  const roles = Object.keys(labels).filter((key) => key.startsWith(ROLE_LABEL));
  const summary = {
    Zone: labels["topology.kubernetes.io/zone"],
    Roles: roles.map((key) => key.slice(ROLE_LABEL.length)),
    Cordoned: node.spec?.unschedulable ?? false,
    Taints: node.spec?.taints?.map(({ key, value, effect }) => `${key}${value ? `=${value}` : ""}:${effect}`),
    Addresses: node.status?.addresses?.map(({ type, address }) => `${address} (${type})`),
    "Pod CIDRs": node.spec?.podCIDRs,
    "Provider ID": node.spec?.providerID,
    "Lease renewed": <Heartbeat node={node} />,
  };
  const system = factsAt(node, {
    "OS image": "status.nodeInfo.osImage",
    "Operating system": "status.nodeInfo.operatingSystem",
    Architecture: "status.nodeInfo.architecture",
    Kernel: "status.nodeInfo.kernelVersion",
    "Container runtime": "status.nodeInfo.containerRuntimeVersion",
    "Kubelet version": "status.nodeInfo.kubeletVersion",
    "Kube-proxy version": "status.nodeInfo.kubeProxyVersion",
    "Machine ID": "status.nodeInfo.machineID",
    "System UUID": "status.nodeInfo.systemUUID",
    "Boot ID": "status.nodeInfo.bootID",
  });
  const sections = (
    <Section title="System">
      <Facts facts={system} />
    </Section>
  );
  return { summary, leading: <NodeCapacitySection node={node} />, sections };
}

function ListIn({ namespace, resource }: { namespace: string; resource: Resource }): ReactElement | null {
  return useCan({ verb: "list", resource, namespace }) ? <TableSection source={{ resource, namespace }} /> : null;
}

export function describeNamespace(object: KubeObject): Description {
  const { name } = object.metadata;
  const leading = (
    <>
      <NamespaceCapacitySection namespace={name} />
      <ListIn namespace={name} resource={QUOTAS} />
      <ListIn namespace={name} resource={LIMIT_RANGES} />
    </>
  );
  return { summary: factsAt(object, { Phase: "status.phase" }), leading };
}

/** The claim of an ephemeral volume is named after its pod and the volume. */
function usesClaim(pod: Pod, claim: string): boolean {
  const volumes = pod.spec?.volumes ?? [];
  return volumes.some(({ name, persistentVolumeClaim, ephemeral }) => {
    return persistentVolumeClaim?.claimName === claim || (ephemeral !== undefined && `${pod.metadata.name}-${name}` === claim);
  });
}

function ClaimUsers({ claim }: { claim: KubeObject }): ReactNode {
  const { namespace, name } = claim.metadata;
  const mayList = useCan({ verb: "list", resource: PODS, namespace });
  const pods = useObjects(mayList ? { resource: PODS, namespace } : null).data;
  const users = pods?.filter((pod) => usesClaim(pod, name));
  return users?.length === 0 ? "No pod" : <Value value={users?.map((pod) => nameLink("Pod", pod.metadata.name, namespace))} />;
}

export function describeClaim(claim: KubeObject): Description {
  const summary = {
    Phase: textAt(claim, "status.phase"),
    Volume: nameLink("PersistentVolume", textAt(claim, "spec.volumeName")),
    "Storage class": nameLink("storage.k8s.io/v1/StorageClass", textAt(claim, "spec.storageClassName")),
    ...factsAt(claim, {
      Requested: "spec.resources.requests.storage",
      Capacity: "status.capacity.storage",
      "Access modes": "spec.accessModes",
      "Volume mode": "spec.volumeMode",
      "Attributes class": "spec.volumeAttributesClassName",
      Selector: "spec.selector",
    }),
    "Data source": valueAt(claim, "spec.dataSourceRef") ?? valueAt(claim, "spec.dataSource"),
    "Used by": <ClaimUsers claim={claim} />,
  };
  return { summary };
}
