import type { ReactElement } from "react";
import { Link } from "react-router";
import { findByKind, useDiscovery } from "../api/discovery";
import { objectAddress } from "./addresses";

interface ObjectLinkProps {
  apiVersion: string;
  kind: string;
  namespace: string | undefined;
  name: string;
  /** By default, the kind and the name. */
  text?: string;
}

/** A reference to a kind that the cluster does not serve stays plain text. */
export function ObjectLink({ apiVersion, kind, namespace, name, text = `${kind} ${name}` }: ObjectLinkProps): ReactElement {
  const resource = findByKind(useDiscovery().data, apiVersion, kind);
  return resource ? <Link to={objectAddress(resource, { namespace, name })}>{text}</Link> : <span>{text}</span>;
}
