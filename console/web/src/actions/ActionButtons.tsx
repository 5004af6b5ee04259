import { Button } from "@patternfly/react-core";
import type { ReactElement } from "react";
import type { Resource } from "../api/resources";
import { type Action, openAction, type Target } from "./open";

interface ActionButtonsProps {
  actions: Action[];
  resource: Resource;
  targets: Target[];
}

export function ActionButtons({ actions, resource, targets }: ActionButtonsProps): ReactElement {
  return (
    <>
      {actions.map((action) => (
        <Button
          key={action.title}
          variant="secondary"
          isDanger={action.isDangerous}
          onClick={() => openAction.set({ action, resource, targets })}
        >
          {action.title}
        </Button>
      ))}
    </>
  );
}
