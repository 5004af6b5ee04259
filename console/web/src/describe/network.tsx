// The pages of Services, Ingresses and the routes of the Gateway API.

import type { Service, ServicePort } from "kubernetes-types/core/v1";
import type { EndpointSlice } from "kubernetes-types/discovery/v1";
import type { Ingress, IngressBackend } from "kubernetes-types/networking/v1";
import type { ReactElement, ReactNode } from "react";
import { useCan } from "../access/rights";
import { defineResource, SERVICES } from "../api/resources";
import { podSelector, selectorText } from "../api/selectors";
import type { KubeObject } from "../api/types";
import { isObject, listAt, textAt, valueAt } from "../lib/json";
import { useObject, useObjects } from "../live/hooks";
import { ConditionTable } from "../object/Conditions";
import { ObjectLink } from "../ui/ObjectLink";
import { SmallTable } from "../ui/SmallTable";
import { Status } from "../ui/Status";
import { Section } from "../ui/View";
import { type Description, factsAt } from "./description";
import { describeEndpoints } from "./endpoints";
import { Value } from "./Facts";
import { nameLink } from "./links";

const GATEWAY_GROUP = "gateway.networking.k8s.io";
const ENDPOINT_SLICES = defineResource<EndpointSlice & KubeObject>(
  "discovery.k8s.io/v1",
  "endpointslices",
  "EndpointSlice",
  "Namespaced",
);

function Endpoints({ service, port }: { service: KubeObject; port: ServicePort }): ReactNode {
  const { namespace, name } = service.metadata;
  const mayList = useCan({ verb: "list", resource: ENDPOINT_SLICES, namespace });
  const labelSelector = `kubernetes.io/service-name=${name}`;
  const slices = useObjects(mayList ? { resource: ENDPOINT_SLICES, namespace, labelSelector } : null).data;
  return textAt(service, "spec.externalName") ?? (slices && <Status {...describeEndpoints(slices, port)} />);
}

interface BackendProps {
  namespace: string | undefined;
  name: string;
  /** The number or the name of the Service's port. */
  port: unknown;
}

/** A Service that traffic is sent to, and whether anything is behind it. */
function Backend({ namespace, name, port }: BackendProps): ReactElement {
  const mayList = useCan({ verb: "list", resource: SERVICES, namespace });
  const service = useObject(mayList ? { resource: SERVICES, namespace, name } : null).data;
  const ports = listAt(service, "spec.ports") as ServicePort[];
  const found = ports.find((candidate) => candidate.port === port || candidate.name === port);
  return (
    <div>
      <p>
        {nameLink("Service", name, namespace)}:{String(port ?? "")}
      </p>
      {service === null && <Status text="The Service does not exist" tone="danger" />}
      {service && found && <Endpoints service={service} port={found} />}
      {service &&
        !found &&
        (textAt(service, "spec.externalName") ?? <Status text="The Service has no such port" tone="danger" />)}
    </div>
  );
}

function addresses(object: KubeObject): string[] {
  return listAt(object, "status.loadBalancer.ingress").flatMap((entry) => {
    const mode = textAt(entry, "ipMode");
    const address = textAt(entry, "ip") ?? textAt(entry, "hostname");
    return address ? [mode ? `${address} (${mode})` : address] : [];
  });
}

export function describeService(object: KubeObject): Description {
  const selector = podSelector(object);
  const ports = (object as Service).spec?.ports ?? [];
  const summary = {
    ...factsAt(object, { Type: "spec.type", "Cluster IPs": "spec.clusterIPs", "External name": "spec.externalName" }),
    "Load balancer": addresses(object),
    Selector: selector && selectorText(selector),
    ...factsAt(object, {
      "External IPs": "spec.externalIPs",
      "Requested IP": "spec.loadBalancerIP",
      "Load balancer class": "spec.loadBalancerClass",
      "Source ranges": "spec.loadBalancerSourceRanges",
      "IP families": "spec.ipFamilies",
      "IP family policy": "spec.ipFamilyPolicy",
      "Session affinity": "spec.sessionAffinity",
      "External traffic": "spec.externalTrafficPolicy",
      "Internal traffic": "spec.internalTrafficPolicy",
      "Traffic distribution": "spec.trafficDistribution",
      "Health check port": "spec.healthCheckNodePort",
    }),
  };
  const leading = ports.length > 0 && (
    <Section title="Ports">
      <SmallTable
        label="Ports"
        rows={ports}
        rowKey={({ port, protocol }) => `${port}/${protocol}`}
        mainColumn="Endpoints"
        columns={{
          Name: ({ name }) => name ?? "–",
          Port: ({ port, protocol, appProtocol }) => `${port}/${protocol}${appProtocol ? ` (${appProtocol})` : ""}`,
          "Target port": ({ targetPort }) => targetPort,
          "Node port": ({ nodePort }) => nodePort ?? "–",
          Endpoints: (port) => <Endpoints service={object} port={port} />,
        }}
      />
    </Section>
  );
  return { summary, leading };
}

