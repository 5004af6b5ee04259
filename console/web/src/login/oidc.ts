// OpenID Connect: the code flow with PKCE, as a public client. The ID token is the bearer token. Loaded only when it is used.

import { ErrorResponse, ErrorTimeout, type User, UserManager } from "oidc-client-ts";
import { endSession, type Issuer, type Renewal, replaceToken, session, tokenRenewal } from "../api/session";
import { sleep } from "../lib/sleep";

const ISSUER_KEY = "trireme.issuer";
/** Providers refuse scopes that they do not know, so these are asked for only where they are offered. */
const OPTIONAL_SCOPES = ["profile", "email", "groups", "offline_access"];
const RENEW_BEFORE_EXPIRY_MS = 60_000;
const RENEW_RETRY_MS = 5000;
/** A timer cannot wait for longer than 24 days, and stands still while a laptop sleeps. */
const CHECK_EXPIRY_MS = 15_000;

function managerFor(issuer: Issuer): UserManager {
  return new UserManager({
    authority: issuer.url,
    client_id: issuer.clientId,
    redirect_uri: `${location.origin}/console/login/callback`,
    // The library would go by the expiry of the access token, which the cluster never sees.
    automaticSilentRenew: false,
    requestTimeoutInSeconds: 15,
  });
}

function idTokenOf(user: User | null): string {
  if (!user?.id_token) {
    throw new Error("The provider sent no ID token.");
  }
  return user.id_token;
}

/** Leaves the page. The provider sends the browser back to the callback. */
export async function beginLogin(issuer: Issuer, returnTo: string): Promise<void> {
  const manager = managerFor(issuer);
  const offered = (await manager.metadataService.getMetadata()).scopes_supported ?? ["profile", "email"];
  const scope = ["openid", ...OPTIONAL_SCOPES.filter((name) => offered.includes(name))].join(" ");
  sessionStorage.setItem(ISSUER_KEY, JSON.stringify(issuer));
  await manager.signinRedirect({ scope, state: returnTo });
}

export async function finishLogin(callbackUrl: string): Promise<{ token: string; issuer: Issuer; returnTo: string }> {
  const stored = sessionStorage.getItem(ISSUER_KEY);
  if (!stored) {
    throw new Error("This login was not started in this tab.");
  }
  const issuer: Issuer = JSON.parse(stored);
  const user = await managerFor(issuer).signinRedirectCallback(callbackUrl);
  return { token: idTokenOf(user), issuer, returnTo: typeof user.state === "string" ? user.state : "/" };
}

function renewalTime({ profile }: User): number {
  const lifetimeMs = (profile.exp - profile.iat) * 1000;
  return profile.exp * 1000 - Math.min(RENEW_BEFORE_EXPIRY_MS, lifetimeMs / 2);
}

/** Renews the token if it expires soon. */
async function renew(issuer: Issuer): Promise<Renewal> {
  const manager = managerFor(issuer);
  const user = await manager.getUser();
  if (!user?.refresh_token) {
    return { waitMs: null };
  }
  if (Date.now() < renewalTime(user)) {
    return { waitMs: Math.min(renewalTime(user) - Date.now(), CHECK_EXPIRY_MS) };
  }
  try {
    const token = idTokenOf(await manager.signinSilent());
    if (session.get()) {
      replaceToken(token);
    } else {
      await manager.removeUser();
    }
  } catch (error) {
    if (error instanceof ErrorResponse) {
      endSession(`The provider has ended your login: ${error.message}`);
    }
    // `fetch` throws a TypeError without a network, and when the page is reloaded.
    return { waitMs: RENEW_RETRY_MS, isUnanswered: error instanceof TypeError || error instanceof ErrorTimeout };
  }
  return { waitMs: RENEW_RETRY_MS };
}

let renewal: Promise<Renewal> | undefined;

/** Callers share one renewal, because a provider may accept each refresh token only once. */
export function renewIfDue(issuer: Issuer): Promise<Renewal> {
  renewal ??= renew(issuer).finally(() => {
    renewal = undefined;
  });
  return renewal;
}

/** Runs until the session ends. */
export async function keepRenewing(issuer: Issuer): Promise<void> {
  tokenRenewal.set(renewIfDue);
  while (session.get()?.issuer) {
    const { waitMs } = await renewIfDue(issuer);
    if (waitMs === null) {
      return;
    }
    await sleep(waitMs);
  }
}
