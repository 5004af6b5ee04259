// What the user may do. This only decides what the page offers: the API server checks each request itself.

import type {
  SelfSubjectAccessReview,
  SelfSubjectRulesReview,
  SubjectRulesReviewStatus,
} from "kubernetes-types/authorization/v1";
import { usePoll } from "../api/poll";
import { request } from "../api/request";
import type { Resource } from "../api/resources";
import type { Loaded } from "../api/types";
import { type Action, rulesAllow } from "./rules";

const REVIEW_INTERVAL_MS = 30_000;
/** A review needs a namespace. No namespace can have this name, so its rules are those for the whole cluster. */
const NO_NAMESPACE = "-";

function review<T>(kind: string, spec: unknown, signal: AbortSignal): Promise<T> {
  const apiVersion = "authorization.k8s.io/v1";
  const body = { apiVersion, kind, spec };
  return request(`/apis/${apiVersion}/${kind.toLowerCase()}s`, { method: "POST", body, signal, isHarmless: true });
}

function useRules(namespace: string | undefined): Loaded<SubjectRulesReviewStatus | undefined> {
  const spec = { namespace: namespace || NO_NAMESPACE };
  return usePoll({
    key: ["rules", spec.namespace],
    load: async (signal) => (await review<SelfSubjectRulesReview>("SelfSubjectRulesReview", spec, signal)).status,
    intervalMs: REVIEW_INTERVAL_MS,
  });
}

/** Asks the server about one action. */
export async function reviewAccess(
  { verb, resource, subresource, namespace, name }: Action,
  signal: AbortSignal,
): Promise<boolean> {
  const scope = resource.isNamespaced ? namespace : undefined;
  const resourceAttributes = { verb, group: resource.group, resource: resource.plural, subresource, namespace: scope, name };
  return (
    (await review<SelfSubjectAccessReview>("SelfSubjectAccessReview", { resourceAttributes }, signal)).status?.allowed ?? false
  );
}

/** `undefined` until the answer is there. */
export function useCan(action: Action): boolean | undefined {
  const { verb, resource, subresource, name } = action;
  const namespace = resource.isNamespaced ? action.namespace : undefined;
  const rules = useRules(namespace);
  const isAllowed = rules.data && rulesAllow(rules.data.resourceRules ?? [], action);
  // A webhook cannot list its rules, so it is asked about each action.
  const mustAsk = !isAllowed && (rules.data ? rules.data.incomplete : rules.error !== undefined);
  const answer = usePoll({
    key: ["access", verb, resource.group, resource.plural, subresource, namespace, name],
    load: (signal) => reviewAccess(action, signal),
    intervalMs: REVIEW_INTERVAL_MS,
    isEnabled: mustAsk === true,
  });
  if (!mustAsk) {
    return isAllowed;
  }
  // Pages wait for the answer, so one that cannot be had counts as no.
  return answer.data ?? (answer.error ? false : undefined);
}

/** For pages that ask about many kinds at once. Where the rules are not all known, it says yes. */
export function useMayList(namespace: string | undefined): ((resource: Resource) => boolean) | undefined {
  const inCluster = useRules(undefined);
  const inNamespace = useRules(namespace);
  if ([inCluster, inNamespace].some(({ data, error }) => !data && !error)) {
    return undefined;
  }
  return (resource) => {
    const rules = resource.isNamespaced ? inNamespace.data : inCluster.data;
    return !rules || rules.incomplete || rulesAllow(rules.resourceRules ?? [], { verb: "list", resource });
  };
}
