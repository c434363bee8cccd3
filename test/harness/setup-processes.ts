/** Prepares what the tests' child processes need, before the workers start. */
import { buildExecutable } from "../support/build.ts";
import { hideExtraCertificates } from "../support/npm.ts";

export async function setup(): Promise<void> {
  hideExtraCertificates();
  // Otherwise each worker builds it for its first file. A run of single files may not need it.
  if (process.env["TEST_RUN"] === "short") await buildExecutable();
}
