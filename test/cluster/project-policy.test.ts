/** A project's policy holds for every way in which a guest comes to run, on three nodes. */
import { dirname, join } from "node:path";
import { afterEach, expect, it } from "vitest";
import {
  FREE,
  LARGE_BYTES,
  POLICY,
  RESTRICTED,
  awaitPolicy,
  customer,
  examine,
  nodes,
  operator,
  readInfo,
  readThrottles,
  requested,
  run,
  setPolicy,
  toDownload,
  useRestrictedProject,
  tryServer,
} from "../e2e/setup/restricted-project.ts";
import { waitFor, type Row } from "../support/daemon.ts";
import { listLiveNames } from "../support/live-files.ts";
import { scaled } from "../support/time-scale.ts";

useRestrictedProject(["b", "c"]);

afterEach(async () => {
  for (const { sandbox_id } of await operator.items("/v1/sandboxes?cluster=true"))
    await operator.send("DELETE", `/v1/sandboxes/${String(sandbox_id)}`);
  await setPolicy(undefined);
});

const post = (id: string, action: string, body: Row = {}) =>
  customer.json("POST", `/v1/sandboxes/${id}/${action}`, body);
const move = (id: string, node: string) =>
  operator.json("POST", `/v1/sandboxes/${id}/move`, { node });

/** Reads the throttles of the VM whose folder has this pattern in its path, on any node. */
async function findThrottles(pattern: RegExp): Promise<string[] | undefined> {
  for (const { dataDir } of Object.values(nodes)) {
    const paths = listLiveNames(dataDir);
    const socket = paths.find((path) => path.endsWith("/qmp.sock") && pattern.test(path));
    if (socket !== undefined)
      return readThrottles(join(dataDir, dirname(socket))).catch(() => undefined);
  }
  return undefined;
}

const awaitThrottles = (pattern: RegExp) =>
  expect
    .poll(() => findThrottles(pattern), { timeout: scaled(60_000), interval: 500 })
    .toEqual(RESTRICTED.disks);

it("binds guests that were saved before the policy, and is not saved with a guest", async () => {
  const [id, sleeper] = [await run(), await run({ sleep_after_s: 1 })];
  const { snapshot_id } = await post(id, "snapshots");
  await post(id, "pause");
  await waitFor("sleep", async () => (await readInfo(sleeper))["asleep_since"] !== undefined);
  await setPolicy(POLICY, id, sleeper);
  expect(await readInfo(sleeper)).toHaveProperty("asleep_since");
  expect(await examine(sleeper)).toEqual(RESTRICTED);
  await post(id, "resume");
  expect(await examine(id)).toEqual(RESTRICTED);
  await post(id, "rollback", { snapshot_id });
  expect(await examine(id)).toEqual(RESTRICTED);
  expect(await examine(await run({ template_id: snapshot_id }))).toEqual(RESTRICTED);
  const [copy] = (await post(id, "fork"))["items"] as [{ sandbox: { sandbox_id: string } }];
  expect(await examine(copy.sandbox.sandbox_id)).toEqual(RESTRICTED);

  const later = await post(id, "snapshots");
  await post(id, "stop", { grace_s: 0 });
  await customer.json("GET", `/v1/sandboxes/${id}/files/info?path=/bin`);
  await awaitThrottles(/\.read-/);
  await post(id, "start");
  expect(await examine(id)).toEqual(RESTRICTED);
  await setPolicy(undefined, id);
  expect(await examine(await run({ template_id: later["snapshot_id"] }))).toEqual(FREE);
});

it("binds the sandboxes of the other APIs, and the drives of volumes", async () => {
  await setPolicy(POLICY);
  for (const path of ["/e2b/sandboxes", "/cubeapi/sandboxes"]) {
    const { sandboxID } = await customer.json("POST", path, { templateID: "web", timeout: 300 });
    expect(await examine(String(sandboxID))).toEqual(RESTRICTED);
  }
  await customer.json("POST", "/v1/volumes", { name: "data", size_bytes: 2 ** 26 });
  expect(await examine(await run({ volumes: [{ name: "data", path: "/data" }] }))).toEqual(
    RESTRICTED,
  );
});

