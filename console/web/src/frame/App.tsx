import { Alert, Page, PageSidebar, PageSidebarBody, SkipToContent } from "@patternfly/react-core";
import { type ReactElement, useEffect, useState } from "react";
import { useLocation } from "react-router";
import { connection } from "../api/connection";
import { session } from "../api/session";
import { useStore } from "../lib/store";
import { LoginPage } from "../login/LoginPage";
import { Boundary } from "../ui/Boundary";
import { Toasts } from "../ui/toasts";
import { Header } from "./Header";
import { Navigation } from "./Navigation";
import { preloadSoon } from "./preload";
import { Pages } from "./routes";
import "./frame.css";

/** Below this width, PatternFly's sidebar covers the page. */
const isWide = matchMedia("(min-width: 75rem)");

function ConnectionBanner(): ReactElement {
  const { state, config } = useStore(connection);
  const texts = {
    disconnected: "Disconnected: no master is responding. This is the last known state, and the console keeps trying.",
    notReady: `${config?.master} responds but is not ready. It may have lost its quorum, so what you see may be out of date.`,
  };
  return (
    <div role="alert" className="connection-banner">
      {state !== "connected" && (
        <Alert variant={state === "disconnected" ? "danger" : "warning"} isInline component="p" title={texts[state]} />
      )}
    </div>
  );
}

function Frame(): ReactElement {
  const { pathname } = useLocation();
  const [isSidebarOpen, setSidebarOpen] = useState(isWide.matches);
  const resetSidebar = (): void => setSidebarOpen(isWide.matches);
  useEffect(preloadSoon, []);
  useEffect(() => {
    const follow = (): void => setSidebarOpen(isWide.matches);
    isWide.addEventListener("change", follow);
    return () => isWide.removeEventListener("change", follow);
  }, []);

  const sidebar = (
    <PageSidebar isSidebarOpen={isSidebarOpen} id="sidebar" inert={!isSidebarOpen}>
      <PageSidebarBody>
        <Navigation onNavigate={resetSidebar} />
      </PageSidebarBody>
    </PageSidebar>
  );
  // The tabs of an object share their state.
  const pageKey = pathname.split("/").slice(0, 5).join("/");
  return (
    <Page
      masthead={<Header isSidebarOpen={isSidebarOpen} onToggleSidebar={() => setSidebarOpen(!isSidebarOpen)} />}
      sidebar={sidebar}
      skipToContent={<SkipToContent href="#content">Skip to content</SkipToContent>}
      mainContainerId="content"
      mainTabIndex={0}
      isContentFilled
    >
      <ConnectionBanner />
      <Boundary key={pageKey}>
        <Pages />
      </Boundary>
      <Toasts />
    </Page>
  );
}

export function App(): ReactElement {
  return useStore(session) ? <Frame /> : <LoginPage />;
}
