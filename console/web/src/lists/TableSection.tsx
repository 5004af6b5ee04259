import { type ReactElement, useState } from "react";
import { Link } from "react-router";
import { pluralTitle } from "../api/resources";
import { formatCount } from "../lib/format";
import { useTable } from "../live/hooks";
import type { Source } from "../live/LiveList";
import { listAddress } from "../ui/addresses";
import { WhenLoaded } from "../ui/States";
import { Section } from "../ui/View";
import { ObjectTable } from "./ObjectTable";

/** A live list as one part of a page, with a link to the same list with its filters. */
export function TableSection({ source }: { source: Source }): ReactElement {
  const { resource, namespace = "", labelSelector, fieldSelector } = source;
  const table = useTable(source);
  const [order, setOrder] = useState("");
  const title = pluralTitle(resource);
  const address = listAddress(resource, namespace, { labels: labelSelector, fields: fieldSelector });
  const link = table.data && <Link to={address}>{`${formatCount(table.data.items.length)} in total: open the list`}</Link>;
  return (
    <Section title={title} aside={table.data?.items.length ? link : undefined}>
      <WhenLoaded loaded={table}>
        {({ items, columns }) =>
          items.length === 0 ? (
            <p className="subtle">There are none.</p>
          ) : (
            <ObjectTable
              resource={resource}
              rows={items}
              columns={columns}
              hasNamespace={resource.isNamespaced && !namespace}
              order={order}
              onOrder={setOrder}
            />
          )
        }
      </WhenLoaded>
    </Section>
  );
}
