/** Booted templates share the chunks of their base on each node, and their sandboxes read packs. */
import { hash, randomBytes } from "node:crypto";
import { readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { findBusybox } from "../../scripts/lib/demo-image.mjs";
import { makeTar, ociArchitecture } from "../../scripts/lib/oci-layout.mjs";
import { waitFor, type Row } from "../support/daemon.ts";
import { startFakeRegistry } from "../support/fake-registry.ts";
import { fetchSandbox } from "../support/fetch-sandbox.ts";
import { GuestPair } from "../support/guest-pair.ts";
import { runShell } from "../support/guest-shell.ts";
import { ImageFamily, convert, randomLayer } from "../support/image-family.ts";
import { measurePacks } from "../support/packs.ts";
import { freePort } from "../support/registry.ts";

const MIB = 2 ** 20;
const LARGE = randomBytes(4 * MIB);
const UNREAD = randomBytes(100_000).toString("hex");
const READ = "echo 3 >/proc/sys/vm/drop_caches; /bin/busybox md5sum /large";

let pair: GuestPair;
let family: ImageFamily;
let base: Buffer;
let pulled: Row;

async function post(path: string, request: Row = {}): Promise<Row> {
  const { status, body } = await pair.node(0).request("POST", `/v1/${path}`, request);
  expect(status, JSON.stringify(body)).toBeLessThan(300);
  return body;
}

async function finish(path: string, request?: Row): Promise<void> {
  const job = await pair.node(0).ended(String((await post(path, request))["job_id"]));
  expect(job).toMatchObject({ status: "READY", template_status: "READY", error_message: "" });
}

const start = (template_id: string, name: string, index: number) =>
  post("sandboxes", { template_id, name, node: GuestPair.nodeId(index) });
const expectBase = async (name: string) =>
  expect(await runShell(pair.node(0), name, READ)).toContain(hash("md5", LARGE));
const readHex = async (name: string) =>
  String((await pair.node(0).get(`/v1/templates/${name}`))["artifact_digest"]).slice(7);

/** Makes a template that has 1 MiB of its own. */
async function expectOnlyOwnBytes(display_name: string, path: string, request: Row) {
  const measure = (at: number) => measurePacks(join(pair.node(at).dataDir, "artifacts/chunks"));
  const before = [0, 1].map(measure);
  await finish(path, { ...request, display_name });
  const hex = await readHex(display_name);
  for (const [at, { dataDir }] of pair.nodes.entries()) {
    expect(measure(at) - before[at]!).toBeGreaterThan(MIB);
    expect(measure(at) - before[at]!).toBeLessThan(2 * MIB);
    expect(await readdir(join(dataDir, "artifacts/sha256", hex))).not.toContain("rootfs.ext4");
  }
  expect(family.countRequests(base)).toBe(1);
}

beforeAll(async () => {
  family = new ImageFamily(await startFakeRegistry());
  base = await makeTar([
    { path: "bin", type: "directory" },
    { path: "bin/busybox", type: "file", mode: 0o755, content: findBusybox(ociArchitecture()) },
    { path: "bin/sh", type: "symlink", target: "busybox" },
    { path: "large", type: "file", content: LARGE },
    { path: "unread", type: "file", content: UNREAD },
  ]);
  // Nodes that stop together find each other again only at their former ports.
  const ports = [await freePort(), await freePort()];
  pair = await GuestPair.make((at) => ({
    flags: ["--p2p-listen", `/ip4/127.0.0.1/tcp/${ports[at]}`],
  }));
  pulled = family.add([base], { display_name: "base" });
  await convert(pair.node(0), pulled);
  for (const node of pair.nodes)
    await waitFor("the base", async () => (await node.names("artifacts/chunks/held")).length === 1);
});
afterAll(() => Promise.all([pair.remove(), family.registry.stop()]));

it("templates store only their own bytes, and their sandboxes need neither base template nor daemon", async () => {
  const container_overrides = {
    command: ["/bin/busybox"],
    args: ["httpd", "-f", "-p8080", "-h/"],
    resources: { cpu: "1000m", mem: "128Mi" },
  };
  const booted = { on_demand: false, exposed_ports: [8080], container_overrides };
  const request = family.add([base, randomLayer(MIB)], booted);
  await expectOnlyOwnBytes("web", "templates/from-image", request);

  // A build with a start command stores only what its steps have written.
  const words = ["/bin/sh", "-c", `/bin/busybox head -c ${MIB} /dev/urandom >/own`];
  await expectOnlyOwnBytes("built", "templates/build", {
    stages: [{ image: pulled["source_image_ref"], steps: [{ type: "run", words }] }],
    start: { command: "/bin/busybox sleep 9999" },
    cpu: "1000m",
    memory: "128Mi",
    writable_layer_size: "64Mi",
  });
  await start("built", "of-build", 1);
  await expectBase("of-build");

  // The recorded bytes are converted again when every node has lost them.
  const hex = await readHex("web");
  await Promise.all(pair.nodes.map((node) => node.stop()));
  for (const { dataDir } of pair.nodes) {
    for (const folder of ["sha256", "chunks/held"])
      await rm(join(dataDir, "artifacts", folder, hex), { recursive: true });
  }
  await Promise.all(pair.nodes.map((node) => node.start()));
  const { artifact_id } = await pair.node(0).get("/v1/templates/web");
  for (const node of pair.nodes) {
    const path = `/v1/artifacts/${String(artifact_id)}`;
    await expect.poll(() => node.get(path)).toMatchObject({ holders: [] });
  }
  await finish("templates/web/redo");
  expect(await readHex("web")).toBe(hex);
  for (const node of pair.nodes) expect(await node.names("artifacts/chunks/held")).toContain(hex);

  // A sandbox pauses, moves and forks after the base's template is deleted.
  expect(await pair.node(0).cli(["tpl", "delete", "base"])).toMatchObject({ code: 0 });
  await post("gc");
  await start("web", "one", 1);
  await post("sandboxes/one/pause");
  await post("sandboxes/one/resume");
  await post("sandboxes/one/move", { node: GuestPair.nodeId(0) });
  await post("sandboxes/one/fork", { count: 1 });
  const copies = await pair.node(0).items("/v1/sandboxes");
  expect(copies).toHaveLength(2);
  for (const { sandbox_id } of copies) await expectBase(String(sandbox_id));

  // A sandbox reads a file for the first time while no daemon runs.
  const sandbox = await start("web", "alone", 0);
  await Promise.all(pair.nodes.map((node) => node.kill()));
  expect(await fetchSandbox(sandbox, "/unread")).toBe(UNREAD);
});
