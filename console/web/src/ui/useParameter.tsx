// The settings of a view, such as its filters. They are part of the address, unless the view is in the drawer.

import { createContext, type ReactElement, type ReactNode, useContext, useState } from "react";
import { useNavigate, useSearchParams } from "react-router";

type Parameters = [query: string, change: (update: (query: string) => string) => void];

const LocalContext = createContext<Parameters | null>(null);

/** The views inside keep their settings here, and leave the address alone. */
export function LocalParameters({ initial = "", children }: { initial?: string; children: ReactNode }): ReactElement {
  return <LocalContext value={useState(initial)}>{children}</LocalContext>;
}

function useAddressParameters(): Parameters {
  const [parameters] = useSearchParams();
  const navigate = useNavigate();
  // Another setting may have changed since the last render.
  return [parameters.toString(), (update) => void navigate({ search: update(location.search) }, { replace: true })];
}

/** An empty value removes the setting. */
export function useParameter(name: string): [string, (value: string) => void] {
  const inAddress = useAddressParameters();
  const [query, change] = useContext(LocalContext) ?? inAddress;
  const set = (value: string): void =>
    change((before) => {
      const changed = new URLSearchParams(before);
      if (value) {
        changed.set(name, value);
      } else {
        changed.delete(name);
      }
      return changed.toString();
    });
  return [new URLSearchParams(query).get(name) ?? "", set];
}

export function useSwitchParameter(name: string): [boolean, (isOn: boolean) => void] {
  const [value, set] = useParameter(name);
  return [value === "true", (isOn) => set(isOn ? "true" : "")];
}
