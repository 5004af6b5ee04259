// The three ways to log in, and the way out.

import { reviewIdentity } from "../access/identity";
import { asError, hasCode } from "../api/errors";
import { request, requestText } from "../api/request";
import { endSession, type Issuer, loginProblem, session, startSession } from "../api/session";
import { borrowSession, logOutOtherTabs } from "../api/tabs";

const BASE = "/console";
const LOGOUT_TIME_LIMIT_MS = 5000;

/** Checks the token before the page keeps it. */
export async function logInWithToken(token: string, issuer?: Issuer): Promise<void> {
  if (!/^[\x21-\x7e]+$/.test(token)) {
    throw new Error("This is not a valid token: it contains spaces or other invalid characters.");
  }
  try {
    await reviewIdentity({ token });
  } catch (error) {
    throw hasCode(error, 401) ? new Error("The cluster does not accept this token.") : error;
  }
  startSession({ id: crypto.randomUUID(), token, issuer });
}

async function logInWithCode(code: string): Promise<void> {
  try {
    const { token } = await request<{ token: string }>(`${BASE}/api/login`, { method: "POST", body: { code }, token: null });
    startSession({ id: crypto.randomUUID(), token });
  } catch (error) {
    throw hasCode(error, 401)
      ? new Error("This link was already used, or has expired. Run trireme console for a new one.")
      : error;
  }
}

async function finishProviderLogin(callbackUrl: string): Promise<void> {
  const { finishLogin } = await import("./oidc");
  const { token, issuer, returnTo } = await finishLogin(callbackUrl);
  await logInWithToken(token, issuer);
  history.replaceState(null, "", BASE + returnTo);
}

export async function logInWithProvider(issuer: Issuer, returnTo: string): Promise<void> {
  const { beginLogin } = await import("./oidc");
  await beginLogin(issuer, returnTo);
}

function codeInAddress(): string | null {
  return location.pathname === `${BASE}/login` ? new URLSearchParams(location.hash.slice(1)).get("code") : null;
}

/** Finishes a login that the address carries, before anything is shown. The secret leaves the address at once. */
export async function resumeLogin(): Promise<void> {
  // A link that is pasted into a tab with the login page changes only the fragment, which loads nothing.
  addEventListener("hashchange", () => {
    if (codeInAddress() !== null) {
      location.reload();
    }
  });
  const { href, pathname } = location;
  const code = codeInAddress();
  try {
    if (code !== null) {
      history.replaceState(null, "", `${BASE}/`);
      await logInWithCode(code);
    } else if (pathname === `${BASE}/login/callback`) {
      history.replaceState(null, "", `${BASE}/`);
      await finishProviderLogin(href);
    } else if (!session.get()) {
      await borrowSession();
    }
    const issuer = session.get()?.issuer;
    if (issuer) {
      const { renewIfDue, keepRenewing } = await import("./oidc");
      await renewIfDue(issuer);
      void keepRenewing(issuer);
    }
  } catch (error) {
    loginProblem.set(asError(error).message);
  }
}

export async function logOut(): Promise<void> {
  const id = session.get()?.id;
  let problem: string | null = null;
  try {
    await requestText(`${BASE}/api/logout`, { method: "POST", timeLimitMs: LOGOUT_TIME_LIMIT_MS });
  } catch (error) {
    if (!hasCode(error, 401)) {
      problem = "You are logged out in this browser, but no master confirmed the logout. The session is valid until it expires.";
    }
  }
  if (id) {
    logOutOtherTabs(id);
  }
  endSession(problem);
}
