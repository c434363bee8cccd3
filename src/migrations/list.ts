/** The migrations of a data folder, in the order in which they run. Add new ones at the end. */
import { removeBaseLinks } from "./files/base-links.ts";
import type { Migration } from "./migration.ts";
import {
  dropOversizedEnded,
  dropStrayTokens,
  separateTokens,
  upgradeSandboxRows,
} from "./sandboxes/stored-rows.ts";

export const MIGRATIONS: readonly Migration[] = [
  { number: 1, name: "drop-oversized-ended", run: dropOversizedEnded },
  { number: 2, name: "drop-stray-tokens", run: dropStrayTokens },
  { number: 3, name: "separate-tokens", run: separateTokens },
  { number: 4, name: "upgrade-sandbox-rows", run: upgradeSandboxRows },
  { number: 5, name: "remove-base-links", run: removeBaseLinks },
];
