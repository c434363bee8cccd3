// The operations that the scale bench measures, on the catalog that test/bench/scale.ts makes.
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { request } from "undici";
import { root } from "./daemon-process.mjs";

const templateForRound = (round) => `tpl-${String(1 + ((round * 37) % 999)).padStart(24, "0")}`;

async function send(daemon, method, path, body) {
  const headers = { "content-type": "application/json" };
  const content = body === undefined ? {} : { headers, body: JSON.stringify(body) };
  const response = await request(`${daemon.url}${path}`, { method, ...content });
  const text = await response.body.text();
  // CubeMaster's API has its errors in the body.
  if (response.statusCode >= 300 || /"ret":\{[^}]*"error_code"/.test(text.slice(0, 1_000))) {
    throw new Error(`${method} ${path}: ${response.statusCode} ${text.slice(0, 300)}`);
  }
}

/** Each round requests another template, so that no response comes from a cache. */
const call = (method, path, makeBody) => ({
  name: `${method} ${path}`,
  run: (daemon, round) =>
    send(
      daemon,
      method,
      path.replace("ID", templateForRound(round)).replace("ARTIFACT", daemon.artifactId),
      makeBody?.(templateForRound(round)),
    ),
});
const get = (path) => call("GET", path);

const command = (...argv) => ({
  name: argv.join(" "),
  async run({ url, dataDir }) {
    const env = { ...process.env, TEMPLATECENTER_SERVER: url, TEMPLATECENTER_DATA_DIR: dataDir };
    const args = [join(root, "dist/daemon/main.js"), ...argv];
    await promisify(execFile)(process.execPath, args, { env, maxBuffer: 2 ** 26 }).catch(
      (error) => {
        // The doctor fails because of the members that are down, and names them.
        if (argv[0] !== "doctor" || !error.stdout.includes("scale-1")) throw error;
      },
    );
  },
});

/** Operations whose work is the same at any size. */
const CONSTANT = [
  call("POST", "/v1/resolve", (template_id) => ({ template_id })),
  call("POST", "/v1/runtime-refs", (snapshot_id) => ({ snapshot_id, sandbox_id: "bench" })),
  ...[
    "/v1/templates?limit=100",
    "/v1/templates?limit=1000",
    "/v1/jobs?limit=100",
    "/v1/artifacts?limit=100",
    "/v1/compat?limit=100",
    "/v1/snapshots/ID/runtime-refs",
    "/v1/cluster",
    "/e2b/v2/templates",
  ].map(get),
];

/** Operations that read every template. */
const LINEAR = [
  ...[
    "/metrics",
    "/ui/",
    "/ui/templates",
    "/ui/templates/ID",
    "/ui/jobs",
    "/ui/compat",
    "/ui/cluster",
    "/ui/storage",
    "/ui/storage/retention?keep_last=1",
    "/ui/cluster/members/scale-3/remove",
    "/ui/artifacts/ARTIFACT",
    "/v1/artifacts/ARTIFACT/why",
    "/v1/artifacts",
    "/v1/debug",
    "/v1/templates?text=nowhere",
    "/v1/compat/preview?agent=2",
    "/e2b/templates",
    "/e2b/templates/compat",
    "/cube/template",
    "/cube/template/compat",
  ].map(get),
  call("POST", "/v1/compat/rescan", () => ({ all_nodes: true })),
  call("POST", "/v1/retention?dry_run=true&keep_last=1"),
  call("POST", "/v1/backup?files=none"),
  command("gc", "--dry-run"),
  command("doctor"),
];

/** Operations that clients repeat all day, so that their slowest responses matter too. */
export const FREQUENT = CONSTANT.filter(({ name }) =>
  /v1\/(resolve|(templates|compat).*=100$)/.test(name),
);

export const OPERATIONS = [...CONSTANT.map((one) => ({ ...one, isConstant: true })), ...LINEAR];
