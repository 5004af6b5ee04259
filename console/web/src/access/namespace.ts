// The namespace that lists show. It is part of their address, and the tab remembers it for the other pages.

import { useEffect } from "react";
import { useSearchParams } from "react-router";
import { PODS } from "../api/resources";
import { createStore, useStore } from "../lib/store";
import { useIdentity } from "./identity";
import { useCan } from "./rights";

export const ALL_NAMESPACES = "";

const STORAGE_KEY = "trireme.namespace";

const remembered = createStore(sessionStorage.getItem(STORAGE_KEY));

export function forgetNamespace(): void {
  remembered.set(null);
}

function homeNamespace(username: string | undefined): string {
  return /^system:serviceaccount:([^:]+):/.exec(username ?? "")?.[1] ?? "default";
}

/** `undefined` until the user's rights are known. */
export function useNamespace(): string | undefined {
  const [parameters] = useSearchParams();
  const inAddress = parameters.get("namespace");
  const last = useStore(remembered);
  const identity = useIdentity();
  const seesAll = useCan({ verb: "list", resource: PODS });

  useEffect(() => {
    if (inAddress !== null && inAddress !== remembered.get()) {
      sessionStorage.setItem(STORAGE_KEY, inAddress);
      remembered.set(inAddress);
    }
  }, [inAddress]);

  const chosen = inAddress ?? last;
  if (chosen !== null || seesAll === undefined) {
    return chosen ?? undefined;
  }
  return seesAll ? ALL_NAMESPACES : homeNamespace(identity.data?.username);
}
