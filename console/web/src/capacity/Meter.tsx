import type { ReactElement } from "react";
import type { WithUsage } from "./hooks";
import {
  type Allocation,
  describeLoad,
  formatShare,
  isFull,
  type Load,
  loadOf,
  loadTone,
  RESOURCE_NAMES,
  RESOURCE_TITLES,
} from "./load";
import "./capacity.css";

/** The wide bar is what is requested, and the thin one below it what is used. The text beside it says the same. */
function Bar({ load }: { load: Load }): ReactElement | null {
  const { allocatable, requested, used } = load;
  if (!allocatable) {
    return null;
  }
  const width = (amount: number): string => `${Math.min(100, (100 * amount) / allocatable)}%`;
  return (
    <span aria-hidden className={`meter-bar tone-${loadTone(load)}`}>
      <span className="meter-requested" style={{ width: width(requested) }} />
      {used !== undefined && <span className="meter-used" style={{ width: width(used) }} />}
    </span>
  );
}

export function Meter({ load }: { load: Load }): ReactElement {
  const { requests, details } = describeLoad(load);
  return (
    <span className="meter">
      <span>
        {requests}
        {isFull(load) && <strong>, full</strong>}
      </span>
      <Bar load={load} />
      {details && <span className="subtle">{details}</span>}
    </span>
  );
}

/** CPU, memory and pods side by side. */
export function Meters({ allocation }: { allocation: WithUsage<Allocation> }): ReactElement {
  return (
    <dl className="meters">
      {RESOURCE_NAMES.map((resource) => (
        <div key={resource}>
          <dt>{RESOURCE_TITLES[resource]}</dt>
          <dd>
            <Meter load={loadOf(resource, allocation, allocation.usage)} />
          </dd>
        </div>
      ))}
    </dl>
  );
}

/** Only the requests, for the small box of a node on the map. */
export function SmallMeters({ allocation }: { allocation: WithUsage<Allocation> }): ReactElement {
  return (
    <div className="small-meters">
      {RESOURCE_NAMES.map((resource) => {
        const load = loadOf(resource, allocation, allocation.usage);
        const { requests, details } = describeLoad(load);
        return (
          <span key={resource} className="meter" title={`${requests} ${details}`}>
            {RESOURCE_TITLES[resource]} {load.allocatable ? formatShare(load.requested, load.allocatable) : "–"}
            <Bar load={load} />
          </span>
        );
      })}
    </div>
  );
}
