import type { ReactElement } from "react";
import { ObjectLink } from "../ui/ObjectLink";

/** A link whose text is only the name. `kind` is a core kind, or `GROUP/VERSION/KIND`. */
export function nameLink(kind: string, name: string | undefined, namespace?: string): ReactElement | undefined {
  const slash = kind.lastIndexOf("/");
  const apiVersion = slash < 0 ? "v1" : kind.slice(0, slash);
  return name ? (
    <ObjectLink key={name} apiVersion={apiVersion} kind={kind.slice(slash + 1)} namespace={namespace} name={name} text={name} />
  ) : undefined;
}
