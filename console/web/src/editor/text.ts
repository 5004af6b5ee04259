// Objects as YAML, and back. No I/O.

import { type Document, parseAllDocuments, parseDocument, stringify, type Tags } from "yaml";
import type { KubeObject } from "../api/types";
import { isObject, type JsonObject } from "../lib/json";

/** YAML 1.1 as `kubectl` reads it: `yes` is true and `0644` is octal, but dates and times stay text. */
const YAML_OPTIONS = {
  version: "1.1",
  customTags: (tags: Tags): Tags =>
    tags.filter((tag) => typeof tag === "string" || (!tag.tag.endsWith(":timestamp") && tag.format !== "TIME")),
} as const;

export function toYaml(object: unknown): string {
  return stringify(object, { ...YAML_OPTIONS, lineWidth: 0, sortMapEntries: true, aliasDuplicateObjects: false });
}

export function toDocument(text: string): Document {
  return parseDocument(text, YAML_OPTIONS);
}

export function toDocuments(text: string): Document[] {
  return [...parseAllDocuments(text, YAML_OPTIONS)];
}

/** Fails with a message for the user. */
export function fromYaml(text: string): JsonObject {
  const document = toDocument(text);
  const [error] = document.errors;
  if (error) {
    const isSeveral = error.code === "MULTIPLE_DOCS";
    throw new Error(
      isSeveral
        ? "This editor takes one object. Use Apply YAML in the header for several."
        : `The YAML is not valid: ${error.message.split(":\n")[0]}.`,
    );
  }
  const value: unknown = document.toJS();
  if (!isObject(value)) {
    throw new Error("The YAML is not an object.");
  }
  return value;
}

/** Leaves out what the cluster changes by itself, so that only another edit counts as a conflict. */
export function editablePart(object: KubeObject, subresources: string[]): JsonObject {
  const { managedFields: _fields, resourceVersion: _version, generation: _generation, ...metadata } = object.metadata;
  const editable: JsonObject = { ...object, metadata };
  if (subresources.includes("status")) {
    delete editable.status;
  }
  return editable;
}
