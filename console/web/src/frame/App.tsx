import { Page, PageSidebar, PageSidebarBody, SkipToContent } from "@patternfly/react-core";
import { type ReactElement, useEffect, useState } from "react";
import { useLocation } from "react-router";
import { ActionHost } from "../actions/ActionHost";
import { session } from "../api/session";
import { Drawer } from "../drawer/Drawer";
import { useStore } from "../lib/store";
import { LoginPage } from "../login/LoginPage";
import { Boundary } from "../ui/Boundary";
import { Toasts } from "../ui/toasts";
import { Banners } from "./Banners";
import { Header } from "./Header";
import { Navigation } from "./Navigation";
import { preloadSoon } from "./preload";
import { Pages } from "./routes";
import "./frame.css";

/** Below this width, PatternFly's sidebar covers the page. */
const isWide = matchMedia("(min-width: 75rem)");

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
    <div className="frame">
      <Page
        masthead={<Header isSidebarOpen={isSidebarOpen} onToggleSidebar={() => setSidebarOpen(!isSidebarOpen)} />}
        sidebar={sidebar}
        skipToContent={<SkipToContent href="#content">Skip to content</SkipToContent>}
        mainContainerId="content"
        mainTabIndex={0}
        isContentFilled
      >
        <Banners />
        <Boundary key={pageKey}>
          <Pages />
        </Boundary>
        <ActionHost />
        <Toasts />
      </Page>
      <Drawer />
    </div>
  );
}

export function App(): ReactElement {
  return useStore(session) ? <Frame /> : <LoginPage />;
}
