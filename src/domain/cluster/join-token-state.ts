import type { ClusterView } from "./cluster.ts";

export function joinTokenState(token: ClusterView["tokens"][number], now: number) {
  if (token.revoked_at !== undefined) return "REVOKED";
  if (Date.parse(token.expires_at) <= now) return "EXPIRED";
  return token.uses_left < 1 ? "USED" : "GOOD";
}
