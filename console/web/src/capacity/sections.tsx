// Capacity on the pages of a node and a namespace.

import type { ReactElement } from "react";
import { Link } from "react-router";
import { useCan } from "../access/rights";
import { PODS } from "../api/resources";
import type { Node } from "../api/types";
import { formatBytes, formatCores, formatCount } from "../lib/format";
import { member } from "../lib/json";
import { parseQuantity } from "../lib/quantity";
import { objectAddress } from "../ui/addresses";
import { SmallTable } from "../ui/SmallTable";
import { WhenLoaded } from "../ui/States";
import { Section } from "../ui/View";
import { type PodResources, useClusterCapacity, useNamespaceCapacity, usePodResources } from "./hooks";
import { formatShare } from "./load";
import { Meters } from "./Meter";

type Part = "requests" | "limits";

function amountOf(amounts: Record<string, string> | undefined, resource: string): number {
  return parseQuantity(member(amounts, resource) ?? "") ?? 0;
}

function formatResource(resource: string, amount: number): string {
  if (resource === "cpu") {
    return formatCores(amount);
  }
  return /^(memory|ephemeral-storage|hugepages-.*)$/.test(resource) ? formatBytes(amount) : formatCount(amount);
}

/** Nodes report sizes such as `8226238Ki`, which few can read at a glance. */
function describeQuantity(resource: string, quantity = ""): string {
  return /\d{5}/.test(quantity) ? `${formatResource(resource, parseQuantity(quantity) ?? 0)} (${quantity})` : quantity;
}

function describeShare(node: Node, resource: string, amount: number): string {
  const allocatable = amountOf(node.status?.allocatable, resource);
  if (amount === 0) {
    return "–";
  }
  // The sum of fractions of a core may be a little below its true value.
  const share = allocatable > 0 ? ` (${formatShare(amount * (1 + 1e-12), allocatable)})` : "";
  return formatResource(resource, amount) + share;
}

function NodeResources({ node, pods }: { node: Node; pods: PodResources[] | undefined }): ReactElement {
  const { capacity, allocatable } = node.status ?? {};
  const total = (part: Part, resource: string): string => {
    if (resource === "pods") {
      return describeShare(node, resource, part === "requests" ? (pods?.length ?? 0) : 0);
    }
    const sum = (pods ?? []).reduce((before, pod) => before + amountOf(pod[part], resource), 0);
    return describeShare(node, resource, sum);
  };
  return (
    <SmallTable<string>
      label="Resources"
      rows={Object.keys({ ...capacity, ...allocatable })}
      rowKey={(resource) => resource}
      columns={{
        Resource: (resource) => resource,
        Capacity: (resource) => describeQuantity(resource, member(capacity, resource)),
        Allocatable: (resource) => describeQuantity(resource, member(allocatable, resource)),
        ...(pods && { Requests: (resource) => total("requests", resource), Limits: (resource) => total("limits", resource) }),
      }}
    />
  );
}

function PodShares({ node, pods }: { node: Node; pods: PodResources[] }): ReactElement {
  const share = (part: Part, resource: string) => (pod: PodResources) =>
    describeShare(node, resource, amountOf(pod[part], resource));
  return (
    <SmallTable
      label="Requests and limits of the pods"
      rows={pods.toSorted((left, right) => amountOf(right.requests, "cpu") - amountOf(left.requests, "cpu"))}
      rowKey={({ namespace, name }) => `${namespace}/${name}`}
      mainColumn="Pod"
      columns={{
        Pod: (pod) => <Link to={objectAddress(PODS, pod)}>{`${pod.namespace}/${pod.name}`}</Link>,
        "CPU requests": share("requests", "cpu"),
        "CPU limits": share("limits", "cpu"),
        "Memory requests": share("requests", "memory"),
        "Memory limits": share("limits", "memory"),
      }}
    />
  );
}

function Allocated({ node }: { node: Node }): ReactElement {
  const pods = usePodResources(node.metadata.name);
  return (
    <WhenLoaded loaded={pods}>
      {(data) => (
        <>
          <NodeResources node={node} pods={data} />
          {data.length > 0 && <PodShares node={node} pods={data} />}
        </>
      )}
    </WhenLoaded>
  );
}

export function NodeCapacitySection({ node }: { node: Node }): ReactElement {
  const allocation = useClusterCapacity()?.nodes.get(node.metadata.name);
  const mayListPods = useCan({ verb: "list", resource: PODS });
  return (
    <Section title="Capacity">
      {allocation && <Meters allocation={allocation} />}
      {mayListPods ? <Allocated node={node} /> : <NodeResources node={node} pods={undefined} />}
    </Section>
  );
}

export function NamespaceCapacitySection({ namespace }: { namespace: string }): ReactElement | undefined {
  const allocation = useNamespaceCapacity(namespace);
  return (
    allocation && (
      <Section title="Capacity">
        <Meters allocation={allocation} />
      </Section>
    )
  );
}
