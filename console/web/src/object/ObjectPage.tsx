// The page of one object of any kind. Its tabs follow the kind and the user's rights.

import { Breadcrumb, BreadcrumbItem, Tab, Tabs, TabTitleText } from "@patternfly/react-core";
import { lazy, type ReactElement } from "react";
import { Link, useNavigate, useParams } from "react-router";
import { useCan } from "../access/rights";
import { ObjectActions } from "../actions/ObjectActions";
import type { ServedResource } from "../api/discovery";
import { isKind, PODS, pluralTitle } from "../api/resources";
import type { KubeObject } from "../api/types";
import { plainText, stateColumn } from "../lists/rows";
import { WithResource } from "../lists/WithResource";
import { useObject, useTable } from "../live/hooks";
import { MetricsTab } from "../metrics/MetricsTab";
import { usageSource } from "../metrics/usage";
import { PodDiagnosis } from "../pods/PodDiagnosis";
import { podsOf } from "../pods/podsOf";
import { listAddress, objectAddress } from "../ui/addresses";
import { Boundary } from "../ui/Boundary";
import { Empty, WhenLoaded } from "../ui/States";
import { StatusLabel } from "../ui/Status";
import { View } from "../ui/View";
import { OverviewTab } from "./OverviewTab";
import "./object.css";

const LogsTab = lazy(() => import("../logs/LogsTab"));
const RelatedTab = lazy(() => import("../related/RelatedTab"));
const ShellTab = lazy(() => import("../terminal/ShellTab"));
const YamlTab = lazy(() => import("../editor/YamlTab"));

interface ObjectProps {
  resource: ServedResource;
  object: KubeObject;
}

interface ObjectTab {
  /** The last part of its address. */
  id: string;
  title: string;
  content: ReactElement;
}

function useTabs({ resource, object }: ObjectProps): ObjectTab[] {
  const { namespace } = object.metadata;
  const pod = isKind(object, PODS) ? object : undefined;
  const name = pod?.metadata.name;
  const usage = usageSource(object);
  const mayReadLogs = useCan({ verb: "get", resource: PODS, subresource: "log", namespace, name });
  const mayExecute = useCan({ verb: "create", resource: PODS, subresource: "exec", namespace, name });
  const maySeeUsage = useCan({ verb: "list", resource: usage?.resource ?? PODS, namespace });

  const tabs: ObjectTab[] = [{ id: "", title: "Overview", content: <OverviewTab resource={resource} object={object} /> }];
  if (mayReadLogs && namespace && (pod || podsOf(object))) {
    tabs.push({ id: "logs", title: "Logs", content: <LogsTab object={object} /> });
  }
  if (mayExecute && pod) {
    tabs.push({ id: "shell", title: "Shell", content: <ShellTab pod={pod} /> });
  }
  if (maySeeUsage && usage) {
    tabs.push({ id: "metrics", title: "Metrics", content: <MetricsTab source={usage} /> });
  }
  tabs.push({ id: "related", title: "Related", content: <RelatedTab object={object} /> });
  tabs.push({ id: "yaml", title: "YAML", content: <YamlTab resource={resource} object={object} /> });
  return tabs;
}

function ObjectTabs({ resource, object }: ObjectProps): ReactElement {
  const { tab: current = "" } = useParams();
  const navigate = useNavigate();
  const tabs = useTabs({ resource, object });
  return (
    <>
      {isKind(object, PODS) && <PodDiagnosis pod={object} />}
      <Tabs
        className="object-tabs"
        aria-label="Views of the object"
        activeKey={current}
        onSelect={(_event, id) => navigate(objectAddress(resource, object.metadata, String(id)))}
      >
        {tabs.map(({ id, title }) => (
          <Tab key={id} eventKey={id} title={<TabTitleText>{title}</TabTitleText>} tabContentId="object-tab" />
        ))}
      </Tabs>
      <div
        id="object-tab"
        role="tabpanel"
        aria-label={tabs.find(({ id }) => id === current)?.title}
        className="stack tab-content"
      >
        <Boundary key={current}>
          {tabs.find(({ id }) => id === current)?.content ?? (
            <Empty title="This object has no such view, or your roles do not allow it" />
          )}
        </Boundary>
      </div>
    </>
  );
}

function ObjectView({ resource }: { resource: ServedResource }): ReactElement {
  const parameters = useParams();
  const name = parameters.name ?? "";
  const namespace = resource.isNamespaced ? parameters.namespace : undefined;
  const loaded = useObject({ resource, namespace, name });
  const table = useTable({ resource, namespace, name }).data;
  const state = plainText(table?.items[0]?.cells[stateColumn(table.columns)]);
  const breadcrumb = (
    <Breadcrumb>
      <BreadcrumbItem>
        <Link to={listAddress(resource, namespace)}>
          {namespace ? `${pluralTitle(resource)} in ${namespace}` : pluralTitle(resource)}
        </Link>
      </BreadcrumbItem>
    </Breadcrumb>
  );
  return (
    <View
      title={name}
      breadcrumb={breadcrumb}
      badge={state && <StatusLabel text={state} />}
      actions={loaded.data && <ObjectActions resource={resource} object={loaded.data} />}
    >
      <WhenLoaded loaded={loaded}>
        {(object) =>
          object ? (
            <ObjectTabs key={object.metadata.uid} resource={resource} object={object} />
          ) : (
            <Empty title={`There is no such ${resource.kind}`}>
              It may have been deleted. If one with this name is created, it appears here.
            </Empty>
          )
        }
      </WhenLoaded>
    </View>
  );
}

export function ObjectPage(): ReactElement {
  return <WithResource>{(resource) => <ObjectView resource={resource} />}</WithResource>;
}
