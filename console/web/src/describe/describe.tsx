// What the page of each kind shows. It is at least what `kubectl describe` prints.

import { CONFIG_MAPS, isKind, NODES, PODS, SECRETS } from "../api/resources";
import { groupKind } from "../api/selectors";
import type { KubeObject } from "../api/types";
import { isObject, member } from "../lib/json";
import { DataSection } from "../object/DataSection";
import { Section } from "../ui/View";
import { describeClaim, describeNamespace, describeNode } from "./cluster";
import type { Description } from "./description";
import { type FactList, Facts, hasFacts } from "./Facts";
import { describeIngress, describeRoute, describeService } from "./network";
import {
  describeCronJob,
  describeDaemonSet,
  describeDeployment,
  describeJob,
  describePod,
  describeReplicaSet,
  describeStatefulSet,
} from "./workloads";

const ROUTES = ["HTTPRoute", "GRPCRoute", "TLSRoute", "TCPRoute", "UDPRoute"];

/** By `GROUP/KIND`. */
const DESCRIBERS: Record<string, (object: KubeObject) => Description> = {
  "/Namespace": describeNamespace,
  "/PersistentVolumeClaim": describeClaim,
  "/ReplicationController": describeReplicaSet,
  "/Service": describeService,
  "apps/DaemonSet": describeDaemonSet,
  "apps/Deployment": describeDeployment,
  "apps/ReplicaSet": describeReplicaSet,
  "apps/StatefulSet": describeStatefulSet,
  "batch/CronJob": describeCronJob,
  "batch/Job": describeJob,
  "networking.k8s.io/Ingress": describeIngress,
  ...Object.fromEntries(ROUTES.map((kind) => [`gateway.networking.k8s.io/${kind}`, describeRoute])),
};

/** All fields as they are, except for the metadata and the conditions, which have their own sections. */
function describeAnyKind(object: KubeObject, columns: FactList): Description {
  const { apiVersion: _version, kind: _kind, metadata: _metadata, spec, status, ...others } = object as KubeObject & FactList;
  const parts: Record<string, FactList> = {
    Fields: others,
    Spec: isObject(spec) ? spec : { spec },
    Status: isObject(status) ? { ...status, conditions: undefined } : { status },
  };
  const sections = Object.entries(parts).map(
    ([title, facts]) =>
      hasFacts(facts) && (
        <Section key={title} title={title}>
          <Facts facts={facts} />
        </Section>
      ),
  );
  return { summary: columns, sections };
}

/** `columns` are those of `kubectl get -o wide`, for the kinds that have no description of their own. */
export function describe(object: KubeObject, columns: FactList): Description {
  if (isKind(object, SECRETS) || isKind(object, CONFIG_MAPS)) {
    return { summary: columns, leading: <DataSection object={object} /> };
  }
  if (isKind(object, PODS)) {
    return describePod(object);
  }
  if (isKind(object, NODES)) {
    return describeNode(object);
  }
  return member(DESCRIBERS, groupKind(object))?.(object) ?? describeAnyKind(object, columns);
}
