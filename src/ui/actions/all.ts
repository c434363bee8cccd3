/** Every action of the page. */
import { TOKEN_ACTIONS } from "./access-tokens.ts";
import type { Action } from "./action.ts";
import { CLUSTER_ACTIONS } from "./cluster.ts";
import { NODE_ACTIONS } from "./nodes.ts";
import { FILE_ACTIONS } from "./files.ts";
import { RUN_ACTIONS } from "./run.ts";
import { SANDBOX_ACTIONS } from "./sandboxes.ts";
import { SNAPSHOT_ACTIONS } from "./snapshots.ts";
import { SECRET_ACTIONS } from "./secrets.ts";
import { STORAGE_ACTIONS } from "./storage.ts";

const AREAS: readonly Readonly<Record<string, Action>>[] = [
  TOKEN_ACTIONS,
  CLUSTER_ACTIONS,
  NODE_ACTIONS,
  RUN_ACTIONS,
  SANDBOX_ACTIONS,
  SNAPSHOT_ACTIONS,
  SECRET_ACTIONS,
  STORAGE_ACTIONS,
  FILE_ACTIONS,
];

export const ACTIONS: readonly Action[] = AREAS.flatMap((area) => Object.values(area));
