// The lines above every page: a lost connection, and an outage.

import { Alert } from "@patternfly/react-core";
import type { ReactElement } from "react";
import { Link } from "react-router";
import { connection } from "../api/connection";
import { useOutage } from "../cluster/useOutage";
import { useStore } from "../lib/store";

export function Banners(): ReactElement {
  const { state, config } = useStore(connection);
  const { outage, maySeeIncident } = useOutage();
  const texts = {
    disconnected: "Disconnected: no master is responding. This is the last known state, and the console keeps trying.",
    notReady: `${config?.master} responds but is not ready. It may have lost its quorum, so what you see may be out of date.`,
  };
  const hasIncident = maySeeIncident && outage?.severity === "danger";
  const outageTitle = (
    <>
      {outage?.text} <Link to={hasIncident ? "/incident" : "/"}>{hasIncident ? "See the incident" : "See the map"}</Link>
    </>
  );
  return (
    <div role="alert" className="banners">
      {state !== "connected" && (
        <Alert variant={state === "disconnected" ? "danger" : "warning"} isInline component="p" title={texts[state]} />
      )}
      {outage && state !== "disconnected" && <Alert variant={outage.severity} isInline component="p" title={outageTitle} />}
    </div>
  );
}
