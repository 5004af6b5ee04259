// Which objects a search finds. No I/O.

import type { Resource } from "../api/resources";
import { member } from "../lib/json";
import type { Row } from "../live/forms";

export type Summary = Row["metadata"];

/** Each word must be a label such as `app=web`, a part of the name, or the whole kind or namespace. */
export function matcherFor(query: string, resource: Resource): (object: Summary) => boolean {
  const kindNames = [resource.kind.toLowerCase(), resource.plural];
  const tests = query
    .split(/\s+/)
    .filter(Boolean)
    .map((word) => {
      const [key = "", value] = word.split(/==?/);
      if (value !== undefined) {
        return ({ labels }: Summary) => (value === "" ? member(labels, key) !== undefined : member(labels, key) === value);
      }
      const lower = word.toLowerCase();
      return ({ name, namespace }: Summary) =>
        kindNames.includes(lower) || namespace === lower || name.toLowerCase().includes(lower);
    });
  return (object) => tests.every((test) => test(object));
}
