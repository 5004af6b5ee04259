// Who the user is.

import { usePoll } from "../api/poll";
import { type RequestOptions, request } from "../api/request";
import type { Loaded } from "../api/types";

export interface Identity {
  username: string;
  groups?: string[];
}

export async function reviewIdentity(options: RequestOptions): Promise<Identity> {
  const body = { apiVersion: "authentication.k8s.io/v1", kind: "SelfSubjectReview" };
  const path = "/apis/authentication.k8s.io/v1/selfsubjectreviews";
  const review = await request<{ status: { userInfo: Identity } }>(path, { ...options, method: "POST", body, isHarmless: true });
  return review.status.userInfo;
}

export function useIdentity(): Loaded<Identity> {
  return usePoll({ key: ["identity"], load: (signal) => reviewIdentity({ signal }) });
}
