import {
  Divider,
  MenuSearch,
  MenuSearchInput,
  MenuToggle,
  SearchInput,
  Select,
  SelectList,
  SelectOption,
} from "@patternfly/react-core";
import { type ReactElement, useState } from "react";
import { useSearchParams } from "react-router";
import { NAMESPACES } from "../api/resources";
import { useTable } from "../live/hooks";
import { ALL_NAMESPACES, useNamespace } from "./namespace";
import { useCan } from "./rights";

const MAX_SHOWN_NAMESPACES = 100;

/** A user who may not list namespaces types the name of one. */
export function NamespacePicker(): ReactElement {
  const current = useNamespace();
  const [, setParameters] = useSearchParams();
  const [isOpen, setOpen] = useState(false);
  const [typed, setTyped] = useState("");
  const mayList = useCan({ verb: "list", resource: NAMESPACES });
  const table = useTable(mayList && isOpen ? { resource: NAMESPACES } : null);

  const wanted = typed.trim();
  const names = (table.data?.items ?? []).map((row) => row.metadata.name).filter((name) => name.includes(wanted));
  const offered = names.sort().slice(0, MAX_SHOWN_NAMESPACES);
  if (wanted && offered.length === 0) {
    offered.push(wanted);
  }

  const choose = (namespace: string): void => {
    setParameters((parameters) => {
      parameters.set("namespace", namespace);
      return parameters;
    });
    setOpen(false);
    setTyped("");
  };

  return (
    <Select
      isOpen={isOpen}
      onOpenChange={setOpen}
      onOpenChangeKeys={["Escape"]}
      selected={current}
      shouldFocusToggleOnSelect
      onSelect={(_event, value) => choose(String(value))}
      popperProps={{ preventOverflow: true }}
      isScrollable
      toggle={(ref) => (
        <MenuToggle ref={ref} isExpanded={isOpen} onClick={() => setOpen(!isOpen)}>
          Namespace: <strong>{current === ALL_NAMESPACES ? "all" : current}</strong>
        </MenuToggle>
      )}
    >
      <MenuSearch>
        <MenuSearchInput>
          <SearchInput
            aria-label="Namespace name"
            placeholder={mayList ? "Find a namespace" : "Type a name and press Enter"}
            value={typed}
            onChange={(_event, value) => setTyped(value)}
            inputProps={{ autoFocus: true }}
            onKeyDown={(event) => {
              if (event.key === "Enter" && wanted) {
                choose(offered.includes(wanted) ? wanted : (offered[0] ?? wanted));
              }
            }}
          />
        </MenuSearchInput>
      </MenuSearch>
      <Divider />
      <SelectList aria-label="Namespaces">
        {!wanted && <SelectOption value={ALL_NAMESPACES}>All namespaces</SelectOption>}
        {offered.map((name) => (
          <SelectOption key={name} value={name}>
            {name}
          </SelectOption>
        ))}
      </SelectList>
    </Select>
  );
}
