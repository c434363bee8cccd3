/** Restores that many templates into a real daemon and backs them up again; prints JSON. */
import { readFile, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { readBackup } from "../../src/daemon/control/backups/read.ts";
import { realRandom } from "../../src/system/random.ts";
import { toArtifactId, newTemplateId } from "../../src/domain/index.ts";
import { assembleOciLayout } from "../../scripts/lib/oci-layout.mjs";
import { splitPieces, rewriteBackup } from "../support/backup.ts";
import { TestDaemon } from "../support/daemon.ts";

const [main = "", count = "1000"] = process.argv.slice(2);
const node = await TestDaemon.make("rootfs", ["--p2p-listen", "/ip4/127.0.0.1/tcp/0"], { main });
const file = join(node.dataDir, "bench.backup");

/** Processor time of the daemon's main thread, which other work on the host hardly changes. */
const busyMs = async () =>
  Number.parseInt(await readFile(`/proc/${node.pid}/schedstat`, "utf8")) / 1e6;

async function run(...args: string[]): Promise<number> {
  const before = await busyMs();
  const { code, stderr } = await node.cli(args);
  if (code !== 0) throw new Error(stderr);
  return (await busyMs()) - before;
}

try {
  await node.start();
  const image = join(node.dataDir, "image");
  const entries = [{ path: "data", type: "file" as const, content: Buffer.from("data") }];
  await assembleOciLayout(image, { layers: [{ entries }], tag: "demo" });
  const request = { source_image_ref: `oci:${image}:demo`, writable_layer_size: "16Mi" };
  const job = await node.ended((await node.submit(request)).job_id);
  await run("backup", file, "--records-only");
  const backup = await readBackup(splitPieces(await readFile(file)));
  const { template, artifact } = backup.records;
  while (template.size < Number(count)) {
    const template_id = newTemplateId(realRandom);
    const hex = Buffer.from(realRandom.bytes(32)).toString("hex");
    const artifact_id = toArtifactId(hex);
    // A FAILED template starts no job, whose time would be measured too.
    template.set(template_id, {
      ...template.get(job.template_id)!,
      template_id,
      artifact_id,
      status: "FAILED",
    });
    artifact.set(artifact_id, {
      ...artifact.get(job.artifact_id!)!,
      artifact_id,
      digest: `sha256:${hex}`,
    });
  }
  await writeFile(file, rewriteBackup(backup));
  const restore = await run("restore", file, "--merge");
  const write = await run("backup", file, "--records-only");
  console.log(JSON.stringify({ restore, backup: write, bytes: (await stat(file)).size }));
} finally {
  await node.remove();
}