function ingressBackend({ service, resource }: IngressBackend, namespace: string | undefined): ReactElement {
  return service ? (
    <Backend namespace={namespace} name={service.name} port={service.port?.number ?? service.port?.name} />
  ) : (
    <Value value={resource} />
  );
}

export function describeIngress(object: KubeObject): Description {
  const { namespace } = object.metadata;
  const { ingressClassName, defaultBackend, tls, rules = [] } = (object as Ingress).spec ?? {};
  const summary = {
    Class: nameLink("networking.k8s.io/v1/IngressClass", ingressClassName),
    Addresses: addresses(object),
    TLS: tls?.map(({ secretName, hosts }) => (
      <span key={secretName}>
        {hosts?.join(", ") ?? "Any host"}: {nameLink("Secret", secretName, namespace) ?? "the default certificate"}
      </span>
    )),
    "Default backend": defaultBackend && ingressBackend(defaultBackend, namespace),
  };
  // A rule without paths sends its host to the default backend.
  const paths = rules.flatMap(({ host, http }) => (http?.paths ?? [undefined]).map((path) => ({ host, path })));
  const leading = paths.length > 0 && (
    <Section title="Rules">
      <SmallTable
        label="Rules"
        rows={paths.map((row, index) => ({ ...row, index }))}
        rowKey={({ index }) => index}
        mainColumn="Backend"
        columns={{
          Host: ({ host }) => host ?? "*",
          Path: ({ path }) => (path ? `${path.path ?? "/"} (${path.pathType})` : "–"),
          Backend: ({ path }) => (path ? ingressBackend(path.backend, namespace) : "The default backend"),
        }}
      />
    </Section>
  );
  return { summary, leading };
}

/** A reference of the Gateway API, whose group, kind and namespace have defaults. */
function routeReference(
  reference: unknown,
  defaults: { group: string; kind: string; namespace: string | undefined },
): ReactElement {
  const group = textAt(reference, "group") ?? defaults.group;
  const kind = textAt(reference, "kind") ?? defaults.kind;
  const namespace = textAt(reference, "namespace") ?? defaults.namespace;
  const name = textAt(reference, "name") ?? "";
  const { group: _group, kind: _kind, name: _name, port, ...others } = isObject(reference) ? reference : {};
  const isBackend = defaults.kind === "Service" && kind === "Service" && group === "";
  return (
    <div>
      {isBackend ? (
        <Backend namespace={namespace} name={name} port={port} />
      ) : (
        <ObjectLink apiVersion={group ? `${group}/v1` : "v1"} kind={kind} namespace={namespace} name={name} />
      )}
      {(Object.keys(others).length > 0 || (!isBackend && port !== undefined)) && (
        <Value value={isBackend ? others : { ...others, port }} />
      )}
    </div>
  );
}

export function describeRoute(route: KubeObject): Description {
  const { namespace } = route.metadata;
  const parent = (reference: unknown): ReactElement =>
    routeReference(reference, { group: GATEWAY_GROUP, kind: "Gateway", namespace });
  const backend = (reference: unknown): ReactElement => routeReference(reference, { group: "", kind: "Service", namespace });
  const rules = listAt(route, "spec.rules").map((rule, index) => {
    const { matches, backendRefs: _, ...settings } = isObject(rule) ? rule : {};
    return { index, matches, settings, backends: listAt(rule, "backendRefs").map(backend) };
  });
  const statuses = listAt(route, "status.parents");
  const leading = (
    <>
      <Section title="Rules">
        <SmallTable
          label="Rules"
          rows={rules}
          rowKey={({ index }) => index}
          mainColumn="Backends"
          columns={{
            Matches: ({ matches }) => <Value value={matches ?? "Everything"} />,
            Settings: ({ settings }) => <Value value={settings} />,
            Backends: ({ backends }) => <Value value={backends} />,
          }}
        />
      </Section>
      {statuses.map((status) => (
        <Section
          key={JSON.stringify([valueAt(status, "parentRef"), textAt(status, "controllerName")])}
          title={`Status at ${textAt(status, "parentRef.name")}`}
          aside={<span className="subtle">{textAt(status, "controllerName")}</span>}
        >
          <ConditionTable conditions={listAt(status, "conditions")} />
        </Section>
      ))}
    </>
  );
  const summary = {
    Hostnames: valueAt(route, "spec.hostnames") ?? "Any",
    Parents: listAt(route, "spec.parentRefs").map(parent),
    Status: statuses.length === 0 ? <Status text="No Gateway has accepted this route" tone="warning" /> : undefined,
  };
  return { summary, leading };
}
