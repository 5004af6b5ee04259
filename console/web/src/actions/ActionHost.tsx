// Shows the dialog of the open action, after it has read the objects as they are now.

import { type ReactElement, useEffect, useState } from "react";
import { useLocation } from "react-router";
import { asError, hasCode } from "../api/errors";
import { NOT_LOADED } from "../api/poll";
import { request } from "../api/request";
import { objectPath } from "../api/resources";
import type { KubeObject, Loaded } from "../api/types";
import { createLimiter } from "../lib/limit";
import { useStore } from "../lib/store";
import { Dialog } from "../ui/Dialog";
import { Loading, Problem } from "../ui/States";
import { type OpenAction, openAction, type Target } from "./open";

const limit = createLimiter(4);

function close(): void {
  openAction.set(null);
}

/** Leaves out the objects that are gone, and those that have been replaced under the same name. */
async function readTargets({ resource, targets }: OpenAction, signal: AbortSignal): Promise<KubeObject[]> {
  const read = async (target: Target): Promise<KubeObject[]> => {
    try {
      const object = await limit(() => request<KubeObject>(objectPath(resource, target), { signal }));
      return !target.uid || object.metadata.uid === target.uid ? [object] : [];
    } catch (error) {
      if (hasCode(error, 404)) {
        return [];
      }
      throw error;
    }
  };
  return (await Promise.all(targets.map(read))).flat();
}

function ActionDialog({ open }: { open: OpenAction }): ReactElement | null {
  const [loaded, setLoaded] = useState<Loaded<KubeObject[]>>(NOT_LOADED);
  const [isSlow, setSlow] = useState(false);
  useEffect(() => {
    const stop = new AbortController();
    const timer = setTimeout(() => setSlow(true), 300);
    readTargets(open, stop.signal).then(
      (data) => setLoaded({ data, error: undefined }),
      (thrown: unknown) => setLoaded({ data: undefined, error: asError(thrown) }),
    );
    return () => {
      stop.abort();
      clearTimeout(timer);
    };
  }, [open]);

  const [first, ...others] = loaded.data ?? [];
  if (first) {
    return <open.action.dialog resource={open.resource} objects={[first, ...others]} onClose={close} />;
  }
  const isLoading = !loaded.data && !loaded.error;
  if (isLoading && !isSlow) {
    return null;
  }
  return (
    <Dialog title={open.action.title} onClose={close}>
      {isLoading && <Loading />}
      {loaded.data && <p>What you have selected no longer exists.</p>}
      <Problem error={loaded.error} />
    </Dialog>
  );
}

export function ActionHost(): ReactElement | null {
  const open = useStore(openAction);
  const { pathname } = useLocation();
  // biome-ignore lint/correctness/useExhaustiveDependencies: a dialog ends with the page that it was opened from
  useEffect(() => close, [pathname]);
  return open && <ActionDialog key={`${open.action.title} ${open.targets[0]?.uid}`} open={open} />;
}
