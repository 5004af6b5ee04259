// The metadata of an object: its owners, labels and annotations.

import { ExpandableSection } from "@patternfly/react-core";
import type { ReactElement } from "react";
import { Link } from "react-router";
import { isKind, type Resource, SECRETS } from "../api/resources";
import type { KubeObject } from "../api/types";
import { Facts } from "../describe/Facts";
import { nameLink } from "../describe/links";
import { counted } from "../lib/format";
import { listAddress } from "../ui/addresses";
import { ObjectLink } from "../ui/ObjectLink";

/** `kubectl apply` copies the whole object into it, with the values of a Secret. */
const LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration";

function Annotations({ object }: { object: KubeObject }): ReactElement {
  const annotations = Object.entries(object.metadata.annotations ?? {});
  const isSecret = isKind(object, SECRETS);
  return (
    <ExpandableSection toggleText={counted(annotations.length, "annotation")}>
      {annotations.map(([key, value]) => (
        <p key={key}>
          <span className="subtle">{key}:</span>{" "}
          {isSecret && key === LAST_APPLIED ? "hidden because it contains the Secret's values" : value}
        </p>
      ))}
    </ExpandableSection>
  );
}

export function Metadata({ resource, object }: { resource: Resource; object: KubeObject }): ReactElement {
  const { namespace, ownerReferences, labels, annotations } = object.metadata;
  const labelLinks = Object.entries(labels ?? {}).map(([key, value]) => (
    <Link key={key} to={listAddress(resource, namespace, { labels: `${key}=${value}` })}>{`${key}=${value}`}</Link>
  ));
  const facts = {
    Namespace: nameLink("Namespace", namespace),
    Created: object.metadata.creationTimestamp,
    "To be deleted": object.metadata.deletionTimestamp,
    Finalizers: object.metadata.finalizers,
    Owners: ownerReferences?.map(({ uid, apiVersion, kind, name }) => (
      <ObjectLink key={uid} apiVersion={apiVersion} kind={kind} name={name} namespace={namespace} />
    )),
    Labels: labelLinks.length > 0 ? <div className="labels">{labelLinks}</div> : undefined,
    Annotations: Object.keys(annotations ?? {}).length > 0 ? <Annotations object={object} /> : undefined,
  };
  return <Facts facts={facts} />;
}
