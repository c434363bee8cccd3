// Measures how much a busy sandbox slows the commands of another one with the same weight.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { assembleDemoImage } from "../lib/demo-image.mjs";
import { makeDemoTemplate, startDaemon } from "./daemon-process.mjs";
import { measureBesideHogs } from "./hogs.mjs";

export async function benchNeighbours() {
  const work = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  const daemon = await startDaemon();
  try {
    const { reference } = await assembleDemoImage(join(work, "image"));
    const { template_id } = await makeDemoTemplate(daemon, reference);
    const names = { neighbour: "neighbour", hog: "hog" };
    for (const sandbox_id of Object.values(names)) {
      const response = await fetch(`${daemon.url}/v1/sandboxes`, {
        method: "POST",
        headers: { "content-type": "application/json" },
        body: JSON.stringify({ template_id, sandbox_id }),
      });
      if (!response.ok) throw new Error(await response.text());
    }
    /** @type {any} */
    const { isolation } = await (await fetch(`${daemon.url}/v1/nodes/self`)).json();
    console.log(`cgroups: ${isolation.cgroup_problem ?? isolation.cgroup_controllers.join(", ")}`);
    return await measureBesideHogs(daemon.url, { ...names, rounds: 5, commands: 30 });
  } finally {
    await daemon.stop();
    rmSync(work, { recursive: true, force: true });
  }
}
