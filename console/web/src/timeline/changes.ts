// The fields in which two JSON values differ. No I/O.

import { isEqual, isObject, member, textAt } from "../lib/json";

export interface FieldChange {
  /** Such as `spec.containers[web].image`. */
  path: string;
  /** `undefined` if the field was added. */
  before: unknown;
  /** `undefined` if the field was removed. */
  after: unknown;
}

/** The items of a list by their names, if each has its own. */
function byName(list: unknown): Record<string, unknown> | undefined {
  if (!Array.isArray(list)) {
    return list === undefined ? {} : undefined;
  }
  const named = new Map(list.map((item) => [textAt(item, "name"), item]));
  return named.size === list.length && !named.has(undefined) ? Object.fromEntries(named) : undefined;
}

function memberChanges(
  before: Record<string, unknown>,
  after: Record<string, unknown>,
  pathOf: (key: string) => string,
): FieldChange[] {
  const keys = new Set([...Object.keys(before), ...Object.keys(after)]);
  return [...keys].flatMap((key) => fieldChanges(member(before, key), member(after, key), pathOf(key)));
}

/** The items of lists such as containers and variables are matched by name, so that an insertion is one change. */
export function fieldChanges(before: unknown, after: unknown, path = ""): FieldChange[] {
  if (isEqual(before, after)) {
    return [];
  }
  if (isObject(before) && isObject(after)) {
    return memberChanges(before, after, (key) => (path ? `${path}.${key}` : key));
  }
  const namedBefore = byName(before);
  const namedAfter = byName(after);
  const changes = namedBefore && namedAfter ? memberChanges(namedBefore, namedAfter, (name) => `${path}[${name}]`) : [];
  // Lists with the same items still differ in their order.
  return changes.length > 0 ? changes : [{ path, before, after }];
}
