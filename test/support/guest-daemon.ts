/** Daemons for tests that run guests. They skip the work that is the same for every test. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { TestDaemon, waitFor, type Surroundings } from "./daemon.ts";
import { readGuestVersions } from "./guest-versions.ts";
import { guestAssets, guestDir, openDriver } from "./guest.ts";
import { sharedFolder } from "./shared.ts";
import { replaceTrial } from "./trial.ts";

const LOOPBACK = ["--p2p-listen", "/ip4/127.0.0.1/tcp/0"];

/** Boots the trial guests, unless `trial.ts` has a result that still applies to this host. */
async function runTrial(dataDir: string): Promise<void> {
  await guestAssets();
  const { driver } = await openDriver(dataDir);
  await driver.close({ keepSandboxes: false });
}

/**
 * Saves a node from its trial, which takes over ten seconds where KVM hangs.
 * @param assetsDir the node's `--guest-dir`
 */
export async function skipTrial(dataDir: string, assetsDir = guestDir): Promise<void> {
  await sharedFolder("trial", runTrial);
  const real = readGuestVersions(guestDir).guest_image_version;
  const claimed = readGuestVersions(assetsDir).guest_image_version;
  await replaceTrial(dataDir, { real, claimed });
}

/** Creates a daemon with the QEMU driver and no templates, without starting it. */
export async function guestDaemon(
  flags: readonly string[] = [],
  around: Surroundings = {},
): Promise<TestDaemon> {
  const daemon = await TestDaemon.make("qemu", flags, around);
  await skipTrial(daemon.dataDir);
  return daemon;
}

const WEB_NODE = ["--node-id", "a", ...LOOPBACK];

async function makeWebNode(dataDir: string): Promise<void> {
  const image = await sharedFolder("demo-image", async (dir) => {
    await assembleDemoImage(dir);
  });
  const daemon = await guestDaemon(WEB_NODE, { dataDir });
  try {
    await daemon.start();
    const { job_id } = await daemon.submit({
      source_image_ref: `oci:${image}:demo`,
      display_name: "web",
      writable_layer_size: "64Mi",
      exposed_ports: [8080],
      distribution_scope: ["a"],
      container_overrides: {
        resources: { cpu: "1000m", mem: "128Mi" },
        probe: { port: 8080, path: "/health" },
      },
    });
    const { status, error_message } = await daemon.ended(job_id);
    if (status !== "READY") throw new Error(`the shared template failed: ${error_message}`);
    await daemon.stop();
  } finally {
    await daemon.remove();
  }
}

/**
 * Starts the node `a` with the template `web`, which only that node gets: the demo image, with
 * busybox and a web server at port 8080. The template is booted once in a run, and each daemon has
 * its own copy of the data folder, so a test may change or delete anything.
 */
export async function startWebDaemon(
  flags: readonly string[] = [],
  around: Surroundings = {},
): Promise<{ daemon: TestDaemon; templateId: string }> {
  const prepared = await sharedFolder("web-node", makeWebNode);
  const daemon = await TestDaemon.make("qemu", [...WEB_NODE, ...flags], around);
  // Unlike `cp` of Node.js, this keeps the holes of disks and memory files.
  await promisify(execFile)("cp", ["-a", `${prepared}/.`, daemon.dataDir]);
  await daemon.start();
  const template = await daemon.get("/v1/templates/web");
  return { daemon, templateId: String(template["template_id"]) };
}

/** Starts a node without templates, and waits until it is a healthy member beside `first`. */
export async function startMember(
  first: TestDaemon,
  nodeId: string,
  around: Surroundings = {},
): Promise<TestDaemon> {
  const member = await guestDaemon(["--node-id", nodeId, ...LOOPBACK], around);
  return joinMember(first, member, nodeId);
}

/** Like `startMember`, for a daemon that the caller has configured. */
export async function joinMember(
  first: TestDaemon,
  member: TestDaemon,
  nodeId: string,
): Promise<TestDaemon> {
  await member.start();
  const { body } = await first.request("POST", "/v1/cluster/join-tokens", {});
  const joined = await member.request("POST", "/v1/cluster/join", { token: body["token"] });
  if (joined.status !== 202) throw new Error(`the join failed: ${JSON.stringify(joined.body)}`);
  for (const node of [first, member]) {
    await waitFor("all nodes to be healthy", async () => {
      // A node listens again once it is a member.
      const nodes = await node.items("/v1/nodes").catch(() => []);
      return (
        nodes.length > 1 &&
        nodes.some((one) => one["node_id"] === nodeId) &&
        nodes.every(({ healthy }) => healthy)
      );
    });
  }
  return member;
}
