/** A guest that does not become ready delays neither its project's new policy nor a suspension. */
import { afterEach, beforeAll, expect, it } from "vitest";
import { operate } from "../support/customers.ts";
import { waitFor, type Row } from "../support/daemon.ts";
import { scaled } from "../support/time-scale.ts";
import {
  POLICY,
  RESTRICTED,
  customer,
  examine,
  nodes,
  operator,
  readInfo,
  requested,
  run,
  setPolicy,
  toDownload,
  useRestrictedProject,
} from "./setup/restricted-project.ts";

useRestrictedProject();

/** Far less than the ten minutes that a ready command may take. */
const POLL = { timeout: scaled(30_000), interval: 200 };
let template_id: unknown;

beforeAll(async () => {
  const job = await customer.job("/v1/templates/build", {
    stages: [{ template: "web", steps: [] }],
    cpu: "1000m",
    memory: "128Mi",
    writable_layer_size: "64Mi",
    start: {
      command: `echo begun >> /starts; echo kept > /dev/shm/word; ${toDownload("/begun")}`,
      // With the file or the variable, the guest is ready only once the server is denied.
      ready: `[ -e /dev/shm/word ] && { [ ! -e /slow -a -z "$SLOW" ] || ! ${toDownload("/waiting")}; }`,
    },
  });
  expect(job).toMatchObject({ status: "READY" });
  ({ template_id } = job);
});

afterEach(async () => {
  await operator.send("POST", "/v1/projects/acme/resume", {});
  for (const { sandbox_id } of await operator.items("/v1/sandboxes"))
    await operator.send("DELETE", `/v1/sandboxes/${String(sandbox_id)}`);
  await setPolicy(undefined);
});

const post = (action: string, body: Row = {}) => customer.job(`/v1/sandboxes/box/${action}`, body);
const suspend = () => operate(nodes["a"]!, `project suspend acme --timeout ${scaled(15)}s`);
const resume = () => operate(nodes["a"]!, "project resume acme --timeout 2m");
const BOX = "acme%2Fbox";
const findId = async () => String((await readInfo(BOX))["sandbox_id"]);

async function runSlowBox(): Promise<void> {
  await customer.shell(await run({ template_id, name: "box" }), ": > /slow; : > /starts; sync");
}

/** Sends a request, and returns a getter of its outcome as soon as its guest is waiting. */
async function begin(send: () => Promise<unknown>): Promise<() => string | undefined> {
  requested.length = 0;
  let outcome: string | undefined;
  send().then(
    () => (outcome = "done"),
    (error: unknown) => (outcome = String(error)),
  );
  const isWaiting = () => ["/begun", "/waiting"].every((path) => requested.includes(path));
  await waitFor(
    "the waiting guest",
    async () => outcome !== undefined || isWaiting(),
    scaled(90_000),
  );
  expect(outcome).toBeUndefined();
  return () => outcome;
}

const STARTS = {
  // A larger guest starts the template's image anew.
  "a new sandbox": () =>
    begin(() => run({ template_id, name: "box", memory: "256Mi", env: { SLOW: "1" } })),
  async "a stopped sandbox"() {
    await runSlowBox();
    await post("stop", { grace_s: 0 });
    return begin(() => post("start"));
  },
  async "a sandbox that was paused without its memory"() {
    await runSlowBox();
    await post("pause", { mode: "filesystem" });
    return begin(() => post("resume"));
  },
};

async function bootSnapshot() {
  await runSlowBox();
  const { snapshot_id } = await post("snapshots");
  await customer.json("DELETE", "/v1/sandboxes/box");
  return begin(() => run({ template_id: snapshot_id, name: "box", boot: true }));
}

it.each(Object.entries({ ...STARTS, "a snapshot's disk": bootSnapshot }))(
  "a policy reaches the start of %s",
  async (_name, start) => {
    const readOutcome = await start();
    await setPolicy(POLICY);
    await expect.poll(readOutcome, POLL).toBe("done");
    expect(await examine(await findId())).toEqual(RESTRICTED);
  },
);

it.each(Object.entries(STARTS))(
  "a suspension pauses %s before it is ready, and keeps its work",
  async (_name, start) => {
    await start();
    await suspend();
    expect(await readInfo(BOX)).toMatchObject({ status: "PAUSED" });
    await resume();
    expect(await customer.shell("box", "cat /starts /dev/shm/word")).toBe("begun\nkept\n");
    expect(requested.filter((path) => path === "/begun")).toHaveLength(1);
  },
);

it("a suspension ends the wait for a probe", async () => {
  await customer.shell(await run({ name: "box" }), "busybox rm /www/health");
  await post("stop", { grace_s: 0 });
  const starting = post("start").catch(() => undefined);
  await expect.poll(() => readInfo(BOX), POLL).toMatchObject({ status: "STARTING" });
  await suspend();
  await starting;
  expect(await readInfo(BOX)).toMatchObject({ status: "PAUSED" });
});

it("a suspension ends the boot of a snapshot's disk, which leaves no sandbox", async () => {
  await bootSnapshot();
  await suspend();
  expect(await operator.items("/v1/sandboxes")).toEqual([]);
});

it("a snapshot without memory is taken again under a new policy", async () => {
  await runSlowBox();
  const readOutcome = await begin(() => post("snapshots", { mode: "filesystem" }));
  await setPolicy(POLICY);
  const id = await findId();
  await expect.poll(() => examine(id), POLL).toEqual(RESTRICTED);
  await expect.poll(readOutcome, { ...POLL, timeout: scaled(90_000) }).toBe("done");
});

it("a suspension ends a snapshot without memory, and pauses its sandbox", async () => {
  await runSlowBox();
  await begin(() => post("snapshots", { mode: "filesystem" }));
  await suspend();
  expect(await readInfo(BOX)).toMatchObject({ status: "PAUSED" });
  await resume();
  expect(await customer.shell("box", "cat /dev/shm/word")).toBe("kept\n");
});
