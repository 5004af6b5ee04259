// The facts that every object has: the server's columns, its owners, labels and annotations.

import {
  DescriptionList,
  DescriptionListDescription,
  DescriptionListGroup,
  DescriptionListTerm,
  ExpandableSection,
  Label,
} from "@patternfly/react-core";
import type { ReactElement, ReactNode } from "react";
import { Link } from "react-router";
import { isKind, NAMESPACES, NODES, PODS, type Resource, SECRETS } from "../api/resources";
import type { KubeObject } from "../api/types";
import { counted, formatDate } from "../lib/format";
import { cellText, shownColumns } from "../lists/rows";
import { useTable } from "../live/hooks";
import { Age, useNow } from "../ui/Age";
import { listAddress, objectAddress } from "../ui/addresses";
import { ObjectLink } from "../ui/ObjectLink";
import { Section } from "../ui/View";

/** `kubectl apply` copies the whole object into it, with the values of a Secret. */
const LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration";

type Fact = [term: string, value: ReactNode];

function Facts({ facts }: { facts: Fact[] }): ReactElement {
  return (
    <DescriptionList isHorizontal isCompact className="facts">
      {facts.map(([term, value]) => (
        <DescriptionListGroup key={term}>
          <DescriptionListTerm>{term}</DescriptionListTerm>
          <DescriptionListDescription>{value}</DescriptionListDescription>
        </DescriptionListGroup>
      ))}
    </DescriptionList>
  );
}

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

function metadataFacts(resource: Resource, object: KubeObject): Fact[] {
  const {
    namespace,
    creationTimestamp,
    deletionTimestamp,
    finalizers,
    ownerReferences = [],
    labels = {},
    annotations = {},
  } = object.metadata;
  const labelLinks = Object.entries(labels).map(([key, value]) => (
    <Link key={key} to={listAddress(resource, namespace, { labels: `${key}=${value}` })}>
      <Label isCompact textMaxWidth="100%">{`${key}=${value}`}</Label>
    </Link>
  ));
  const owners = ownerReferences.map((owner) => (
    <p key={owner.uid}>
      <ObjectLink apiVersion={owner.apiVersion} kind={owner.kind} name={owner.name} namespace={namespace} />
    </p>
  ));
  const facts = {
    Namespace: namespace && <Link to={objectAddress(NAMESPACES, { name: namespace })}>{namespace}</Link>,
    Created: creationTimestamp && <Age time={creationTimestamp} suffix={` ago (${formatDate(creationTimestamp)})`} />,
    "To be deleted": deletionTimestamp && formatDate(deletionTimestamp),
    Finalizers: finalizers?.join(", "),
    Owners: owners.length > 0 && owners,
    Labels: labelLinks.length > 0 && <div className="labels">{labelLinks}</div>,
    Annotations: Object.keys(annotations).length > 0 && <Annotations object={object} />,
  };
  return Object.entries(facts).filter(([, value]) => value);
}

export function Details({ resource, object }: { resource: Resource; object: KubeObject }): ReactElement {
  const { namespace, name } = object.metadata;
  const table = useTable({ resource, namespace, name }).data;
  const now = useNow();
  const row = table?.items[0];
  const columns = shownColumns(table?.columns ?? [], { namespace: false, wide: true });
  const summary = columns.flatMap((column): Fact[] => {
    const text = row ? cellText(row, column, now) : "";
    if (["Name", "Age", "Created At"].includes(column.name) || text === "" || text === "<none>") {
      return [];
    }
    const isNode = column.name === "Node" && isKind(object, PODS);
    return [
      [
        column.name,
        isNode ? (
          <Link key={text} to={objectAddress(NODES, { name: text })}>
            {text}
          </Link>
        ) : (
          text
        ),
      ],
    ];
  });
  return (
    <div className="columns">
      {summary.length > 0 && (
        <Section title="Summary">
          <Facts facts={summary} />
        </Section>
      )}
      <Section title="Metadata">
        <Facts facts={metadataFacts(resource, object)} />
      </Section>
    </div>
  );
}
