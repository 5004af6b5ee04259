// The page of one object of any kind. Its tabs and buttons follow the kind and the user's permissions.

import { Breadcrumb, BreadcrumbItem, Button, Tab, Tabs, TabTitleText } from "@patternfly/react-core";
import { lazy, type ReactElement, useEffect } from "react";
import { Link, Navigate, useLocation, useNavigate, useParams } from "react-router";
import { useCan } from "../access/rights";
import { ActionButtons } from "../actions/ActionButtons";
import { useOfferedActions } from "../actions/offered";
import type { ServedResource } from "../api/discovery";
import { isKind, NODES, PODS, pluralTitle } from "../api/resources";
import type { KubeObject } from "../api/types";
import { openPanel, type PanelView } from "../drawer/panels";
import { useOfferedPanels } from "../drawer/useOfferedPanels";
import { healthReader } from "../lists/rows";
import { WithResource } from "../lists/WithResource";
import { useObject, useTable } from "../live/hooks";
import { MetricsTab } from "../metrics/MetricsTab";
import { NODE_METRICS, POD_METRICS, usageSource } from "../metrics/usage";
import { PodDiagnosis } from "../pods/PodDiagnosis";
import { podsOf } from "../pods/podsOf";
import { TimelineTab } from "../timeline/TimelineTab";
import { listAddress, objectAddress } from "../ui/addresses";
import { Boundary } from "../ui/Boundary";
import { Empty, WhenLoaded } from "../ui/States";
import { StatusLabel } from "../ui/Status";
import { View } from "../ui/View";
import { isWorkload } from "../workloads/health";
import { WorkloadDiagnosis } from "../workloads/WorkloadDiagnosis";
import { OverviewTab } from "./OverviewTab";
import "./object.css";

const Logs = lazy(() => import("../logs/Logs"));
const RelatedTab = lazy(() => import("../related/RelatedTab"));
const YamlTab = lazy(() => import("../editor/YamlTab"));

interface ObjectProps {
  resource: ServedResource;
  object: KubeObject;
}

interface ObjectTabsProps extends ObjectProps {
  panels: PanelView[];
  maySeeUsage: boolean;
}

interface ObjectTab {
  /** The last part of its address. */
  id: string;
  title: string;
  content: ReactElement;
}

function LogsTab({ resource, object }: ObjectProps): ReactElement {
  const { search } = useLocation();
  const navigate = useNavigate();
  const moveToDrawer = (): void => {
    openPanel({ view: "Logs", resource, target: object.metadata, settings: search });
    void navigate(objectAddress(resource, object.metadata));
  };
  const button = (
    <Button variant="link" onClick={moveToDrawer}>
      Keep open in the drawer
    </Button>
  );
  return <Logs object={object} moreControls={button} />;
}

/** A shell only runs in the drawer. Its address opens it there, and goes on to the pod's page. */
function OpenShell({ resource, object }: ObjectProps): ReactElement {
  const { search } = useLocation();
  const { namespace, name } = object.metadata;
  useEffect(
    () => openPanel({ view: "Shell", resource, target: { namespace, name }, settings: search }),
    [resource, namespace, name, search],
  );
  return <Navigate to={objectAddress(resource, object.metadata)} replace />;
}

function tabsOf({ resource, object, panels, maySeeUsage }: ObjectTabsProps): ObjectTab[] {
  const usage = usageSource(object);
  const tabs: ObjectTab[] = [{ id: "", title: "Overview", content: <OverviewTab resource={resource} object={object} /> }];
  if (isWorkload(resource)) {
    tabs.push({ id: "timeline", title: "Timeline", content: <TimelineTab workload={object} /> });
  }
  if (panels.includes("Logs") && (isKind(object, PODS) || podsOf(object))) {
    tabs.push({ id: "logs", title: "Logs", content: <LogsTab resource={resource} object={object} /> });
  }
  if (maySeeUsage && usage) {
    tabs.push({ id: "metrics", title: "Metrics", content: <MetricsTab object={object} source={usage} /> });
  }
  tabs.push({ id: "related", title: "Related", content: <RelatedTab object={object} /> });
  tabs.push({ id: "yaml", title: "YAML", content: <YamlTab resource={resource} object={object} /> });
  return tabs;
}

function ObjectTabs(props: ObjectTabsProps): ReactElement {
  const { resource, object, panels } = props;
  const { tab: currentId = "" } = useParams();
  const navigate = useNavigate();
  const tabs = tabsOf(props);
  const current = tabs.find(({ id }) => id === currentId);
  if (currentId === "shell" && panels.includes("Shell")) {
    return <OpenShell resource={resource} object={object} />;
  }
  return (
    <>
      <Tabs
        className="object-tabs"
        aria-label="Views of the object"
        activeKey={currentId}
        onSelect={(_event, id) => navigate(objectAddress(resource, object.metadata, String(id)))}
      >
        {tabs.map(({ id, title }) => (
          <Tab key={id} eventKey={id} title={<TabTitleText>{title}</TabTitleText>} tabContentId="object-tab" />
        ))}
      </Tabs>
      <div id="object-tab" role="tabpanel" aria-label={current?.title} className="stack tab-content">
        {isKind(object, PODS) ? <PodDiagnosis pod={object} /> : <WorkloadDiagnosis workload={object} />}
        <Boundary key={currentId}>
          {current?.content ?? <Empty title="This object has no such view, or your roles do not allow it" />}
        </Boundary>
      </div>
    </>
  );
}

function ObjectView({ resource }: { resource: ServedResource }): ReactElement {
  const parameters = useParams();
  const target = { namespace: resource.isNamespaced ? parameters.namespace : undefined, name: parameters.name ?? "" };
  const { namespace, name } = target;
  const loaded = useObject({ resource, ...target });
  const table = useTable({ resource, ...target });
  const row = table.data?.items[0];
  const health = row && healthReader(table.data?.columns ?? [])(row);
  const actions = useOfferedActions(resource, target, [health?.text ?? ""]);
  const panels = useOfferedPanels(resource, target);
  const maySeeUsage = useCan({ verb: "list", resource: resource.kind === NODES.kind ? NODE_METRICS : POD_METRICS, namespace });
  // Everything appears at once, so that no tab or button moves under the pointer.
  const isKnown = actions && panels && maySeeUsage !== undefined && (table.data || table.error);
  const object = isKnown ? loaded.data : undefined;

  const breadcrumb = (
    <Breadcrumb>
      <BreadcrumbItem>
        <Link to={listAddress(resource, namespace)}>
          {namespace ? `${pluralTitle(resource)} in ${namespace}` : pluralTitle(resource)}
        </Link>
      </BreadcrumbItem>
    </Breadcrumb>
  );
  const buttons = object && (
    <>
      {panels?.includes("Shell") && (
        <Button variant="secondary" onClick={() => openPanel({ view: "Shell", resource, target })}>
          Shell
        </Button>
      )}
      <ActionButtons actions={actions ?? []} resource={resource} targets={[object.metadata]} />
    </>
  );
  return (
    <View title={name} breadcrumb={breadcrumb} badge={health && <StatusLabel {...health} />} actions={buttons}>
      <WhenLoaded loaded={{ data: object, error: loaded.error }}>
        {(found) =>
          found ? (
            <ObjectTabs
              key={found.metadata.uid}
              resource={resource}
              object={found}
              panels={panels ?? []}
              maySeeUsage={maySeeUsage === true}
            />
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
