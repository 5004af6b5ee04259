import { expect, test } from "vitest";
import { DEPLOYMENTS, PODS, SECRETS } from "../api/resources";
import { type Action, rulesAllow } from "./rules";

const RULES = [
  { verbs: ["get", "list"], apiGroups: [""], resources: ["pods", "pods/log"] },
  { verbs: ["*"], apiGroups: [""], resources: ["secrets"], resourceNames: ["mine"] },
  { verbs: ["patch"], apiGroups: ["*"], resources: ["*/scale"] },
];

test.each<[Action, boolean]>([
  [{ verb: "list", resource: PODS }, true],
  [{ verb: "delete", resource: PODS }, false],
  [{ verb: "get", resource: PODS, subresource: "log" }, true],
  [{ verb: "get", resource: PODS, subresource: "exec" }, false],
  [{ verb: "delete", resource: SECRETS, name: "mine" }, true],
  [{ verb: "list", resource: SECRETS }, false],
  [{ verb: "patch", resource: DEPLOYMENTS, subresource: "scale" }, true],
  [{ verb: "patch", resource: DEPLOYMENTS }, false],
])("case %#", (action, isAllowed) => {
  expect(rulesAllow(RULES, action)).toBe(isAllowed);
});
