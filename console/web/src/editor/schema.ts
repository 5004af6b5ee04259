// What the OpenAPI schema says about a place in an object. No I/O.

import { isObject, member } from "../lib/json";

export interface Schema {
  $ref?: string;
  allOf?: Schema[];
  type?: string;
  format?: string;
  description?: string;
  enum?: unknown[];
  required?: string[];
  properties?: Record<string, Schema>;
  additionalProperties?: Schema | boolean;
  items?: Schema;
  "x-kubernetes-preserve-unknown-fields"?: boolean;
  "x-kubernetes-group-version-kind"?: { group: string; version: string; kind: string }[];
}

/** The schema of one kind, and those that it refers to. */
export interface KindSchema {
  root: Schema;
  definitions: Record<string, Schema>;
}

/** Keys of objects, and positions in lists. */
export type Path = (string | number)[];

export interface Mistake {
  path: Path;
  message: string;
}

function resolve(schema: Schema, kind: KindSchema): Schema {
  const name = (schema.$ref ?? schema.allOf?.[0]?.$ref)?.split("/").at(-1);
  const target = name === undefined ? undefined : member(kind.definitions, name);
  return target ? { ...target, description: schema.description ?? target.description } : schema;
}

function child(parent: Schema, step: string | number, kind: KindSchema): Schema | undefined {
  const others = typeof parent.additionalProperties === "object" ? parent.additionalProperties : undefined;
  const found = typeof step === "number" ? parent.items : (member(parent.properties, step) ?? others);
  return found && resolve(found, kind);
}

export function schemaAt(kind: KindSchema, path: Path): Schema | undefined {
  return path.reduce<Schema | undefined>((parent, step) => parent && child(parent, step, kind), kind.root);
}

/** The column at which a line's key starts, and those of the dashes before it. */
function readIndent(line: string): { column: number; dashes: number[] } {
  const prefix = /^ *(- +)*/.exec(line)?.[0] ?? "";
  return { column: prefix.length, dashes: [...prefix.matchAll(/-/g)].map(({ index }) => index) };
}

/** The path of the object in which the last line stands. It goes by indentation, since text that is being typed does not parse. */
export function pathOfLastLine(lines: string[]): Path {
  const path: Path = [];
  const last = readIndent(lines.at(-1) ?? "");
  let column = last.column;
  // A list may be indented as far as its key.
  let isInList = false;
  const enterLists = (dashes: number[]): void => {
    for (const dash of dashes.toReversed().filter((position) => position < column)) {
      path.unshift(0);
      column = dash;
      isInList = true;
    }
  };
  enterLists(last.dashes);
  for (const line of lines.slice(0, -1).toReversed()) {
    const indent = readIndent(line);
    const key = /^["']?([^\s#"'][^"']*?)["']?:(\s|$)/.exec(line.slice(indent.column))?.[1];
    if (key !== undefined && (indent.column < column || (isInList && indent.column === column))) {
      path.unshift(key);
      column = indent.column;
      isInList = false;
    }
    enterLists(indent.dashes);
  }
  return path;
}

function hasType(value: unknown, schema: Schema): boolean {
  switch (schema.type) {
    case "object":
      return isObject(value);
    case "array":
      return Array.isArray(value);
    case "integer":
      return Number.isInteger(value);
    case "string":
      return typeof value === "string" || (schema.format === "int-or-string" && typeof value === "number");
    case "number":
    case "boolean":
      return typeof value === schema.type;
    default:
      return true;
  }
}

/** Unknown fields and wrong types. The server's dry run finds the rest. */
export function findMistakes(value: unknown, kind: KindSchema, path: Path = [], schema: Schema = kind.root): Mistake[] {
  if (value === null) {
    return [];
  }
  if (!hasType(value, schema)) {
    return [{ path, message: `This must be of type ${schema.type}.` }];
  }
  const entries = Array.isArray(value) ? [...value.entries()] : Object.entries(isObject(value) ? value : {});
  const isClosed = schema.properties && !schema.additionalProperties && !schema["x-kubernetes-preserve-unknown-fields"];
  return entries.flatMap(([step, inner]) => {
    const innerSchema = child(schema, step, kind);
    if (innerSchema) {
      return findMistakes(inner, kind, [...path, step], innerSchema);
    }
    return isClosed ? [{ path: [...path, step], message: `There is no field "${step}" here.` }] : [];
  });
}
