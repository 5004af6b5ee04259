import { type ReactElement, useMemo, useState } from "react";
import { Link } from "react-router";
import { pluralTitle } from "../api/resources";
import { formatCount } from "../lib/format";
import { useTable } from "../live/hooks";
import type { Source } from "../live/LiveList";
import { listAddress } from "../ui/addresses";
import { WhenLoaded } from "../ui/States";
import { Section } from "../ui/View";
import { ObjectTable } from "./ObjectTable";

interface TableSectionProps {
  source: Source;
  /** Takes the UID of an object's controller. */
  isShown?: (ownerUid: string | undefined) => boolean;
  firstOrder?: string;
}

/** A live list as one part of a page, with a link to the same list with its filters. */
export function TableSection({ source, isShown, firstOrder = "" }: TableSectionProps): ReactElement {
  const { resource, namespace = "", labelSelector, fieldSelector } = source;
  const table = useTable(source);
  const [order, setOrder] = useState(firstOrder);
  const all = table.data?.items;
  const rows = useMemo(() => (all ?? []).filter((row) => isShown?.(row.ownerUid) ?? true), [all, isShown]);
  const address = listAddress(resource, namespace, { labels: labelSelector, fields: fieldSelector });
  // The list has no filter for owners, so it would show more than this section.
  const hasLink = rows.length > 0 && rows.length === all?.length;
  return (
    <Section
      title={pluralTitle(resource)}
      aside={hasLink && <Link to={address}>{`Open the list (${formatCount(rows.length)})`}</Link>}
    >
      <WhenLoaded loaded={table}>
        {({ columns }) =>
          rows.length === 0 ? (
            <p className="subtle">There are none.</p>
          ) : (
            <ObjectTable
              resource={resource}
              namespace={namespace}
              rows={rows}
              columns={columns}
              order={order}
              onOrder={setOrder}
            />
          )
        }
      </WhenLoaded>
    </Section>
  );
}
