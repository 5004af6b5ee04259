import { isKind, NODES, PODS } from "../api/resources";
import { fieldEquals, podSelector, selectorText } from "../api/selectors";
import type { KubeObject, Pod } from "../api/types";
import type { Source } from "../live/LiveList";

/** The pods on a node, or those that an object selects. `null` if it has none by its nature. */
export function podsOf(object: KubeObject): Source<Pod> | null {
  const { namespace, name } = object.metadata;
  const selector = podSelector(object);
  if (selector) {
    return { resource: PODS, namespace, labelSelector: selectorText(selector) };
  }
  return isKind(object, NODES) ? { resource: PODS, fieldSelector: fieldEquals("spec.nodeName", name) } : null;
}
