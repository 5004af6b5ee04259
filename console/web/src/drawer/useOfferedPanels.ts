import { useCan } from "../access/rights";
import { PODS, type Resource, resourceId } from "../api/resources";
import { selectsPods } from "../api/selectors";
import type { PanelView } from "./panels";

/** `undefined` until the user's permissions are known. */
export function useOfferedPanels(resource: Resource, target: { namespace?: string; name: string }): PanelView[] | undefined {
  const { namespace } = target;
  const isPod = resourceId(resource) === resourceId(PODS);
  const name = isPod ? target.name : undefined;
  const mayReadLogs = useCan({ verb: "get", resource: PODS, subresource: "log", namespace, name });
  const mayExecute = useCan({ verb: "create", resource: PODS, subresource: "exec", namespace, name });
  if (mayReadLogs === undefined || mayExecute === undefined) {
    return undefined;
  }
  const views: PanelView[] = [];
  if (mayReadLogs && (isPod || selectsPods(resource))) {
    views.push("Logs");
  }
  if (mayExecute && isPod) {
    views.push("Shell");
  }
  return views;
}
