import { Button } from "@patternfly/react-core";
import { type ReactElement, useState } from "react";
import { Link } from "react-router";
import { useDiscovery } from "../api/discovery";
import { counted } from "../lib/format";
import { objectAddress } from "../ui/addresses";
import { Status } from "../ui/Status";
import type { Risk, ZoneRisks } from "./reports";

const FIRST_RISKS = 4;
const MORE_RISKS = 50;

function Subject({ risk }: { risk: Risk }): ReactElement {
  const [namespace, kind, name] = risk.subject.split("/");
  const resource = useDiscovery().data?.find((served) => served.kind.toLowerCase() === kind?.toLowerCase());
  return resource && name ? (
    <Link to={objectAddress(resource, { namespace, name })}>{risk.subject}</Link>
  ) : (
    <strong>{risk.subject}</strong>
  );
}

/** What would not survive the loss of one zone. */
export function RiskList({ zone }: { zone: ZoneRisks }): ReactElement {
  const [limit, setLimit] = useState(FIRST_RISKS);
  const hidden = zone.risks.length - limit;
  return (
    <ul className="section">
      {zone.risks.length === 0 && (
        <li>
          <Status text="Everything survives." tone="success" />
        </li>
      )}
      {zone.risks.slice(0, limit).map((risk) => (
        <li
          key={`${risk.kind} ${risk.subject} ${risk.message}`}
          className={`status tone-${risk.kind === "Quorum" ? "danger" : "warning"}`}
        >
          <Subject risk={risk} />: {risk.message}
        </li>
      ))}
      {hidden > 0 && (
        <li>
          <Button variant="link" isInline onClick={() => setLimit(limit + MORE_RISKS)}>
            {counted(hidden, "more risk")}
          </Button>
        </li>
      )}
      {zone.slowFailover && <li className="status tone-warning">Failover would be slow: {zone.slowFailover}</li>}
    </ul>
  );
}
