// Which columns a list shows, and in which order: the name, the state, and then the server's other columns.

import { Link } from "react-router";
import type { Resource } from "../api/resources";
import type { Column, Row } from "../live/forms";
import { objectAddress } from "../ui/addresses";
import { ObjectLink } from "../ui/ObjectLink";
import { Status } from "../ui/Status";
import { isWorkload } from "../workloads/health";
import { findStateColumn, healthReader, newColumn, type ShownColumn, serverColumns } from "./rows";

export interface ColumnOptions {
  hasNamespace: boolean;
  /** Adds the columns of `kubectl get -o wide`. */
  isWide: boolean;
  /** They stand before the age. */
  added: ShownColumn[];
}

/** `kubectl` prints these for some kinds without `-o wide`, but they are rarely what people look for. */
const SECONDARY_COLUMNS: Record<string, string[]> = {
  DaemonSet: ["Node Selector"],
  CronJob: ["Suspend"],
  Zone: ["Since", "Pods", "Master", "Fast-Failover"],
  PersistentVolume: ["VolumeAttributesClass", "Reason"],
  PersistentVolumeClaim: ["VolumeAttributesClass"],
};

function linkColumn(resource: Resource, column: ShownColumn): ShownColumn {
  return {
    ...column,
    render: (row) => <Link to={objectAddress(resource, row.metadata)}>{column.text(row) || row.metadata.name}</Link>,
  };
}

/** An event is known by the object that it is about. */
function subjectColumn(column: ShownColumn): ShownColumn {
  const render = (row: Row) => (row.subject ? <ObjectLink {...row.subject} text={column.text(row)} /> : column.text(row));
  return { ...column, role: "name", render };
}

function stateColumn(name: string, columns: Column[]): ShownColumn {
  const healthOf = healthReader(columns);
  const render = (row: Row) => {
    const health = healthOf(row);
    return health && <Status {...health} />;
  };
  return { ...newColumn(name, (row) => healthOf(row)?.text ?? ""), role: "state", render };
}

export function listColumns(
  resource: Resource,
  columns: Column[],
  { hasNamespace, isWide, added }: ColumnOptions,
): ShownColumn[] {
  const all = serverColumns(columns);
  const state = findStateColumn(all);
  const subject = resource.kind === "Event" ? all.find(({ name }) => name === "Object") : undefined;
  const first = subject ?? all.find(({ name }) => name === "Name") ?? newColumn("Name", (row) => row.metadata.name);

  const shown: ShownColumn[] = [subject ? subjectColumn(subject) : { ...linkColumn(resource, first), role: "name" }];
  if (state || isWorkload(resource)) {
    shown.push(stateColumn(state?.name ?? "Status", columns));
  }
  if (hasNamespace) {
    shown.push(newColumn("Namespace", (row) => row.metadata.namespace ?? ""));
  }
  for (const column of all) {
    const isSecondary = column.priority > 0 || SECONDARY_COLUMNS[resource.kind]?.includes(column.name);
    if (column === first || column === state || (isSecondary && !isWide)) {
      continue;
    }
    if (subject && column.name === "Reason") {
      shown.push(linkColumn(resource, column));
    } else {
      shown.push(column.name === "Message" ? { ...column, role: "message" } : column);
    }
  }
  const age = shown.findIndex(({ name }) => name === "Age");
  return shown.toSpliced(age < 0 ? shown.length : age, 0, ...added);
}
