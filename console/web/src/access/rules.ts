// Whether the rules of a SelfSubjectRulesReview allow an action. No I/O.

import type { Resource } from "../api/resources";

export interface ResourceRule {
  verbs?: string[];
  apiGroups?: string[];
  resources?: string[];
  resourceNames?: string[];
}

export interface Action {
  verb: string;
  resource: Resource;
  subresource?: string;
  /** Without one, the action is for the whole cluster. */
  namespace?: string;
  name?: string;
}

function includes(values: string[] | undefined, value: string): boolean {
  return values !== undefined && (values.includes("*") || values.includes(value));
}

function ruleAllows(rule: ResourceRule, { verb, resource, subresource, name }: Action): boolean {
  const path = subresource ? `${resource.plural}/${subresource}` : resource.plural;
  const hasResource =
    includes(rule.resources, path) || (subresource !== undefined && includes(rule.resources, `*/${subresource}`));
  const hasName = !rule.resourceNames?.length || (name !== undefined && rule.resourceNames.includes(name));
  return includes(rule.verbs, verb) && includes(rule.apiGroups, resource.group) && hasResource && hasName;
}

export function rulesAllow(rules: ResourceRule[], action: Action): boolean {
  return rules.some((rule) => ruleAllows(rule, action));
}
