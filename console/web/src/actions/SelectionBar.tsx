import { Button } from "@patternfly/react-core";
import type { ReactElement } from "react";
import type { Resource } from "../api/resources";
import { formatCount } from "../lib/format";
import type { HealthReader } from "../lists/rows";
import type { Row } from "../live/forms";
import { ActionButtons } from "./ActionButtons";
import { useOfferedActions } from "./offered";
import { MAX_TARGETS } from "./open";

interface SelectionBarProps {
  resource: Resource;
  namespace: string | undefined;
  rows: Row[];
  healthOf: HealthReader;
  onClear: () => void;
}

/** The actions for the selected rows of a list. */
export function SelectionBar({ resource, namespace, rows, healthOf, onClear }: SelectionBarProps): ReactElement {
  // A user may see all namespaces, but change only some.
  const [only, ...others] = new Set(rows.map(({ metadata }) => metadata.namespace));
  const states = rows.map((row) => healthOf(row)?.text ?? "");
  const offered = useOfferedActions(resource, { namespace: others.length === 0 ? only : namespace }, states);
  const actions = offered?.filter(({ takesSeveral }) => takesSeveral || rows.length === 1);
  const isTooMany = rows.length > MAX_TARGETS;
  return (
    <section aria-label="Selection" className="selection-bar row">
      <strong>{formatCount(rows.length)} selected</strong>
      {isTooMany && <span>An action takes at most {MAX_TARGETS} objects. Narrow the list with a filter.</span>}
      {actions?.length === 0 && <span className="subtle">Your roles allow no action on them.</span>}
      {actions && !isTooMany && (
        <ActionButtons actions={actions} resource={resource} targets={rows.map(({ metadata }) => metadata)} />
      )}
      <Button variant="link" onClick={onClear}>
        Clear
      </Button>
    </section>
  );
}
