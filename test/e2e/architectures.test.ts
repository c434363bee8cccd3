/** Guests of both architectures in one cluster. Those that the host lacks are emulated. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { type TestDaemon, waitFor } from "../support/daemon.ts";
import { guestDaemon, startMember } from "../support/guest-daemon.ts";
import {
  awaitVariant,
  readTemplate,
  succeed,
  writeImageFor,
} from "../support/two-architectures.ts";
import { scaled } from "../support/time-scale.ts";

vi.setConfig({ testTimeout: scaled(600_000) });
const dir = mkdtempSync(join(tmpdir(), "tc-architectures-"));
const SMALL = ["--cpus", "1", "--memory", "128m"];
let x86: TestDaemon;
let arm: TestDaemon;
let both: TestDaemon | undefined;
let image: string;

const running = (architectures: string) => ({
  env: { TEMPLATECENTER_ARCHITECTURES: architectures },
});
const sh = (name: string, script: string) =>
  succeed(x86, "exec", name, "busybox", "sh", "-c", script);

beforeAll(async () => {
  image = await writeImageFor(join(dir, "image"), "amd64", "arm64");
  x86 = await guestDaemon(
    ["--node-id", "x86", "--p2p-listen", "/ip4/127.0.0.1/tcp/0"],
    running("amd64"),
  );
  await x86.start();
  arm = await startMember(x86, "arm", running("arm64"));
});
afterAll(async () => {
  await Promise.all([x86.remove(), arm.remove(), both?.remove()]);
  rmSync(dir, { recursive: true });
});

test("guests of both architectures run, grow, build, move and are taken over", async () => {
  await succeed(x86, "network", "create", "lan");
  await succeed(x86, "volume", "create", "data", "--size", "32m", "--node", "arm");
  // Without --node, the network's random id chooses the node of its first member.
  const placement = ["--node", "x86", "--network", "lan"];
  await succeed(x86, "run", "-d", "--name", "one", ...placement, ...SMALL, image);
  await succeed(
    x86,
    "run",
    "-d",
    "--name",
    "two",
    "--network",
    "lan",
    "--platform",
    "linux/arm64",
    "-v",
    "data:/data",
    ...SMALL,
    image,
  );
  expect(await sh("one", "uname -m; wget -qO- http://two:8080")).toBe("x86_64\narm64");
  expect(await sh("two", "uname -m; wget -qO- http://one:8080")).toBe("aarch64\namd64");

  // An arm64 guest grows, gets the host's programs, and starts again from its disk.
  await succeed(x86, "sandbox", "resize", "two", "--cpus", "3", "--memory", "3584m");
  expect(await sh("two", "nproc; awk '/MemTotal/ { print int($2 / 1000000) }' /proc/meminfo")).toBe(
    "3\n3",
  );
  await succeed(x86, "sandbox", "resize", "two", "--cpus", "1");
  await succeed(x86, "volume", "resize", "data", "256m");
  expect(Number(await sh("two", "df -m /data | awk 'END { print $2 }'"))).toBeGreaterThan(200);
  expect(await sh("two", `echo kept | tee /root/note # ${"x".repeat(70_000)}`)).toBe("kept");
  await succeed(x86, "stop", "-t", "0", "two");
  expect((await x86.cli(["sandbox", "move", "two"])).stderr).toContain(
    "node x86 does not run arm64 guests",
  );
  await succeed(x86, "start", "two");
  expect(await sh("two", "cat /root/note; uname -m")).toBe("kept\naarch64");

  // The steps of a Dockerfile run on a node of each architecture.
  const context = mkdtempSync(join(dir, "context-"));
  writeFileSync(
    join(context, "Dockerfile"),
    `FROM ${image}\nARG TARGETARCH\nCOPY $TARGETARCH /built\nRUN busybox uname -m >> /built\n`,
  );
  for (const name of ["amd64", "arm64"]) writeFileSync(join(context, name), `${name} `);
  await succeed(
    x86,
    "tpl",
    "build",
    context,
    "--name",
    "built",
    "--cpu",
    "1000",
    "--memory",
    "128",
  );
  const { job_id = "" } = await awaitVariant(x86, "built");
  expect(await x86.job(job_id)).toMatchObject({ worked_by: "arm" });
  expect(await x86.job((await readTemplate(x86, "built")).job_id)).toMatchObject({
    worked_by: "x86",
  });
  for (const node of ["x86", "arm"])
    await succeed(x86, "sandbox", "run", "built", "--node", node, "--name", `on-${node}`);
  expect([await sh("on-x86", "cat /built"), await sh("on-arm", "cat /built")]).toEqual([
    "amd64 x86_64",
    "arm64 aarch64",
  ]);

  // A node that emulates takes sandboxes of its second architecture, also from a lost node.
  both = await startMember(x86, "both", running("amd64,arm64"));
  await sh("on-arm", "echo moved > /dev/shm/note");
  await succeed(x86, "sandbox", "move", "on-arm");
  expect(await x86.get("/v1/sandboxes/on-arm")).toMatchObject({
    node_id: "both",
    architecture: "arm64",
  });
  expect(await sh("on-arm", "cat /dev/shm/note")).toBe("moved");
  expect(
    await succeed(
      both,
      "run",
      "--rm",
      "--node",
      "both",
      "--platform",
      "arm64",
      ...SMALL,
      "--entrypoint",
      "busybox",
      image,
      "uname",
      "-m",
    ),
  ).toBe("aarch64");

  await succeed(
    both,
    "sandbox",
    "run",
    "built",
    "--platform",
    "arm64",
    "--durable",
    "--name",
    "kept",
  );
  await sh("kept", "echo saved > /dev/shm/note");
  await succeed(x86, "sandbox", "pause", "kept");
  expect(await x86.get("/v1/sandboxes/kept")).toMatchObject({
    node_id: "arm",
    checkpoint: { holders: ["both"] },
  });
  await arm.killAll();
  await waitFor(
    "the takeover",
    async () => (await x86.cli(["sandbox", "resume", "kept"])).code === 0,
    120_000,
  );
  expect(await sh("kept", "cat /dev/shm/note")).toBe("saved");
});
