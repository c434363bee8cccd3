// Times each phase from the Debian image to a READY template, and names what bounds it.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { assembleDemoImage } from "../lib/demo-image.mjs";
import { makeDemoTemplate, startDaemon } from "./daemon-process.mjs";
import { debianImages } from "./image-inputs.mjs";

const between = (from, to) => Date.parse(to) - Date.parse(from);

function printPhases(job, guest) {
  const spent = (...names) =>
    job.phases
      .filter(({ phase }) => names.includes(phase))
      .reduce((sum, one) => sum + between(one.started_at, one.ended_at), 0);
  const lines = [
    ["manifest", spent("PULLING"), "the start of the build's threads"],
    ["layers to ext4", spent("UNPACKING"), "processor: inflating and SHA-256"],
    ["metadata, flush", spent("BUILDING_EXT4"), "disk"],
    ["start", guest.command_started_ms, "one processor: the guest mounts the image"],
    ["probe", guest.first_answer_ms - guest.command_started_ms, "the image's own program"],
    ["settling", guest.settle_ms, "a window of 100 ms in which the guest is idle"],
    [
      "snapshot",
      guest.snapshot_ms + guest.flush_ms,
      "the comparison and the flush of the changed memory",
    ],
  ];
  const total = between(job.created_at, job.ended_at);
  const rest = lines.reduce((left, [, ms]) => left - ms, total);
  lines.push(["the rest", rest, "flushed writes of the catalog"]);
  console.log(`Debian image with Python's web server to READY: ${total} ms`);
  for (const [name, ms, bound] of lines) {
    console.log(`  ${name.padEnd(16)}${String(ms).padStart(6)} ms  ${bound}`);
  }
}

export async function benchPhases() {
  const { references } = await debianImages();
  const work = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  const daemon = await startDaemon();
  try {
    // A daemon's first template also waits for the trial of the host.
    await makeDemoTemplate(daemon, (await assembleDemoImage(join(work, "image"))).reference);
    const submitted = await daemon.call("POST", "/v1/templates/from-image", {
      source_image_ref: references.v1,
      writable_layer_size: "1Gi",
      exposed_ports: [8080],
      container_overrides: {
        command: ["/usr/bin/python3"],
        args: ["-m", "http.server", "8080"],
        resources: { cpu: "1000m", mem: "256Mi" },
        probe: { port: 8080, path: "/" },
      },
    });
    const job = await daemon.finish(submitted);
    const { replicas } = await daemon.call("GET", `/v1/templates/${job.template_id}`);
    printPhases(job, replicas[0].timings);
    return [];
  } finally {
    await daemon.stop();
    rmSync(work, { recursive: true, force: true });
  }
}
