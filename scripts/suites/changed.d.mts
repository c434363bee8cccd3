import type { Entry } from "./manifest.mjs";

export function createSelector(entries: readonly Entry[]): (path: string) => Entry[];
