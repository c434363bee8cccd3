/** Every action of the page. */
import { TOKEN_ACTIONS } from "./access-tokens.ts";
import type { Action } from "./action.ts";
import { CLUSTER_ACTIONS } from "./cluster.ts";
import { NODE_ACTIONS } from "./nodes.ts";
import { FILE_ACTIONS } from "./files.ts";
import { SECRET_ACTIONS } from "./secrets.ts";

const AREAS: readonly Readonly<Record<string, Action>>[] = [
  TOKEN_ACTIONS,
  CLUSTER_ACTIONS,
  NODE_ACTIONS,
  SECRET_ACTIONS,
  FILE_ACTIONS,
];

export const ACTIONS: readonly Action[] = AREAS.flatMap((area) => Object.values(area));
