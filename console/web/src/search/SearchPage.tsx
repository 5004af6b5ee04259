// A search across kinds. The API has none, so the page reads the names and labels of each kind, and keeps them for a minute.

import { Alert, Label } from "@patternfly/react-core";
import { useQueries } from "@tanstack/react-query";
import { type ReactElement, useEffect, useRef } from "react";
import { Link } from "react-router";
import { NamespacePicker } from "../access/NamespacePicker";
import { useNamespace } from "../access/namespace";
import { useMayList } from "../access/rights";
import { type ServedResource, useDiscovery } from "../api/discovery";
import { isForbidden } from "../api/errors";
import { pollOptions } from "../api/poll";
import { request } from "../api/request";
import { collectionPath, pluralTitle, resourceId, withQuery } from "../api/resources";
import type { KubeObject, List } from "../api/types";
import { counted } from "../lib/format";
import { createLimiter } from "../lib/limit";
import { Age } from "../ui/Age";
import { objectAddress } from "../ui/addresses";
import { FilterInput } from "../ui/Inputs";
import { SmallTable } from "../ui/SmallTable";
import { Empty, Loading } from "../ui/States";
import { useParameter } from "../ui/useParameter";
import { View } from "../ui/View";
import { kindRank, matcherFor, type Summary } from "./match";

const METADATA_LIST = "application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io,application/json";
const PAGE_ITEMS = 5000;
const MAX_RESULTS_PER_KIND = 25;

const limit = createLimiter(3);

/** Events and metrics only repeat the names of other objects. */
function isSearched(resource: ServedResource): boolean {
  return resource.verbs.includes("list") && resource.verbs.includes("watch") && resource.kind !== "Event";
}

async function listSummaries(path: string, signal: AbortSignal): Promise<Summary[]> {
  const summaries: Summary[] = [];
  let next: string | undefined;
  do {
    const list = await request<List<KubeObject>>(withQuery(path, { limit: PAGE_ITEMS, continue: next }), {
      accept: METADATA_LIST,
      signal,
    });
    for (const { metadata } of list.items ?? []) {
      const { name, namespace, labels, creationTimestamp } = metadata;
      summaries.push({ name, namespace, labels, creationTimestamp });
    }
    next = list.metadata.continue;
  } while (next);
  return summaries;
}

function Results({
  query,
  resources,
  namespace,
}: {
  query: string;
  resources: ServedResource[];
  namespace: string;
}): ReactElement {
  const paths = resources.map((resource) => collectionPath(resource, namespace));
  const lists = useQueries({
    queries: paths.map((path) =>
      pollOptions({ key: ["search", path], load: (signal) => limit(() => listSummaries(path, signal)) }),
    ),
  }).map((result) => result.data);
  const found = resources.map((resource, index) => ({
    resource,
    objects: lists[index]?.data?.filter(matcherFor(query, resource)) ?? [],
  }));
  const rows = found.flatMap(({ resource, objects }) =>
    objects.slice(0, MAX_RESULTS_PER_KIND).map((object) => ({ resource, object })),
  );
  const total = found.reduce((sum, { objects }) => sum + objects.length, 0);
  const waiting = lists.filter((list) => !list).length;
  const failed = resources.filter((_, index) => lists[index]?.error && !isForbidden(lists[index].error));
  return (
    <>
      <p role="status" className="subtle">
        {counted(total, "object")} found
        {waiting > 0 ? `, ${counted(waiting, "kind")} to go.` : ` in ${counted(resources.length, "kind")}.`}
        {total > rows.length && ` The first ${MAX_RESULTS_PER_KIND} of each kind are shown.`}
      </p>
      {failed.length > 0 && (
        <Alert variant="warning" isInline component="p" title={`Failed to search: ${failed.map(pluralTitle).join(", ")}`} />
      )}
      {total === 0 && waiting === 0 && <Empty title="Nothing matches" />}
      {total > 0 && (
        <SmallTable
          label="Results"
          rows={rows}
          rowKey={({ resource, object }) => `${resourceId(resource)}/${object.namespace}/${object.name}`}
          mainColumn="Name"
          columns={{
            Name: ({ resource, object }) => <Link to={objectAddress(resource, object)}>{object.name}</Link>,
            Kind: ({ resource }) => <Label isCompact>{resource.kind}</Label>,
            Namespace: ({ object }) => object.namespace,
            Age: ({ object }) => <Age time={object.creationTimestamp} />,
          }}
        />
      )}
    </>
  );
}

export function SearchPage(): ReactElement {
  const [query, setQuery] = useParameter("q");
  const namespace = useNamespace();
  const mayList = useMayList(namespace);
  const resources = useDiscovery().data;
  const toolbar = useRef<HTMLDivElement>(null);
  useEffect(() => toolbar.current?.querySelector("input")?.focus(), []);

  const results =
    resources && mayList && namespace !== undefined ? (
      <Results
        query={query}
        resources={resources
          .filter(isSearched)
          .filter(mayList)
          .sort((left, right) => kindRank(left) - kindRank(right))}
        namespace={namespace}
      />
    ) : (
      <Loading />
    );
  return (
    <View title="Search" actions={<NamespacePicker />}>
      <div ref={toolbar}>
        <FilterInput label="Name or label" value={query} onChange={setQuery} />
      </div>
      {query.trim() ? (
        results
      ) : (
        <Empty title="Search all kinds">
          Type a part of a name, or a label such as <code>app=web</code>. Add a kind to see only that, as in{" "}
          <code>service web</code>.
        </Empty>
      )}
    </View>
  );
}
