// A part of `npm run check`: the manifest names what exists, and its slices fit into CI.
import { readManifest } from "./suites/manifest.mjs";
import { checkEntries, checkSlices } from "./suites/problems.mjs";

try {
  const entries = readManifest();
  const problems = [...checkEntries(entries), ...checkSlices(entries)];
  if (problems.length > 0) throw new Error(problems.join("\n"));
} catch (error) {
  console.error(error.message);
  process.exitCode = 1;
}
