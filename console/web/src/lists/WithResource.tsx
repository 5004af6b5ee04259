import type { ReactElement } from "react";
import { Link, useParams } from "react-router";
import { findById, type ServedResource, useDiscovery } from "../api/discovery";
import { Empty, WhenLoaded } from "../ui/States";
import { View } from "../ui/View";

/** Finds the resource that the address names. */
export function WithResource({ children }: { children: (resource: ServedResource) => ReactElement }): ReactElement {
  const { resource: id = "" } = useParams();
  const discovery = useDiscovery();
  const resource = findById(discovery.data, id);
  if (resource) {
    return children(resource);
  }
  return (
    <View title={id}>
      <WhenLoaded loaded={discovery}>
        {() => (
          <Empty title="The cluster has no such kind">
            <Link to="/kinds">See all kinds</Link>
          </Empty>
        )}
      </WhenLoaded>
    </View>
  );
}
