/** Debian's unmodified programs that need a whole Linux machine, with their default flags. */
import { readFileSync } from "node:fs";
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from "vitest";
import { assembleDebianImage } from "../../scripts/lib/debian-image.mjs";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import { guestDaemon } from "../support/guest-daemon.ts";
import { guestAssets } from "../support/guest.ts";
import { scaled } from "../support/time-scale.ts";

const SLOW_MS = 900_000;
vi.setConfig({ testTimeout: scaled(SLOW_MS) });

/** Without udev, as in most images. */
const PACKAGES = [
  ...["docker.io", "podman", "crun", "uidmap", "slirp4netns", "fuse-overlayfs", "bubblewrap"],
  ...["fuse3", "bindfs", "chromium-headless-shell", "systemd", "systemd-sysv", "dbus"],
  ...["python3", "curl", "busybox-static", "iproute2", "nftables", "procps"],
];

let daemon: TestDaemon;
let image: string;

async function cli(...args: string[]): Promise<string> {
  const done = await daemon.cli(args);
  expect(done.code, done.stdout + done.stderr).toBe(0);
  return done.stdout;
}

const createTemplate = (name: string, command: readonly string[], ...more: string[]) =>
  cli(
    ...["tpl", "create-from-image", "--image", image, "--name", name, "--wait"],
    ...["--memory", "512", "--cpu", "1000", ...command.map((word) => `--cmd=${word}`), ...more],
  );

beforeAll(
  async () => {
    image = await assembleDebianImage("machine", PACKAGES, "id app || useradd --create-home app");
    await guestAssets();
    daemon = await guestDaemon(["--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
    await daemon.start();
    await createTemplate(
      "python",
      ["python3", "-m", "http.server", "8000"],
      "--expose-port",
      "8000",
    );
  },
  scaled(2 * SLOW_MS),
);
afterAll(() => daemon.remove());

/** Starts a sandbox for one test. */
async function startSandbox(template = "python") {
  const { body } = await daemon.request("POST", "/v1/sandboxes", { template_id: template });
  const id = String(body["sandbox_id"]);
  const path = `/v1/sandboxes/${id}`;
  onTestFinished(async () => {
    await daemon.request("DELETE", path);
  });
  const exec = (script: string, user = "root") =>
    daemon.cli(["sandbox", "exec", "--user", user, id, "--", "sh", "-c", script]);
  return { id, path, exec };
}

const readScript = (name: string): string =>
  readFileSync(new URL(`../fixtures/machine/${name}.sh`, import.meta.url), "utf8");

const PAGE = "from the container\n";

it.each([
  [
    "docker runs, enters and builds containers",
    "docker",
    "root",
    `overlay2 2\n${PAGE.repeat(3)}67108864\n`,
  ],
  ["podman runs a container as root", "podman", "root", `${PAGE}0 0\n`],
  ["podman runs a container without root", "podman", "app", `${PAGE}0 1000\n`],
  ["a user mounts a FUSE file system, and runs bubblewrap", "fuse", "app", `${PAGE}fuseblk\n0\n`],
  ["Chromium runs a page's script in its own sandbox", "chromium", "app", "<body>sum 42\n"],
])("%s", async (_what, script, user, output) => {
  const { exec } = await startSandbox();
  const done = await exec(readScript("common") + readScript(script), user);
  expect(done.stdout, done.stderr).toContain(output);
  expect(done.code, done.stderr).toBe(0);
});

it("systemd as the command reaches `running` without waiting for a device", async () => {
  await createTemplate("systemd", ["/sbin/init"]);
  const { exec } = await startSandbox("systemd");
  const state = await waitFor(
    "the end of the boot",
    async () => /^(running|degraded)/.exec((await exec("systemctl is-system-running")).stdout)?.[0],
    SLOW_MS / 2,
  );
  const journal = (await exec("systemctl --failed; journalctl --boot --priority warning")).stdout;
  expect(state, journal).toBe("running");
  expect(journal).not.toContain("Timed out waiting for device");
  const service = await exec("systemd-run --quiet --wait --pipe cat /proc/self/cgroup");
  expect(service.stdout).toMatch(/^0::\/system\.slice\/run-/);
});

describe("when memory runs out", () => {
  it("120 workers are killed before the sandbox's command, which is larger than each", async () => {
    const { id, path, exec } = await startSandbox();
    const worker = "next if fork; vec($a, 5e6, 8) = 1; sleep 40; exit";
    await exec(`perl -e 'for (1..120) { ${worker} } 1 while wait > 0'`);
    expect(await cli("sandbox", "logs", id)).toMatch(/Killed process \d+ \(perl\)/);
    expect(await daemon.get(path)).toMatchObject({ status: "RUNNING" });
    expect((await exec("curl -sfo /dev/null http://127.0.0.1:8000/")).code).toBe(0);
  });

  it("a program that takes all of it is killed, also after 200 short commands", async () => {
    const { exec } = await startSandbox();
    await exec("for n in $(seq 200); do /bin/ls / > /dev/null; done");
    const hog = await exec(`python3 -c 'a = []\nwhile True: a.append(b"x" * 10**7)'`);
    expect(hog.code, hog.stderr).toBe(137);
    expect((await exec("true")).code).toBe(0);
  });
});