it("leaves a private network and the ports open, at the project's rate", async () => {
  await customer.json("POST", "/v1/networks", { name: "inner" });
  const networks = [{ name: "inner" }];
  const [server, client] = [await run({ name: "server", networks }), await run({ networks })];
  await customer.shell(
    server,
    `busybox head -c ${LARGE_BYTES} /dev/zero > /tmp/large; busybox httpd -p 81 -h /tmp`,
  );
  await setPolicy(
    { network: { allow_internet_access: false }, max_network_bytes_per_s: LARGE_BYTES / 4 },
    server,
    client,
  );
  const began = performance.now();
  const output = await customer.shell(
    client,
    "wget -q -O - http://server:81/large | busybox wc -c",
  );
  expect(Number(output)).toBe(LARGE_BYTES);
  // A lower bound, which no slow machine can break.
  expect(performance.now() - began).toBeGreaterThan(1_500);

  const tunnelBegan = performance.now();
  const { text } = await customer.send(
    "POST",
    `/v1/sandboxes/${server}/ports/81`,
    "GET /large HTTP/1.0\r\n\r\n",
    { "content-type": "application/octet-stream" },
  );
  expect(text.split("\r\n\r\n")[1]).toHaveLength(LARGE_BYTES);
  expect(performance.now() - tunnelBegan).toBeGreaterThan(3_000);
});

it("binds a step while it runs, steps after a cached step, and a template's boot", async () => {
  const build = (commands: string[], more: Row = {}) =>
    customer.job("/v1/templates/build", {
      stages: [
        {
          template: "web",
          steps: commands.map((command) => ({ type: "run", words: ["sh", "-c", command] })),
        },
      ],
      step_network: { allow_internet_access: false, allow_out: ["10.0.2.2"] },
      distribution_scope: ["a"],
      cpu: "1000m",
      memory: "128Mi",
      writable_layer_size: "64Mi",
      ...more,
    });
  const untilRefused = `while ${toDownload("/step")}; do sleep 1; done`;
  const first = build([untilRefused], { on_demand: true });
  await Promise.race([
    first,
    waitFor("the step", async () => requested.includes("/step"), 120_000),
  ]);
  await setPolicy(POLICY);
  expect(await first).toMatchObject({ status: "READY" });
  expect(requested).toContain("/step");
  expect(await examine(await run({ template_id: (await first)["template_id"] }))).toEqual(
    RESTRICTED,
  );

  // The template becomes ready only once its guest reaches the server.
  const start = { ready: toDownload("/boot") };
  const second = build([untilRefused, `! ${toDownload("/later")}`], {
    on_demand: true,
    start,
  });
  await Promise.race([second, awaitThrottles(/^templates\//)]);
  const readJobLog = async () => {
    const [job] = await customer.items("/v1/jobs");
    return (await operator.send("GET", `/v1/jobs/${String(job?.["job_id"])}/log`)).text;
  };
  await expect
    .poll(readJobLog, { timeout: scaled(120_000), interval: 250 })
    .toMatch(
      /known from an earlier build.*starting on the base snapshot.*the project's rules deny/s,
    );
  expect(requested.filter((path) => ["/later", "/boot"].includes(path))).toEqual([]);
  await setPolicy(undefined);
  expect(await second).toMatchObject({ status: "READY" });
});

it("follows a move and a takeover, and reaches a node that was away", async () => {
  const b = nodes["b"]!;
  await setPolicy(POLICY);
  await operator.job("/v1/templates/web/redo", { distribution_scope: ["b", "c"] });
  const id = await run({ durable: true, node: "a" });
  await move(id, "b");
  expect(await examine(id)).toEqual(RESTRICTED);
  await setPolicy(undefined, id);
  expect(await examine(id)).toEqual(FREE);

  await b.kill();
  await setPolicy(POLICY);
  await b.start();
  await awaitPolicy(id, POLICY);
  expect(await tryServer(id)).toBe("refused");
  // A daemon occupies the monitor of a VM that it has adopted.
  await b.kill();
  expect(await readThrottles(join(b.dataDir, "sandboxes", id))).toEqual(RESTRICTED.disks);
  await b.start();

  await setPolicy(undefined, id);
  expect(await tryServer(id)).toBe("reached");
  await post(id, "pause");
  await b.kill();
  await setPolicy(POLICY);
  await waitFor(
    "the takeover",
    async () => (await customer.send("POST", `/v1/sandboxes/${id}/resume`, {})).status < 300,
    90_000,
  );
  expect(await examine(id)).toEqual(RESTRICTED);
  await awaitPolicy(id, POLICY);
  await b.start();
  await waitFor("b to drop its copy", async () => (await b.sandboxFolders()).length === 0);
});
