// JSON values of unknown shape, and merge patches (RFC 7386).

export type JsonObject = Record<string, unknown>;

export function isObject(value: unknown): value is JsonObject {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** A member of the object itself. Keys come from users, so `constructor` must not find the prototype's. */
export function member<T>(object: Record<string, T> | undefined, key: string): T | undefined {
  return object && Object.hasOwn(object, key) ? object[key] : undefined;
}

/** The value at a path such as `spec.replicas`. */
export function valueAt(value: unknown, path: string): unknown {
  return path.split(".").reduce((parent, key) => (isObject(parent) ? member(parent, key) : undefined), value);
}

export function textAt(value: unknown, path: string): string | undefined {
  const found = valueAt(value, path);
  return typeof found === "string" ? found : undefined;
}

/** 0 if there is no number, as Kubernetes leaves out counts that are zero. */
export function numberAt(value: unknown, path: string): number {
  const found = valueAt(value, path);
  return typeof found === "number" ? found : 0;
}

export function listAt(value: unknown, path: string): unknown[] {
  const found = valueAt(value, path);
  return Array.isArray(found) ? found : [];
}

export function isEqual(left: unknown, right: unknown): boolean {
  if (Array.isArray(left) && Array.isArray(right)) {
    return left.length === right.length && left.every((item, index) => isEqual(item, right[index]));
  }
  if (isObject(left) && isObject(right)) {
    const keys = Object.keys(left);
    return keys.length === Object.keys(right).length && keys.every((key) => isEqual(left[key], member(right, key)));
  }
  return left === right;
}

/** The patch that turns `before` into `after`. */
export function createMergePatch(before: JsonObject, after: JsonObject): JsonObject {
  const patch = new Map<string, unknown>();
  for (const key of new Set([...Object.keys(before), ...Object.keys(after)])) {
    const old = member(before, key);
    const changed = member(after, key);
    if (!isEqual(old, changed)) {
      patch.set(key, isObject(old) && isObject(changed) ? createMergePatch(old, changed) : (changed ?? null));
    }
  }
  return Object.fromEntries(patch);
}

export function applyMergePatch(target: JsonObject, patch: JsonObject): JsonObject {
  const result = new Map(Object.entries(target));
  for (const [key, value] of Object.entries(patch)) {
    const old = result.get(key);
    if (value === null) {
      result.delete(key);
    } else {
      result.set(key, isObject(value) ? applyMergePatch(isObject(old) ? old : {}, value) : value);
    }
  }
  return Object.fromEntries(result);
}
