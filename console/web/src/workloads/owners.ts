import type { KubeObject } from "../api/types";

export function ownedBy<T extends KubeObject>(owner: KubeObject, objects: T[]): T[] {
  return objects.filter(({ metadata }) => metadata.ownerReferences?.some(({ uid }) => uid === owner.metadata.uid));
}
