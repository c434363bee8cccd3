// Measures what a template and a snapshot cost, beside release 0.5.0.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { prepareRelease } from "./release.mjs";
import { measureNodes } from "./rollout/nodes.mjs";
import { measureSandboxes } from "./rollout/sandboxes.mjs";
import { prepareVersions } from "./rollout/services.mjs";

/** @param {string} groups numbers of nodes, and the words `starts`, `warm` and `saves` */
export async function benchRollout(groups = "1,3,8,starts,warm,saves") {
  const wanted = groups.split(",");
  const unknown = wanted.find((group) => !/^([1-9]\d?|starts|warm|saves)$/.test(group));
  if (unknown !== undefined)
    throw new Error(`${unknown} is not a number of nodes, "starts", "warm" or "saves"`);
  const release = await prepareRelease("1db22f29");
  const work = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  try {
    const withVersion = await prepareVersions(work);
    const rows = [];
    for (const group of wanted) {
      const measured = /^\d/.test(group)
        ? measureNodes(Number(group), withVersion, release)
        : measureSandboxes(group, { work, withVersion, release });
      rows.push(...(await measured));
    }
    return rows;
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}
