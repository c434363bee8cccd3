/** A sandbox with the most volumes, which needs a larger machine than its template has. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { MAX_SANDBOX_VOLUMES } from "../../src/domain/index.ts";
import type { Row, TestDaemon } from "../support/daemon.ts";
import { startMember, startWebDaemon } from "../support/guest-daemon.ts";
import { runShell } from "../support/guest-shell.ts";
import { cli } from "../support/web-cluster.ts";

const NAMES = Array.from({ length: MAX_SANDBOX_VOLUMES }, (_, index) => `v${index + 10}`);
let a: TestDaemon;
let b: TestDaemon;

beforeAll(async () => {
  ({ daemon: a } = await startWebDaemon());
  b = await startMember(a, "b");
});
afterAll(() => Promise.all([a.remove(), b.remove()]));

async function post(path: string, body: Row = {}): Promise<void> {
  const response = await a.request("POST", path, body);
  expect(response.status, JSON.stringify(response.body)).toBeLessThan(300);
}
const shell = (script: string) => runShell(a, "box", script);

async function expectDisks(): Promise<void> {
  expect(await shell("busybox grep -c ' /v/.* ext4 ' /proc/mounts")).toBe(`${NAMES.length}\n`);
  const notes = await shell(
    "busybox sync; echo 3 > /proc/sys/vm/drop_caches; cat /v/*/note /view/note",
  );
  expect(notes).toBe(`${[...NAMES, "v25"].join("\n")}\n`);
}

it("keeps 16 disks through a pause, new sizes, a volume's snapshot, a move and a boot", async () => {
  for (const name of NAMES) await post("/v1/volumes", { name, size_bytes: 16 * 1024 ** 2 });
  const mounts = [
    ...NAMES.map((name) => ({ name, path: `/v/${name}` })),
    { name: "v25", path: "/view", read_only: true },
  ];
  await post("/v1/sandboxes", { template_id: "web", name: "box", timeout_s: 3_600, mounts });
  await shell("cd /v; for name in *; do echo $name > $name/note; done; echo kept > /dev/shm/note");
  await post("/v1/sandboxes/box/pause");
  await post("/v1/sandboxes/box/resume");
  await expectDisks();

  await post("/v1/sandboxes/box/resize", { memory: "512Mi" });
  await cli(a, "volume resize v25 256MiB");
  await shell("busybox fallocate -l 200M /v/v25/large");
  await cli(a, "volume snapshot create v25 first");
  await post("/v1/sandboxes/box/move", { node: "b" });
  await expectDisks();
  expect(await shell("cat /dev/shm/note")).toBe("kept\n");

  await post("/v1/sandboxes/box/pause");
  await post("/v1/sandboxes/box/resume", { boot: true });
  await expectDisks();
});
