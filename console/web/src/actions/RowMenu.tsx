import { Dropdown, DropdownItem, DropdownList } from "@patternfly/react-core";
import { EllipsisVIcon } from "@patternfly/react-icons";
import { type ReactElement, useRef, useState } from "react";
import type { Resource } from "../api/resources";
import { openPanel } from "../drawer/panels";
import { useOfferedPanels } from "../drawer/useOfferedPanels";
import { useOfferedActions } from "./offered";
import { openAction, type Target } from "./open";

interface RowMenuProps {
  resource: Resource;
  target: Target;
  state: string;
}

function Items({ resource, target, state }: RowMenuProps): ReactElement {
  const actions = useOfferedActions(resource, target, [state]);
  const panels = useOfferedPanels(resource, target);
  if (!actions || !panels) {
    return <DropdownItem isDisabled>Loading</DropdownItem>;
  }
  return (
    <>
      {panels.map((view) => (
        <DropdownItem key={view} onClick={() => openPanel({ view, resource, target })}>
          {view}
        </DropdownItem>
      ))}
      {actions.map((action) => (
        <DropdownItem
          key={action.title}
          isDanger={action.isDangerous}
          onClick={() => openAction.set({ action, resource, targets: [target] })}
        >
          {action.title}
        </DropdownItem>
      ))}
      {panels.length + actions.length === 0 && <DropdownItem isDisabled>Your roles allow no action</DropdownItem>}
    </>
  );
}

/** A list has many of these, so the menu exists only while it is open. */
export function RowMenu(props: RowMenuProps): ReactElement {
  const toggleRef = useRef<HTMLButtonElement>(null);
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <button
        ref={toggleRef}
        type="button"
        className="row-menu"
        aria-label={`Actions for ${props.target.name}`}
        aria-haspopup="menu"
        aria-expanded={isOpen}
        onClick={() => setOpen(!isOpen)}
      >
        <EllipsisVIcon />
      </button>
      {isOpen && (
        <Dropdown
          isOpen
          onOpenChange={setOpen}
          onSelect={() => setOpen(false)}
          toggle={{ toggleRef, toggleNode: null }}
          popperProps={{ position: "right", appendTo: () => document.body }}
        >
          <DropdownList>
            <Items {...props} />
          </DropdownList>
        </Dropdown>
      )}
    </>
  );
}
