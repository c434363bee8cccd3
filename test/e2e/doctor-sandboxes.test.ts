/** `doctor --sandboxes` tries real guests, reports a host that fails, and leaves nothing behind. */
import { cp, mkdir, mkdtemp, readFile, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, onTestFinished, test } from "vitest";
import type { HostReport } from "../../src/cli/host-check/report.ts";
import type { Finding } from "../../src/domain/index.ts";
import { buildExecutable } from "../support/build.ts";
import { startCli } from "../support/cli-process.ts";
import { TestDaemon, guestDir, processesBelow, waitFor } from "../support/daemon.ts";
import { scaled } from "../support/time-scale.ts";

let dir = "";
beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-doctor-"));
  await mkdir(join(dir, "tmp"));
});
afterEach(() => rm(dir, { recursive: true, force: true }));

async function startDoctor(flags: string, env = {}) {
  const doctor = startCli(await buildExecutable(), ["doctor", ...flags.split(" ")], {
    env: {
      TMPDIR: join(dir, "tmp"),
      TEMPLATECENTER_DATA_DIR: join(dir, "data"),
      TEMPLATECENTER_GUEST_DIR: guestDir,
      ...env,
    },
  });
  onTestFinished(() => void doctor.child.kill("SIGKILL"));
  return doctor;
}

async function check(flags: string, env = {}) {
  const { code, stdout } = await (await startDoctor(`--sandboxes --json ${flags}`, env)).ended;
  return { code, ...(JSON.parse(stdout) as { items: Finding[]; sandboxes: HostReport }) };
}

const listLeftovers = async () => [
  ...(await processesBelow(dir)),
  ...(await readdir(dir, { recursive: true })).filter((name) => !/^tmp$|\.toml$/.test(name)),
];

test(
  "it passes and measures every operation, and the host's own daemon gets no record",
  async () => {
    const own = await TestDaemon.make("rootfs");
    onTestFinished(() => own.remove());
    await own.start();
    const config = join(dir, "host.toml");
    // The first key applies to the check's guests, and the others would break its daemon.
    const settings = [`guest_subnet = "10.9.8.0/24"`, `listen = "${new URL(own.url).host}"`];
    await writeFile(config, [...settings, `guest_network = "isolated"`].join("\n"));
    const { code, items, sandboxes } = await check(
      `--runs 1 --burst 3 --timeout ${scaled(180)} --config ${config}`,
      { TEMPLATECENTER_DATA_DIR: own.dataDir, TEMPLATECENTER_IMAGE_DIGESTS: "required" },
    );
    expect(code, JSON.stringify({ items, sandboxes })).toBe(0);
    expect(items).toContainEqual(expect.objectContaining({ check: "daemon", result: "ok" }));
    const manual = await readFile(join(import.meta.dirname, "../../docs/operate/host-check.md"));
    const listed = (pattern: RegExp) =>
      [...String(manual).matchAll(pattern)].map(([, name]) => name);
    expect(sandboxes.items.map(({ check }) => check)).toEqual(listed(/^\| `([\w-]+)`/gm));
    expect(sandboxes.items[0]?.result).toBe(sandboxes.accelerator === "kvm" ? "ok" : "warn");
    const measured = Object.entries(sandboxes.figures).filter(([, value]) => value > 0);
    expect(measured.map(([name]) => name)).toEqual(listed(/`(\w+_(?:ms|mib|per_s))`/g));
    expect([...(await own.items("/v1/jobs")), ...(await own.items("/v1/artifacts"))]).toEqual([]);
    expect(await listLeftovers()).toEqual([]);
  },
  scaled(600_000),
);

test.each([
  ["has no guest files", "--runs 1", { TEMPLATECENTER_GUEST_DIR: "/nonexistent" }, "guest install"],
  ["is too slow", "--timeout 100ms", {}, "no result within 0.1 s"],
  ["lacks a working KVM", "--accelerator kvm", { TEMPLATECENTER_KVM_TRIAL_TIMEOUT: "1ms" }, "KVM"],
])("a host that %s fails with the cause", async (_name, flags, env, cause) => {
  const { code, sandboxes } = await check(flags, env);
  expect(sandboxes.items).toMatchObject([
    { check: "accelerator", result: "fail", detail: expect.stringContaining(cause) },
    { check: "clean-up", result: "ok" },
  ]);
  expect([code, sandboxes.figures, await listLeftovers()]).toEqual([1, {}, []]);
});

test("it checks the guest files that the host's running daemon was started with", async () => {
  const own = await TestDaemon.make("rootfs", ["--guest-dir", "/nonexistent/guest"]);
  onTestFinished(() => own.remove());
  await own.start();
  const { sandboxes } = await check("--runs 1", { TEMPLATECENTER_DATA_DIR: own.dataDir });
  expect(sandboxes.items[0]).toMatchObject({
    result: "fail",
    detail: expect.stringContaining("/nonexistent/guest"),
  });
});

test("a guest kernel that cannot boot fails before the time limit", async () => {
  const damaged = join(dir, "guest");
  await cp(guestDir, damaged, { recursive: true, dereference: true });
  const kernel = join(damaged, "vmlinuz");
  await writeFile(kernel, (await readFile(kernel)).fill(0));
  const { code, sandboxes } = await check("--timeout 1h", { TEMPLATECENTER_GUEST_DIR: damaged });
  expect(code).toBe(1);
  expect(sandboxes.items.at(-2)).toMatchObject({
    result: "fail",
    detail: expect.stringMatching(/guest|QEMU/i),
  });
});

test.each([
  ["SIGINT", 130],
  ["SIGKILL", null],
] as const)("after %s beside a running guest, nothing is left", async (signal, code) => {
  const doctor = await startDoctor("--sandboxes");
  await waitFor("a guest", async () => {
    const readName = (pid: number) => readFile(`/proc/${pid}/comm`, "utf8").catch(() => "");
    return (await Promise.all((await processesBelow(dir)).map(readName))).join().includes("qemu");
  });
  const [folder = ""] = await readdir(join(dir, "tmp"));
  const file = join(dir, "tmp", folder, "data/daemon.json");
  const text = await waitFor("the address", () => readFile(file, "utf8").catch(() => undefined));
  const { url } = JSON.parse(text) as { url: string };
  expect((await fetch(`${url}/v1/sandboxes`, { method: "POST" })).status).toBe(401);
  doctor.child.kill(signal);
  expect(await doctor.ended).toMatchObject({ code });
  if (signal === "SIGKILL")
    await waitFor("the clean-up", async () => (await readdir(join(dir, "tmp"))).length === 0);
  expect(await listLeftovers()).toEqual([]);
});

test.each([
  ["--burst 5", {}, "--burst needs --sandboxes"],
  ["--sandboxes --runs 0", {}, "from 1 to 1000"],
  ["--sandboxes --server http://127.0.0.1:1", {}, "on the node itself"],
  ["--sandboxes", { TMPDIR: "/nonexistent" }, "set TMPDIR"],
  [
    "--sandboxes",
    { TEMPLATECENTER_DRIVER: "exec", TEMPLATECENTER_EXEC_DRIVER: "/bin/true" },
    "runtime check",
  ],
])("doctor %s with %o is refused", async (flags, env, advice) => {
  const { code, stderr } = await (await startDoctor(flags, env)).ended;
  expect(stderr).toContain(advice);
  expect(code).toBeGreaterThan(1);
});
