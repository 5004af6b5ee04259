// Short notes that confirm an action.

import { Alert, AlertActionCloseButton, AlertGroup } from "@patternfly/react-core";
import type { ReactElement } from "react";
import { createStore, useStore } from "../lib/store";

const TOAST_MS = 5000;

interface Toast {
  id: number;
  text: string;
  variant: "success" | "warning";
}

const toasts = createStore<Toast[]>([]);
let lastId = 0;

export function showToast(text: string, variant: Toast["variant"] = "success"): void {
  lastId += 1;
  toasts.set([...toasts.get(), { id: lastId, text, variant }]);
}

function removeToast(id: number): void {
  toasts.set(toasts.get().filter((toast) => toast.id !== id));
}

export function Toasts(): ReactElement {
  return (
    <AlertGroup isToast isLiveRegion hasAnimations={false} className="toasts">
      {useStore(toasts).map(({ id, text, variant }) => (
        <Alert
          key={id}
          variant={variant}
          component="p"
          title={text}
          timeout={TOAST_MS}
          onTimeout={() => removeToast(id)}
          actionClose={<AlertActionCloseButton onClose={() => removeToast(id)} />}
        />
      ))}
    </AlertGroup>
  );
}
