import type { ReactNode } from "react";
import type { KubeObject } from "../api/types";
import { valueAt } from "../lib/json";
import type { FactList } from "./Facts";

/** What the page of one kind shows, beside the metadata, conditions and events that every page has. */
export interface Description {
  summary: FactList;
  /** Above the object's pods. */
  leading?: ReactNode;
  /** Below the object's pods. */
  sections?: ReactNode;
}

/** Takes the path of each term's value. */
export function factsAt(object: KubeObject, paths: Record<string, string>): FactList {
  return Object.fromEntries(Object.entries(paths).map(([term, path]) => [term, valueAt(object, path)]));
}
