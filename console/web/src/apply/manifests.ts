// Reads a file with any number of objects, as `kubectl apply -f` does. No I/O.

import { groupKind } from "../api/selectors";
import type { KubeObject } from "../api/types";
import { toDocuments } from "../editor/text";
import { formatBytes, formatCount } from "../lib/format";
import { isObject, textAt } from "../lib/json";

export const MAX_FILE_BYTES = 16 * 2 ** 20;
export const MAX_OBJECTS = 1000;

/** Other objects need these to exist, wherever they stand in the file. */
const FIRST_KINDS = ["/Namespace", "apiextensions.k8s.io/CustomResourceDefinition"];
/** A file saved from `kubectl get -o yaml` has these, and the server would refuse them for another object. */
const SERVER_METADATA = ["managedFields", "resourceVersion", "uid", "creationTimestamp", "generation", "selfLink"];

/** Windows saves with a byte order mark, and PowerShell's `>` in UTF-16. */
export function decodeFile(bytes: Uint8Array): string {
  if (bytes.length > MAX_FILE_BYTES) {
    throw new Error(`The file is larger than ${formatBytes(MAX_FILE_BYTES)}. Use kubectl apply for it.`);
  }
  const encodings: Record<string, string> = { "255,254": "utf-16le", "254,255": "utf-16be" };
  try {
    const decoder = new TextDecoder(encodings[bytes.subarray(0, 2).join()] ?? "utf-8", { fatal: true });
    return decoder.decode(bytes).replaceAll(/\r\n?/g, "\n");
  } catch {
    throw new Error("The file is not text in UTF-8 or UTF-16. Save it as UTF-8.");
  }
}

/** A `List`, or a list of one kind such as `RoleList`, stands for its items. */
function objectsIn(value: unknown, place: string): KubeObject[] {
  const kind = textAt(value, "kind");
  const apiVersion = textAt(value, "apiVersion");
  if (!isObject(value) || !kind || !apiVersion) {
    throw new Error(`${place} is not a Kubernetes object: it needs an apiVersion and a kind.`);
  }
  if (kind.endsWith("List") && "items" in value) {
    const defaults = kind === "List" ? {} : { apiVersion, kind: kind.slice(0, -"List".length) };
    const items = Array.isArray(value.items) ? value.items : [];
    return items.flatMap((item, index) =>
      objectsIn(isObject(item) ? { ...defaults, ...item } : item, `${place}, item ${index + 1},`),
    );
  }
  const name = textAt(value, "metadata.name");
  if (!isObject(value.metadata) || !name) {
    throw new Error(`${place} has no text in metadata.name. Add a name, or put it in quotes.`);
  }
  const metadata = Object.entries(value.metadata).filter(([field]) => !SERVER_METADATA.includes(field));
  return [{ ...value, apiVersion, kind, metadata: { ...Object.fromEntries(metadata), name } }];
}

/** In the order in which they are applied. Fails with a message for the user. */
export function readManifests(text: string): KubeObject[] {
  const objects: KubeObject[] = [];
  for (const [index, document] of toDocuments(text).entries()) {
    const [error] = document.errors;
    if (error) {
      throw new Error(`The YAML is not valid: ${error.message.split(":\n")[0]}.`);
    }
    const value: unknown = document.toJS();
    if (value !== null) {
      objects.push(...objectsIn(value, `Document ${index + 1}`));
    }
  }
  if (objects.length === 0) {
    throw new Error("There are no objects in the text.");
  }
  if (objects.length > MAX_OBJECTS) {
    throw new Error(`There are more than ${formatCount(MAX_OBJECTS)} objects. Use kubectl apply for them.`);
  }
  const isFirst = (object: KubeObject): boolean => FIRST_KINDS.includes(groupKind(object));
  return [...objects.filter(isFirst), ...objects.filter((object) => !isFirst(object))];
}
