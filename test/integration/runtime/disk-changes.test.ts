/** What a real guest has changed on its disk becomes a manifest, as its flattened file has it. */
import { execFileSync } from "node:child_process";
import { linkSync, mkdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect, test } from "vitest";
import { readManifest } from "../../../src/system/bulk/file-manifest.ts";
import { answerQuery, readFilePackages } from "../../../src/images/packages/file-packages.ts";
import { wholeFilePath, type DriverSnapshot } from "../../../src/domain/index.ts";
import { applyChanges, type AppliedChanges } from "../../../src/formats/packs/apply-changes.ts";
import { compactManifest } from "../../../src/formats/packs/compact-manifest.ts";
import { webGuest } from "../../support/guest.ts";
import { shareGuests, shell, warmBase } from "./guests.ts";

const on = shareGuests();
const idle = webGuest({ command: [], args: [], exposedPorts: [], probe: undefined });
const chunksDir = () => join(on.dataDir, "artifacts/chunks");
let counter = 0;

/** Puts a file where the artifact store would have it. */
async function toArtifact(file: string): Promise<string> {
  const path = wholeFilePath(chunksDir(), (await readManifest(file)).digest);
  mkdirSync(dirname(path), { recursive: true });
  linkSync(file, path);
  return path;
}

let stored: Promise<string> | undefined;
const storeBase = () => (stored ??= toArtifact(on.rootfsPath));

async function link(rootfsPath: string): Promise<DriverSnapshot> {
  const input = { ...on.bootOf(`image-${++counter}`, idle), rootfsPath, usesBase: true };
  return on.keep(await on.driver.makeSnapshot(input));
}

async function runStep(from: DriverSnapshot, line: string, isLast = true) {
  const snapshotId = `step-${++counter}`;
  await on.restore("step", from, idle);
  expect(await shell(on.driver, "step", `set -e; ${line}; echo done`)).toBe("done\n");
  const input = { sandboxId: "step", snapshotId, dir: on.templateDir(snapshotId) };
  const saved = await on.driver.snapshotDisk!({ ...input, guest: idle, isLast });
  await on.driver.remove("step");
  return on.keep(saved!);
}

async function flatten(snapshot: DriverSnapshot) {
  const to = join(on.short, `flat-${++counter}`);
  return { to, ...(await on.driver.flattenSnapshot({ snapshot, to, keep: true })).rootfs };
}

async function applyTo(rootfsPath: string, snapshot: DriverSnapshot): Promise<AppliedChanges> {
  const { manifest, digest } = await readManifest(rootfsPath);
  const parent = compactManifest(manifest);
  const ticket = { dir: chunksDir(), writer: ++counter, maxPackBytes: 2 ** 25 };
  let applied: unknown;
  await on.driver.flattenChanges!({
    snapshot,
    keep: true,
    target: {
      async store(named, runs) {
        expect(named).toBe(digest);
        applied = await applyChanges({ ticket, parent, runs }, new AbortController().signal);
        return "";
      },
      readParent: () => Promise.reject(new Error("nothing needs the parent's chunks")),
    },
  });
  return applied as AppliedChanges;
}

test("the changes of several steps have the digest of the flattened file, without deleted data", async () => {
  const write = "busybox yes the-solution | head -c 2000000 > /solution";
  const first = await flatten(await runStep(await link(await storeBase()), write));
  const parent = await toArtifact(first.to);
  const count = (path: string) => readFileSync(path, "latin1").split("the-solution").length - 1;
  expect(count(parent)).toBeGreaterThan(150_000);

  const earlier = await runStep(await link(parent), "echo one > /one; busybox rm /solution", false);
  // A warm VM has to get the earlier step's layer too.
  await warmBase(on.driver, idle);
  const last = await runStep(earlier, "cat /one > /two; head -c 300000 /dev/urandom > /random");
  expect(last.bytes).toBeLessThan(4 * 2 ** 20);

  const [flat, applied] = [await flatten(last), await applyTo(parent, last)];
  expect(applied.digest).toBe(flat.digest);
  expect(applied.changedBytes).toBeLessThan(1.5 * 2 ** 20);
  execFileSync("e2fsck", ["-fn", flat.to], { stdio: "pipe" });
  expect(String(execFileSync("debugfs", ["-R", "cat /two", flat.to], { stdio: "pipe" }))).toBe(
    "one\n",
  );
  // A discard frees only whole clusters of 64 KiB, so the file's two ends may stay.
  expect(count(flat.to)).toBeLessThan((2 * 65_536) / "the-solution\n".length);
});

test("a sandbox that has booted by itself gets no snapshot without its memory", async () => {
  // No base snapshot has this size.
  const guest = { ...on.guest, memoryMib: 136 };
  await on.restore("booted", on.keep(await on.driver.makeSnapshot(on.bootOf("odd", guest))), guest);
  const input = { sandboxId: "booted", snapshotId: "none", dir: on.templateDir("none") };
  expect(await on.driver.snapshotDisk!({ ...input, guest: idle, isLast: true })).toBeUndefined();
  expect(await shell(on.driver, "booted", "echo writable > /note; cat /note")).toBe("writable\n");
});

test("a parent's list of packages is reused exactly when the changes leave it as it is", async () => {
  const describe = (name: string, version: string) =>
    `echo '{"name":"${name}","version":"${version}"}'`;
  const prepare = [
    "mkdir -p /opt/app/node_modules/left/lib /opt/spare/right /var/lib/dpkg",
    `${describe("left", "1.0.0")} > /opt/app/node_modules/left/package.json`,
    `${describe("right", "1.0.0")} > /opt/spare/right/package.json`,
    "busybox ln /opt/app/node_modules/left/package.json /opt/alias",
  ];
  const base = await flatten(await runStep(await link(await storeBase()), prepare.join("; ")));
  const parent = await toArtifact(base.to);
  const image = await link(parent);
  const list = async (line: string) => {
    const step = await runStep(image, line);
    const rootfs = { path: (await flatten(step)).to };
    const since = { rootfs: { path: parent }, changed: (await applyTo(parent, step)).changed };
    const found = await answerQuery({ rootfs, since });
    expect(found ?? (await readFilePackages(since.rootfs))).toEqual(await readFilePackages(rootfs));
    return found?.packages.map(({ name, version }) => `${name} ${version}`);
  };
  const harmless = `mkdir /srv/new; ${describe("own", "1.0.0")} > /srv/new/package.json`;
  expect(await list(`${harmless}; echo > /opt/app/node_modules/left/lib/a`)).toBeUndefined();
  // Through another name of the file, in a folder that has changed.
  const rewrite = `echo > /opt/new; ${describe("left", "2.0.0")} > /opt/alias`;
  expect(await list(rewrite)).toEqual(["left 2.0.0"]);
  expect(await list("busybox mv /opt/spare /opt/node_modules")).toEqual([
    "left 1.0.0",
    "right 1.0.0",
  ]);
  expect(await list("busybox rm -r /opt/app")).toEqual([]);
  const status = "Package: greet\\nStatus: install ok installed\\nVersion: 3\\n";
  expect(await list(`busybox printf '${status}' > /var/lib/dpkg/status`)).toContain("greet 3");
});
