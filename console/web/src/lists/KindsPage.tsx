// Every kind that the user may list, by API group.

import type { ReactElement } from "react";
import { Link } from "react-router";
import { NamespacePicker } from "../access/NamespacePicker";
import { useNamespace } from "../access/namespace";
import { useMayList } from "../access/rights";
import { type ServedResource, useDiscovery } from "../api/discovery";
import { pluralTitle, resourceId } from "../api/resources";
import { groupBy } from "../lib/group";
import { listAddress } from "../ui/addresses";
import { FilterInput } from "../ui/Inputs";
import { Empty, Loading, WhenLoaded } from "../ui/States";
import { useParameter } from "../ui/useParameter";
import { Section, View } from "../ui/View";

function Groups({ resources, namespace }: { resources: ServedResource[]; namespace: string | undefined }): ReactElement {
  const groups = groupBy(resources, (resource) => resource.group);
  if (groups.size === 0) {
    return <Empty title="No matching kinds that you can list" />;
  }
  return (
    <div className="kind-groups">
      {[...groups.keys()].sort().map((group) => (
        <Section key={group} title={group || "core"}>
          <ul>
            {groups.get(group)?.map((resource) => (
              <li key={resource.plural}>
                <Link to={listAddress(resource, namespace)}>{pluralTitle(resource)}</Link>
              </li>
            ))}
          </ul>
        </Section>
      ))}
    </div>
  );
}

export function KindsPage(): ReactElement {
  const discovery = useDiscovery();
  const namespace = useNamespace();
  const mayList = useMayList(namespace);
  const [text, setText] = useParameter("filter");
  const isShown = (resource: ServedResource): boolean => {
    const names = [resourceId(resource), resource.kind.toLowerCase(), ...resource.shortNames];
    return resource.verbs.includes("list") && names.some((name) => name.includes(text.trim().toLowerCase()));
  };
  return (
    <View title="All kinds" actions={<NamespacePicker />}>
      <div className="row">
        <FilterInput label="Find a kind" value={text} onChange={setText} />
      </div>
      <WhenLoaded loaded={discovery}>
        {(resources) =>
          mayList ? <Groups resources={resources.filter(isShown).filter(mayList)} namespace={namespace} /> : <Loading />
        }
      </WhenLoaded>
    </View>
  );
}
