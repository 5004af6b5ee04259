// Every page, by its address below /console.

import { lazy, type ReactElement } from "react";
import { Link, Navigate, Route, Routes } from "react-router";
import { isForbidden } from "../api/errors";
import { useClusterMap } from "../cluster/reports";
import { DrillPage } from "../drills/DrillPage";
import { DrillsPage } from "../drills/DrillsPage";
import { ReleasesPage } from "../helm/ReleasesPage";
import { IncidentPage } from "../incident/IncidentPage";
import { KindsPage } from "../lists/KindsPage";
import { ListPage } from "../lists/ListPage";
import { WorkloadsPage } from "../lists/WorkloadsPage";
import { MapPage } from "../map/MapPage";
import { ObjectPage } from "../object/ObjectPage";
import { RaftPage } from "../raft/RaftPage";
import { SearchPage } from "../search/SearchPage";
import { Empty } from "../ui/States";
import { View } from "../ui/View";

const ApplyPage = lazy(() => import("../apply/ApplyPage"));
const ReleasePage = lazy(() => import("../helm/ReleasePage"));
const CreatePage = lazy(() => import("../editor/CreatePage"));

function FirstPage(): ReactElement {
  const map = useClusterMap();
  return isForbidden(map.error) ? <Navigate to="/workloads" replace /> : <MapPage map={map} />;
}

function UnknownPage(): ReactElement {
  return (
    <View title="Not found">
      <Empty title="The console has no page at this address">
        <Link to="/">Go to the home page</Link>
      </Empty>
    </View>
  );
}

export function Pages(): ReactElement {
  return (
    <Routes>
      <Route index element={<FirstPage />} />
      <Route path="login/*" element={<Navigate to="/" replace />} />
      <Route path="raft" element={<RaftPage />} />
      <Route path="incident" element={<IncidentPage />} />
      <Route path="drills" element={<DrillsPage />} />
      <Route path="drills/:name" element={<DrillPage />} />
      <Route path="workloads" element={<WorkloadsPage />} />
      <Route path="helm" element={<ReleasesPage />} />
      <Route path="helm/:namespace/:name" element={<ReleasePage />} />
      <Route path="apply" element={<ApplyPage />} />
      <Route path="kinds" element={<KindsPage />} />
      <Route path="search" element={<SearchPage />} />
      <Route path="list/:resource" element={<ListPage />} />
      <Route path="create/:resource" element={<CreatePage />} />
      <Route path="object/:resource/:namespace/:name/:tab?" element={<ObjectPage />} />
      <Route path="*" element={<UnknownPage />} />
    </Routes>
  );
}
