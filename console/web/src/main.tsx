// Trireme's console in the browser. It has no rights of its own: it calls the Kubernetes API with the user's token.
// Start reading at `frame/routes.tsx` for the pages, `api/connection.ts` for fail-over, and `live/LiveList.ts` for watches.

import "@patternfly/react-core/dist/styles/base.css";
import { QueryClientProvider } from "@tanstack/react-query";
import { createRoot } from "react-dom/client";
import { BrowserRouter } from "react-router";
import { forgetNamespace } from "./access/namespace";
import { reconnections, watchConnection } from "./api/connection";
import { queryClient, repeatStalledPolls } from "./api/poll";
import { session } from "./api/session";
import { shareSession } from "./api/tabs";
import { closeAllPanels } from "./drawer/panels";
import { App } from "./frame/App";
import { stopAllLists } from "./live/registry";
import { resumeLogin } from "./login/login";
import { forgetSamples } from "./plot/samples";
import { followSystemTheme } from "./ui/theme";
import "./ui/base.css";

function forgetDataAfterLogout(): void {
  if (!session.get()) {
    closeAllPanels();
    stopAllLists();
    queryClient.clear();
    forgetNamespace();
    forgetSamples();
  }
}

async function start(root: HTMLElement): Promise<void> {
  followSystemTheme();
  session.subscribe(forgetDataAfterLogout);
  reconnections.subscribe(() => void repeatStalledPolls());
  shareSession();
  void watchConnection();
  await resumeLogin();
  createRoot(root).render(
    <QueryClientProvider client={queryClient}>
      <BrowserRouter basename="/console" useTransitions={false}>
        <App />
      </BrowserRouter>
    </QueryClientProvider>,
  );
}

void start(document.getElementById("root") ?? document.body);
