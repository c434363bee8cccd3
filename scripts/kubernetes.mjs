// Tests the Helm chart on a Kubernetes cluster of one machine, in namespaces of its own.
// node scripts/kubernetes.mjs [PART...] [--image ARCHIVE]: all parts, or some of those listed below.
// The archive has the image localhost/templatecenter; without it, the image is built first.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { buildContainerImage } from "./lib/container-image.mjs";
import { runIsolated } from "./kubernetes/isolation.mjs";
import { compileProgram } from "./lib/program.mjs";

/** Each is a file of test/kubernetes/parts. Only `rendering` needs no image. */
const PARTS = ["rendering", "three-pods", "small-clusters"];

const { values, positionals } = parseArgs({
  options: { image: { type: "string" } },
  allowPositionals: true,
});
const parts = positionals.length > 0 ? positionals : PARTS;
const unknown = parts.filter((name) => !PARTS.includes(name));
if (unknown.length > 0) {
  console.error(`unknown: ${unknown.join(", ")}; there are: ${PARTS.join(", ")}`);
  process.exit(2);
}

// After a signal, this process must still remove the folder and the cgroups.
const interruption = new AbortController();
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => interruption.abort());
const work = mkdtempSync(join(tmpdir(), "templatecenter-kubernetes-"));
try {
  const archive = resolve(values.image ?? join(work, "image.tar"));
  if (values.image === undefined && parts.some((name) => name !== "rendering")) {
    await buildContainerImage(archive);
  }
  const program = await compileProgram("test/kubernetes/main.ts");
  const command = [process.execPath, program, archive, ...parts];
  process.exitCode = await runIsolated(work, command, interruption.signal);
} finally {
  rmSync(work, { recursive: true, force: true });
}
