// The action whose dialog is open. The frame shows the dialog, so that it outlives the row that it was opened from.

import type { ComponentType } from "react";
import type { Resource } from "../api/resources";
import type { KubeObject } from "../api/types";
import { createStore } from "../lib/store";

/** More objects than this cannot be reviewed in a dialog. */
export const MAX_TARGETS = 500;

export interface Target {
  namespace?: string;
  name: string;
  uid?: string;
}

export interface ActionProps {
  resource: Resource;
  /** There is only one, unless the action `takesSeveral`. */
  objects: [KubeObject, ...KubeObject[]];
  onClose: () => void;
}

export interface Action {
  title: string;
  dialog: ComponentType<ActionProps>;
  takesSeveral?: boolean;
  isDangerous?: boolean;
}

export interface OpenAction {
  action: Action;
  resource: Resource;
  targets: Target[];
}

export const openAction = createStore<OpenAction | null>(null);
