// Makes versions of a Python service, and their templates.
import { randomBytes } from "node:crypto";
import { execFileSync } from "node:child_process";
import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import { assembleOciLayout } from "../../lib/oci-layout.mjs";
import { debianImages, findLayer } from "../image-inputs.mjs";
import { until } from "../local-cluster.mjs";

export const MIB = 1_048_576;
const PORT = 8080;
export const COMMAND = ["python3", "-m", "http.server", `${PORT}`];
/** Has JSON, which the API's client can read. */
const PAGE = "version.json";

/** @returns a function that runs work with a new image: Debian with Python, and 5 MiB of its own */
export async function prepareVersions(work) {
  const blob = readFileSync(findLayer(join((await debianImages()).dir, "v1")));
  const debian = { blob, tar: gunzipSync(blob) };
  const config = { Cmd: COMMAND, WorkingDir: "/srv" };
  let count = 0;
  return async (use) => {
    const dir = join(work, `version-${++count}`);
    /** @type {import("../../lib/oci-layout.mjs").LayerEntry[]} */
    const entries = [
      { type: "file", path: "srv/data", content: randomBytes(5 * MIB) },
      { type: "file", path: `srv/${PAGE}`, content: `${count}` },
    ];
    await assembleOciLayout(dir, { layers: [debian, { entries }], config });
    try {
      return await use(`oci:${dir}:latest`);
    } finally {
      rmSync(dir, { recursive: true });
    }
  };
}

/** Resolves when the template is READY on all nodes. It has the default size. */
export async function createTemplate(daemon, image) {
  const job = await daemon.call("POST", "/v1/templates/from-image", {
    source_image_ref: image,
    writable_layer_size: "1Gi",
    exposed_ports: [PORT],
    container_overrides: { probe: { port: PORT, path: `/${PAGE}` } },
  });
  return daemon.finish(job);
}

export function untilResponding(daemon, { sandbox_id }) {
  const gateway = { "x-sandbox-id": sandbox_id, "x-sandbox-port": `${PORT}` };
  const ask = () => daemon.call("GET", `/${PAGE}`, undefined, gateway).catch(() => undefined);
  return until("the service", ask);
}

/** Counts a file with several links once. Warm VMs come and go, and are left out. */
export function measureDisk({ dataDir }) {
  const text = execFileSync("sh", [
    "-c",
    'du -sk --exclude .waiting "$0" 2>/dev/null; true',
    dataDir,
  ]);
  return Number.parseInt(text.toString()) / 1_024;
}
