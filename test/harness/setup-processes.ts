/** Prepares the environment of the tests' child processes, before the workers start. */
import { addToolsToPath } from "../../scripts/lib/tools.mjs";
import { hideExtraCertificates } from "../support/npm.ts";

export function setup(): void {
  addToolsToPath();
  hideExtraCertificates();
}
