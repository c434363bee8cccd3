/** Every action of the page. */
import { TOKEN_ACTIONS } from "./access-tokens.ts";
import type { Action } from "./action.ts";
import { CLUSTER_ACTIONS } from "./cluster.ts";
import { NODE_ACTIONS } from "./nodes.ts";
import { FILE_ACTIONS } from "./files.ts";
import { RUN_ACTIONS } from "./run.ts";
import { SANDBOX_ACTIONS } from "./sandboxes.ts";
import { SNAPSHOT_ACTIONS } from "./snapshots.ts";
import { BUNDLE_ACTIONS } from "./bundles.ts";
import { COMPAT_ACTIONS } from "./compat.ts";
import { TAG_ACTIONS } from "./tags.ts";
import { JOB_ACTIONS } from "./template-jobs.ts";
import { TEMPLATE_ACTIONS } from "./templates.ts";
import { NETWORK_ACTIONS } from "./networks.ts";
import { PROJECT_ACTIONS } from "./projects.ts";
import { SECRET_ACTIONS } from "./secrets.ts";
import { VOLUME_ACTIONS, VOLUME_SNAPSHOT_ACTIONS } from "./volumes.ts";
import { WEBHOOK_ACTIONS } from "./webhooks.ts";
import { STORAGE_ACTIONS } from "./storage.ts";

const AREAS: readonly Readonly<Record<string, Action>>[] = [
  JOB_ACTIONS,
  TEMPLATE_ACTIONS,
  TAG_ACTIONS,
  BUNDLE_ACTIONS,
  COMPAT_ACTIONS,
  TOKEN_ACTIONS,
  CLUSTER_ACTIONS,
  NODE_ACTIONS,
  RUN_ACTIONS,
  SANDBOX_ACTIONS,
  SNAPSHOT_ACTIONS,
  SECRET_ACTIONS,
  VOLUME_ACTIONS,
  VOLUME_SNAPSHOT_ACTIONS,
  NETWORK_ACTIONS,
  WEBHOOK_ACTIONS,
  PROJECT_ACTIONS,
  STORAGE_ACTIONS,
  FILE_ACTIONS,
];

export const ACTIONS: readonly Action[] = AREAS.flatMap((area) => Object.values(area));
