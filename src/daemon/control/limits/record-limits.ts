/** How many records of a kind there may be, how they are counted, and how one more is refused. */
import {
  ALL_TOKENS,
  AppError,
  LIMITS,
  NETWORKS_BY_PROJECT,
  PROJECTS,
  SECRETS_BY_PROJECT,
  TOKENS_BY_EXPIRY,
  WEBHOOKS_BY_PROJECT,
  WEBHOOK_LIMITS,
  timestampNow,
  toProjectKey,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";

export const LIMITED_KINDS = ["token", "project", "webhook", "secret", "network"] as const;

/** The records that count towards one limit. Limits of the whole cluster have no project. */
export interface LimitScope {
  readonly kind: (typeof LIMITED_KINDS)[number];
  readonly project?: string | undefined;
}

export type CountDeps = NodeDeps<"clock" | "records">;

export interface LimitUse {
  readonly used: number;
  readonly limit: number;
}

/** Counts in this node's catalog. */
export function readLimitUse({ clock, records }: CountDeps, scope: LimitScope): LimitUse {
  const key = toProjectKey(scope);
  switch (scope.kind) {
    case "token": {
      const used = records.index(TOKENS_BY_EXPIRY).count(ALL_TOKENS, timestampNow(clock));
      return { used, limit: LIMITS.accessTokens };
    }
    case "project":
      return { used: records.index(PROJECTS).count(), limit: LIMITS.projects };
    case "webhook":
      return {
        used: records.index(WEBHOOKS_BY_PROJECT).count(key),
        limit: WEBHOOK_LIMITS.webhooks,
      };
    case "secret":
      return { used: records.index(SECRETS_BY_PROJECT).count(key), limit: LIMITS.secrets };
    case "network": {
      const limit = records.get("project", key)?.project?.max_networks ?? LIMITS.networks;
      return { used: records.index(NETWORKS_BY_PROJECT).count(key), limit };
    }
  }
}

const REFUSALS = {
  token: { code: "invalid_request", noun: "active access tokens", hint: "revoke tokens" },
  project: { code: "invalid_request", noun: "projects", hint: "delete projects" },
  webhook: { code: "invalid_request", noun: "webhooks", hint: "delete webhooks" },
  secret: { code: "quota_exceeded", noun: "secrets", hint: "delete secrets" },
  network: { code: "quota_exceeded", noun: "networks (max_networks)", hint: "delete networks" },
} as const;

export function toLimitError(
  { kind, project }: LimitScope,
  use: LimitUse,
  requested = 1,
): AppError {
  const { code, noun, hint } = REFUSALS[kind];
  const ofCluster = kind === "token" || kind === "project";
  const owner = ofCluster ? "the cluster" : project ? `project ${project}` : "the operator";
  const quota = kind === "network" && { quota: "max_networks" };
  return new AppError(code, `${owner} may have ${use.limit} ${noun}; it has ${use.used}`, {
    meta: { project, ...quota, ...use, requested, hint },
  });
}
