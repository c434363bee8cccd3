/** Every action of the page. */
import type { Action } from "./action.ts";
import { FILE_ACTIONS } from "./files.ts";
import { SECRET_ACTIONS } from "./secrets.ts";

const AREAS: readonly Readonly<Record<string, Action>>[] = [SECRET_ACTIONS, FILE_ACTIONS];

export const ACTIONS: readonly Action[] = AREAS.flatMap((area) => Object.values(area));
