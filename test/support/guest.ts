/** Parts for tests that boot real guests: installed assets, a small root filesystem, a driver. */
import { execFileSync } from "node:child_process";
import { chmodSync, mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { findBusybox } from "../../scripts/lib/demo-image.mjs";
import { guestDir } from "../../scripts/lib/tools.mjs";
import { HOST_ARCHITECTURE } from "../../src/system/architecture.ts";
import { readManifest } from "../../src/system/bulk/file-manifest.ts";
import { skipHoles } from "../../src/system/bulk/skip-holes.ts";
import { realClock } from "../../src/system/clock.ts";
import { realRandom } from "../../src/system/random.ts";
import { volumeFileSystem } from "../../src/images/volume-image.ts";
import { installGuestAssets } from "../../src/runtime/guest/guest-assets.ts";
import { listExtents } from "../../src/system/files/file-extents.ts";
import { createDriver, type DriverOptions } from "../../src/runtime/drivers.ts";
import type { DriverSandbox, GuestSpec, Log } from "../../src/domain/index.ts";
import { readRunAccelerator } from "./accelerator.ts";
import { createDisks } from "./disks.ts";
import { giveTrial, keepTrial } from "./trial.ts";
import { scaled } from "./time-scale.ts";
import { WorkQueues } from "../../src/system/work/work-queues.ts";

export { guestDir };

const quiet: Log = {
  debug: () => undefined,
  info: () => undefined,
  warn: () => undefined,
  error: () => undefined,
  child: () => quiet,
};

/**
 * Installs the guest assets if they are missing: one download of 27 MB from the distribution's
 * mirror.
 */
export const guestAssets = (log = quiet) => installGuestAssets({ dir: guestDir, log });

const APPLETS = [
  "sh",
  "httpd",
  "head",
  "od",
  "date",
  "cat",
  "sleep",
  "printf",
  "env",
  "pwd",
  "tr",
  "cp",
];

/**
 * Prints random bytes, the guest's time and the content of a file; a query string is written to
 * that file first.
 */
const STATE = `#!/bin/sh
[ -z "$QUERY_STRING" ] || echo "$QUERY_STRING" > /srv/note
printf 'Content-Type: text/plain\\r\\n\\r\\n'
head -c 16 /dev/urandom | od -An -tx1 | tr -d ' \\n'; echo
date +%s
cat /srv/note
`;

/** More programs in /cgi-bin. */
const MORE_PAGES = {
  /** Writes the word to a new file, which stays in the guest's page cache for half a minute. */
  write: `#!/bin/sh
printf 'Content-Type: text/plain\\r\\n\\r\\n'
echo "$QUERY_STRING" > "/srv/new-$QUERY_STRING"
`,
  /** Responds when 8 MiB have reached the guest's disk. */
  fill: `#!/bin/sh
head -c 8388608 /dev/urandom > /srv/filled
/bin/busybox sync
printf 'Content-Type: text/plain\\r\\n\\r\\nwritten'
`,
};

/** Creates an ext4 image whose only program is a static busybox; /srv is served on port 80. */
export function makeGuestRootfs(
  workDir: string,
  size = "32M",
  architecture = HOST_ARCHITECTURE,
): string {
  const tree = join(workDir, "tree");
  for (const folder of ["bin", "srv/cgi-bin", "tmp", "usr/local/bin"]) {
    mkdirSync(join(tree, folder), { recursive: true });
  }
  writeFileSync(join(tree, "bin/busybox"), findBusybox(architecture), { mode: 0o755 });
  for (const applet of APPLETS) symlinkSync("busybox", join(tree, "bin", applet));
  writeFileSync(join(tree, "srv/note"), "as built\n");
  writeFileSync(join(tree, "srv/cgi-bin/state"), STATE);
  for (const [name, script] of Object.entries(MORE_PAGES)) {
    writeFileSync(join(tree, "srv/cgi-bin", name), script, { mode: 0o755 });
  }
  writeFileSync(join(tree, "usr/local/bin/envd"), "#!/bin/sh\necho started > /srv/envd\n");
  for (const path of ["srv/cgi-bin/state", "usr/local/bin/envd"])
    chmodSync(join(tree, path), 0o755);
  const path = join(workDir, "rootfs.ext4");
  execFileSync("mke2fs", ["-q", "-t", "ext4", "-d", tree, path, size]);
  return path;
}

export const webGuest = (change: Partial<GuestSpec> = {}): GuestSpec => ({
  command: ["/bin/httpd"],
  args: ["-f", "-p", "80", "-h", "/srv"],
  env: [],
  workingDir: "/",
  cpuMillis: 1_000,
  memoryMib: 128,
  exposedPorts: [80],
  probe: {
    port: 80,
    path: "/cgi-bin/state",
    timeoutMs: 60_000,
    periodMs: 50,
    successThreshold: 1,
    failureThreshold: 1_000,
  },
  ...change,
});

/**
 * Opens a driver over `<dataDir>/sandboxes` and `<dataDir>/templates`.
 * @param options.ownTrial the driver finds out by itself what this host can do, as on its first
 * start
 */
export async function openDriver(
  dataDir: string,
  options: {
    requested?: "auto" | "qemu" | "rootfs";
    guestDir?: string;
    log?: Log;
    ownTrial?: boolean;
    accelerator?: DriverOptions["accelerator"];
    trialMs?: number;
    kvmDevice?: string;
    cpu?: string;
    architecture?: string;
    hasSnapshotsBy?: DriverOptions["hasSnapshotsBy"];
    nodeNetwork?: DriverOptions["nodeNetwork"];
    disks?: DriverOptions["disks"];
    workers?: DriverOptions["workers"];
  } = {},
) {
  const sandboxesDir = join(dataDir, "sandboxes");
  const templatesDir = join(dataDir, "templates");
  for (const dir of [sandboxesDir, templatesDir]) mkdirSync(dir, { recursive: true });
  if (options.ownTrial !== true) await giveTrial(dataDir);
  const { content, locks, disks: layeredDisks, images } = createDisks(dataDir);
  await content.load();
  const selected = await createDriver({
    makeFileSystem: volumeFileSystem.make,
    layeredDisks,
    content,
    locks,
    workers: options.workers ?? { count: 2 },
    requested: options.requested ?? "qemu",
    guestDir: options.guestDir ?? guestDir,
    // A test that replaces the device means to run without KVM.
    accelerator:
      options.accelerator ?? (options.kvmDevice === undefined ? readRunAccelerator() : "auto"),
    trialMs: options.trialMs ?? 10_000,
    architectures: [options.architecture ?? HOST_ARCHITECTURE],
    cpu: options.cpu ?? "max",
    stateDir: dataDir,
    sandboxesDir,
    templatesDir,
    clock: realClock,
    random: realRandom,
    log: options.log ?? quiet,
    queues: new WorkQueues({ clock: realClock, log: options.log ?? quiet }),
    readManifest: skipHoles(readManifest, listExtents),
    ...(options.nodeNetwork === undefined ? {} : { nodeNetwork: options.nodeNetwork }),
    ...(options.disks === undefined ? {} : { disks: options.disks }),
    ...(options.kvmDevice === undefined ? {} : { kvmDevice: options.kvmDevice }),
    ...(options.hasSnapshotsBy === undefined ? {} : { hasSnapshotsBy: options.hasSnapshotsBy }),
  });
  if (options.ownTrial !== true && selected.driver.name === "qemu") {
    // The result of the trial is written before the probe returns.
    await selected.driver.probe();
    await keepTrial(dataDir);
  }
  return { ...selected, content, images };
}

/** Sends a GET to the sandbox and retries until the response is OK or the time is up. */
export async function fetchGuest(
  sandbox: DriverSandbox,
  path: string,
  options: { timeoutMs?: number } = {},
): Promise<string> {
  const address = sandbox.ports["80"];
  if (address === undefined) throw new Error("port 80 is not forwarded");
  const until = performance.now() + scaled(options.timeoutMs ?? 120_000);
  // A guest on a busy host may need longer than the first limit, also between headers and body.
  for (let limitMs = 5_000; ;) {
    const signal = AbortSignal.timeout(limitMs);
    const url = `http://${address.host}:${address.port}${path}`;
    try {
      const response = await fetch(url, { signal });
      if (!response.ok) throw new Error(`status ${response.status}`);
      return await response.text();
    } catch (error) {
      if (performance.now() > until) throw new Error(`no answer: ${String(error)}`);
    }
    if (signal.aborted) limitMs *= 2;
    await realClock.sleep(5);
  }
}

/** Reads the state page: random bytes, the guest's time and its note. */
export async function fetchState(sandbox: DriverSandbox, query = "") {
  const text = await fetchGuest(sandbox, `/cgi-bin/state${query === "" ? "" : `?${query}`}`);
  const [random = "", seconds = "", note = ""] = text.split("\n");
  return { random, seconds: Number(seconds), note };
}
