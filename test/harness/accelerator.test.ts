/** A run that refuses emulation, on a host whose KVM is hidden in a mount namespace. */
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { afterAll, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { HOST_ARCHITECTURE } from "../../src/system/architecture.ts";
import { TestDaemon } from "../support/daemon.ts";
import { referenceDriver } from "../support/exec-driver.ts";

const dir = mkdtempSync(join(tmpdir(), "tc-accelerator-"));
afterAll(() => rmSync(dir, { recursive: true }));
beforeEach(() => void vi.stubEnv("TEMPLATECENTER_ACCELERATOR", "kvm"));

const LOOPBACK = ["--p2p-listen", "/ip4/127.0.0.1/tcp/0"];
const FOREIGN = HOST_ARCHITECTURE === "amd64" ? "arm64" : "amd64";
/** Also hides the trial that this run shares, which may say that KVM works. */
const WITHOUT_KVM = `mount -t tmpfs dev "$0"; cp -a /dev/null /dev/zero /dev/urandom /dev/fd "$0"
mount --bind "$0" /dev
trial=node_modules/.cache/templatecenter-trial; mkdir -p $trial; mount -t tmpfs trial $trial`;

/** Neither a test without guests nor a given time scale may skip the check. */
const runUnitTest = (preparation: string) =>
  execa(
    "unshare",
    [
      ...["--mount", "sh", "-ec", `${WITHOUT_KVM}\n${preparation}\nexec "$@"`, dir],
      ...[process.execPath, "scripts/test.mjs", "quick", "keyed-lock"],
    ],
    { cwd: join(import.meta.dirname, "../.."), env: { TEST_TIME_SCALE: "1" }, reject: false },
  );

test.each([
  ["without /dev/kvm", "", /^TEMPLATECENTER_ACCELERATOR=kvm refuses emulation, but .*ENOENT.*$/],
  ["if /dev/kvm boots no guest", "touch /dev/kvm", /waiting for KVM[^]*could not boot a guest$/],
  ["with a misspelt value", "TEMPLATECENTER_ACCELERATOR=KVM", /or emulation, not "KVM"$/],
])("the runner fails before the first test %s", async (_, preparation, message) => {
  const { exitCode, stdout, stderr } = await runUnitTest(preparation);
  expect([exitCode, stdout, stderr]).toEqual([1, "", expect.stringMatching(message)]);
  expect(stderr).not.toContain("    at ");
});

test("a test's daemon emulates only if the test says so", async () => {
  const daemon = await TestDaemon.make("qemu", LOOPBACK);
  onTestFinished(() => daemon.remove());
  if (existsSync("/dev/kvm")) daemon.mounts["/dev/kvm"] = "/dev/null";
  const readMetrics = async () => (await daemon.fetch(daemon.url, "/metrics")).text();
  await daemon.start({ probe: "/healthz" });
  await expect.poll(readMetrics).toContain('accelerator{state="waiting"} 1');
  await daemon.stop();
  await daemon.start({ flags: ["--accelerator", "emulation"] });
  await expect.poll(readMetrics).toContain('accelerator{state="emulation"} 1');
});

test("daemons that cannot use KVM still start", async () => {
  const env = { TEMPLATECENTER_ARCHITECTURES: `${HOST_ARCHITECTURE},${FOREIGN}` };
  const daemons = [
    await TestDaemon.make("rootfs", LOOPBACK),
    await TestDaemon.make("exec", [...LOOPBACK, "--exec-driver", await referenceDriver(dir)]),
    await TestDaemon.make("rootfs", [...LOOPBACK, "--architectures", FOREIGN]),
    await TestDaemon.make("rootfs", LOOPBACK, { env }),
  ];
  for (const daemon of daemons) onTestFinished(() => daemon.remove());
  for (const daemon of daemons) {
    await daemon.start();
    expect(await daemon.get("/v1/nodes/self")).toMatchObject({ healthy: true });
  }
});
