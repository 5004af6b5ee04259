// The logs and shells that are open in the drawer.

import { type Resource, resourceId } from "../api/resources";
import { createStore } from "../lib/store";
import { showToast } from "../ui/toasts";

/** A log of a workload holds up to 30 connections, and a browser allows about 250. */
const MAX_PANELS = 8;

export type PanelView = "Logs" | "Shell";

export interface PanelRequest {
  view: PanelView;
  resource: Resource;
  target: { namespace?: string; name: string };
  /** The settings that the view starts with, in the form of a query string. */
  settings?: string;
}

export interface Panel extends PanelRequest {
  id: string;
}

export interface DrawerContents {
  panels: Panel[];
  activeId: string | undefined;
  size: "collapsed" | "normal" | "large";
}

const EMPTY: DrawerContents = { panels: [], activeId: undefined, size: "normal" };

export const drawer = createStore(EMPTY);

export function showPanel(id: string): void {
  const { panels, size } = drawer.get();
  drawer.set({ panels, activeId: id, size: size === "collapsed" ? "normal" : size });
}

/** Shows the panel that is already open for the same thing, if there is one. */
export function openPanel(requested: PanelRequest): void {
  const { view, resource, target } = requested;
  const id = [view, resourceId(resource), target.namespace, target.name].join("/");
  const { panels } = drawer.get();
  if (!panels.some((panel) => panel.id === id)) {
    if (panels.length === MAX_PANELS) {
      showToast(`The drawer holds at most ${MAX_PANELS} logs and shells. Close one first.`, "warning");
      return;
    }
    drawer.set({ ...drawer.get(), panels: [...panels, { ...requested, id }] });
  }
  showPanel(id);
}

export function closePanel(id: string): void {
  const { panels, activeId, size } = drawer.get();
  const left = panels.filter((panel) => panel.id !== id);
  drawer.set(left.length === 0 ? EMPTY : { panels: left, activeId: activeId === id ? left.at(-1)?.id : activeId, size });
}

export function closeAllPanels(): void {
  drawer.set(EMPTY);
}
