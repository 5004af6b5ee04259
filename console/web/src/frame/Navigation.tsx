// The sidebar. It offers only what the user may list.

import { Nav, NavGroup, NavItem } from "@patternfly/react-core";
import type { ReactElement } from "react";
import { Link, useLocation } from "react-router";
import { useNamespace } from "../access/namespace";
import { useMayList } from "../access/rights";
import { findById, useDiscovery } from "../api/discovery";
import { NODES, PODS, pluralTitle, SECRETS } from "../api/resources";
import { useMaySeeRaft } from "../cluster/reports";
import { DRILLS, ZONES } from "../drills/drill";
import { inNamespace, listAddress } from "../ui/addresses";

interface Entry {
  title: string;
  address: string;
}

/** Each group is a list of resources. All others are under "All kinds". */
const COMMON_RESOURCES = {
  Cluster: ["nodes", "namespaces", "events"],
  Workloads: ["pods", "deployments.apps", "statefulsets.apps", "daemonsets.apps", "jobs.batch", "cronjobs.batch"],
  Resources: ["services", "ingresses.networking.k8s.io", "configmaps", "secrets", "persistentvolumeclaims"],
  "Machines and federation": [
    "machinegroups.trireme.io",
    "providers.trireme.io",
    "memberclusters.trireme.io",
    "placements.trireme.io",
  ],
};

function useGroups(): Record<string, Entry[]> {
  const namespace = useNamespace();
  const mayList = useMayList(namespace);
  const mayListEverywhere = useMayList(undefined);
  const maySeeRaft = useMaySeeRaft();
  const resources = useDiscovery().data;

  const lists = (ids: string[]): Entry[] =>
    ids
      .flatMap((id) => findById(resources, id) ?? [])
      .filter((resource) => mayList?.(resource))
      .map((resource) => ({ title: pluralTitle(resource), address: listAddress(resource, namespace) }));

  const map = mayListEverywhere && [NODES, PODS, ZONES].every(mayListEverywhere) ? [{ title: "Map", address: "/" }] : [];
  const helm = mayList?.(SECRETS) ? [{ title: "Helm releases", address: inNamespace("/helm", namespace) }] : [];
  const zones: Entry[] = [];
  if (maySeeRaft) {
    zones.push({ title: "Raft group", address: "/raft" });
  }
  if (maySeeRaft && mayList?.(ZONES)) {
    zones.push({ title: "Last incident", address: "/incident" });
  }
  if (mayList?.(DRILLS) && findById(resources, "drills.trireme.io")) {
    zones.push({ title: "Drills", address: "/drills" });
  }
  return {
    Cluster: [...map, ...lists(COMMON_RESOURCES.Cluster), { title: "All kinds", address: "/kinds" }],
    Workloads: [
      { title: "Overview", address: inNamespace("/workloads", namespace) },
      ...lists(COMMON_RESOURCES.Workloads),
      ...helm,
    ],
    Resources: lists(COMMON_RESOURCES.Resources),
    Availability: zones,
    "Machines and federation": lists(COMMON_RESOURCES["Machines and federation"]),
  };
}

function isActive({ address }: Entry, pathname: string): boolean {
  const path = address.split("?")[0] ?? "";
  const current = pathname.replace(/^\/(object|create)\//, "/list/");
  return current === path || (path !== "/" && current.startsWith(`${path}/`));
}

export function Navigation({ onNavigate }: { onNavigate: () => void }): ReactElement {
  const { pathname } = useLocation();
  const groups = Object.entries(useGroups()).filter(([, entries]) => entries.length > 0);
  return (
    <Nav aria-label="Pages" onSelect={onNavigate} className="navigation">
      {groups.map(([title, entries]) => (
        <NavGroup key={title} title={title}>
          {entries.map((entry) => (
            <NavItem key={entry.title} isActive={isActive(entry, pathname)}>
              <Link to={entry.address}>{entry.title}</Link>
            </NavItem>
          ))}
        </NavGroup>
      ))}
    </Nav>
  );
}
