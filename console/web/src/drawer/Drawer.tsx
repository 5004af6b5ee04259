// The drawer below the page. Its panels stay mounted while they are hidden, so that their connections stay open.

import { Button } from "@patternfly/react-core";
import { AngleDownIcon, AngleUpIcon, CompressIcon, ExpandIcon, ListIcon, TerminalIcon, TimesIcon } from "@patternfly/react-icons";
import { lazy, type ReactElement, useState } from "react";
import { isKind, PODS } from "../api/resources";
import type { KubeObject } from "../api/types";
import { useStore } from "../lib/store";
import { useObject } from "../live/hooks";
import { Boundary } from "../ui/Boundary";
import { Empty, WhenLoaded } from "../ui/States";
import { LocalParameters } from "../ui/useParameter";
import { closePanel, type DrawerContents, drawer, type Panel, showPanel } from "./panels";
import "./drawer.css";

const Logs = lazy(() => import("../logs/Logs"));
const Shell = lazy(() => import("../terminal/Shell"));

function panelTitle({ view, target }: Panel): string {
  return `${view}: ${target.name}`;
}

function PanelContent({ panel: { view, resource, target } }: { panel: Panel }): ReactElement {
  const { data, error } = useObject({ resource, namespace: target.namespace, name: target.name });
  // The last lines of a pod that is deleted are often the ones that matter, so they stay.
  const [lastKnown, setLastKnown] = useState<KubeObject>();
  if (data && data !== lastKnown) {
    setLastKnown(data);
  }
  return (
    <WhenLoaded loaded={{ data: lastKnown ?? data, error }}>
      {(object) => {
        if (!object) {
          return <Empty title={`There is no such ${resource.kind}`} />;
        }
        return view === "Shell" && isKind(object, PODS) ? <Shell pod={object} /> : <Logs object={object} />;
      }}
    </WhenLoaded>
  );
}

function SizeButtons({ size }: { size: DrawerContents["size"] }): ReactElement {
  const toggle = (other: DrawerContents["size"]): void =>
    drawer.set({ ...drawer.get(), size: size === other ? "normal" : other });
  return (
    <div className="drawer-sizes">
      <Button
        variant="plain"
        aria-label={size === "large" ? "Make the drawer smaller" : "Make the drawer larger"}
        icon={size === "large" ? <CompressIcon /> : <ExpandIcon />}
        onClick={() => toggle("large")}
      />
      <Button
        variant="plain"
        aria-label={size === "collapsed" ? "Show the drawer" : "Collapse the drawer"}
        icon={size === "collapsed" ? <AngleUpIcon /> : <AngleDownIcon />}
        onClick={() => toggle("collapsed")}
      />
    </div>
  );
}

export function Drawer(): ReactElement | null {
  const { panels, activeId, size } = useStore(drawer);
  if (panels.length === 0) {
    return null;
  }
  return (
    <aside aria-label="Drawer" className={`drawer is-${size}`}>
      <div className="drawer-bar">
        <ul className="drawer-tabs">
          {panels.map((panel) => (
            <li key={panel.id} className={panel.id === activeId ? "is-active" : undefined}>
              <button
                type="button"
                aria-label={panelTitle(panel)}
                aria-pressed={panel.id === activeId}
                title={`${panelTitle(panel)} in ${panel.target.namespace}`}
                onClick={() => showPanel(panel.id)}
              >
                {panel.view === "Shell" ? <TerminalIcon /> : <ListIcon />} {panel.target.name}
              </button>
              <button type="button" aria-label={`Close ${panelTitle(panel)}`} onClick={() => closePanel(panel.id)}>
                <TimesIcon />
              </button>
            </li>
          ))}
        </ul>
        <SizeButtons size={size} />
      </div>
      {panels.map((panel) => (
        <section
          key={panel.id}
          aria-label={panelTitle(panel)}
          className="drawer-panel"
          hidden={panel.id !== activeId || size === "collapsed"}
        >
          <LocalParameters initial={panel.settings}>
            <Boundary>
              <PanelContent panel={panel} />
            </Boundary>
          </LocalParameters>
        </section>
      ))}
    </aside>
  );
}
