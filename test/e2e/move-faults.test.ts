/** Kills the source or the target at each phase of a move, among three daemons with real guests. */
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { processesBelow, waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { GuestPair } from "../support/guest-pair.ts";
import { runShell } from "../support/guest-shell.ts";
import { change } from "../support/recovery.ts";
import { scaled } from "../support/time-scale.ts";

const ID = "box";
const SETTLE_MS = 90_000;
type Sides = Readonly<Record<"source" | "target", TestDaemon>>;

const has = ({ dataDir }: TestDaemon, path: string) => existsSync(join(dataDir, "sandboxes", path));
const hasPrefix = ({ dataDir }: TestDaemon, prefix: string) =>
  readdirSync(join(dataDir, "sandboxes")).some((name) => name.startsWith(prefix));

/** The phases in their order, each with the files that show its beginning. */
const PHASES: Readonly<Record<string, (sides: Sides) => boolean>> = {
  "the preview": ({ source }) => hasPrefix(source, ".export-"),
  "the first round": ({ target }) => hasPrefix(target, ".incoming-"),
  "the pause": ({ source }) => has(source, `${ID}/paused.new`),
  "the final round": ({ source }) => has(source, `${ID}/paused`),
  "the load": ({ target }) => has(target, ID),
  "the commit": ({ target }) => has(target, `.next-${ID}/vm.json`),
  "the resume": ({ target }) => has(target, `${ID}/scratch`),
};

let pair: GuestPair;
/** The index of the node that has the sandbox: 0 or 1. The third node only votes and forwards. */
let owner = 0;
let template_id: string;
let sleeper: string;
let words = 0;

const shell = (script: string) => runShell(pair.node(2), ID, script);
const writeNextWord = () =>
  shell(`for dir in /memory /root /data; do echo word-${++words} > $dir/word; done`);
const findSides = (): Sides => ({ source: pair.node(owner), target: pair.node(1 - owner) });
const move = (id = ID) =>
  pair
    .node(owner)
    .request("POST", `/v1/sandboxes/${id}/move`, { node: GuestPair.nodeId(1 - owner) });

beforeAll(async () => {
  pair = await GuestPair.make(() => ({}), 3);
  template_id = await pair.template("web");
  await waitFor("three voters", async () => {
    const { quorum } = (await pair.node(0).get("/v1/cluster")) as { quorum: Row };
    return (quorum["voters"] as string[]).length === 3 && quorum["changing"] !== true;
  });
  const here = { node: GuestPair.nodeId(0) };
  await pair.node(0).request("POST", "/v1/volumes", { name: "data", size_bytes: 2 ** 25, ...here });
  const wanted = { template_id, sandbox_id: ID, volumes: [{ name: "data", path: "/data" }] };
  const { body } = await pair.node(0).request("POST", "/v1/sandboxes", { ...wanted, ...here });
  expect(body).toMatchObject({ status: "RUNNING" });
  const mount = "mkdir /memory; busybox mount -t tmpfs none /memory";
  sleeper = (await shell(`${mount}; sleep 9999 >/dev/null 2>&1 & echo $!`)).trim();
});
afterAll(() => pair.remove());

/** Begins a move, and kills a side in that phase, or in the next if it was too short to see. */
async function killDuring(phase: string, side: keyof Sides): Promise<void> {
  await writeNextWord();
  const sides = findSides();
  const signs = Object.values(PHASES).slice(Object.keys(PHASES).indexOf(phase));
  const state: { response?: unknown } = {};
  const moving = move().catch(String);
  void moving.then((response) => (state.response = response));
  while (!signs.some((hasBegun) => hasBegun(sides))) {
    expect(state.response, `the move has ended before ${phase}`).toBeUndefined();
    await sleep(1);
  }
  await sides[side].kill();
}

/** Lists what the node has of the sandbox and its volume, and what a move has left there. */
async function inspect(node: TestDaemon) {
  const sandboxes = await node.items("/v1/sandboxes?all=true");
  return {
    sandboxes: sandboxes
      .filter(({ sandbox_id, status }) => sandbox_id === ID || status !== "DELETED")
      .map(({ status, note }) => note ?? status),
    folders: await node.sandboxFolders(),
    volumes: await node.names("volumes"),
    runs: (await processesBelow(join(node.dataDir, "sandboxes"))).length > 0,
  };
}

const OWNER = {
  sandboxes: ["RUNNING"],
  folders: [ID],
  volumes: ["data.ext4.layers", "data.json"],
  runs: true,
};
const EMPTY = { sandboxes: [], folders: [], volumes: [], runs: false };

async function expectIntact(): Promise<void> {
  const read = `cat /memory/word /root/word /data/word /proc/${sleeper}/comm`;
  const output = await waitFor("the guest", () => shell(read).catch(() => undefined), SETTLE_MS);
  expect(output).toBe(`${`word-${words}\n`.repeat(3)}sleep\n`);
}

/** Waits until one side has everything and the other one nothing, and notes the owner. */
async function expectOneOwner(): Promise<void> {
  const inspectBoth = async () => {
    const seen = await Promise.all([0, 1].map((index) => inspect(pair.node(index))));
    owner = seen[0]?.runs === true ? 0 : 1;
    return owner === 0 ? seen : seen.reverse();
  };
  await expect
    .poll(inspectBoth, { timeout: scaled(SETTLE_MS), interval: 200 })
    .toEqual([OWNER, EMPTY]);
  await expectIntact();
}

/** Nothing of the interrupted move may stand in the way of the next one. */
async function expectMovable(): Promise<void> {
  const next = async () => (await move()).body;
  await expect.poll(next, { timeout: scaled(SETTLE_MS), interval: 500 }).toHaveProperty("sandbox");
  await expectOneOwner();
}

// Each side dies in the phases in which it changes its files, and both die around the commit.
describe("a sandbox whose node is killed and starts again at once", () => {
  it.each([
    ["source", "the preview"],
    ["target", "the first round"],
    ["source", "the pause"],
    ["source", "the final round"],
    ["target", "the load"],
    ["source", "the commit"],
    ["target", "the commit"],
    ["target", "the resume"],
  ] as const)(
    "has one owner and all its state after the %s has died in %s",
    async (side, phase) => {
      const { [side]: victim } = findSides();
      const source = owner;
      await killDuring(phase, side);
      await victim.start();
      await expectOneOwner();
      // The target lets a guest run only after the commit, which nothing takes back.
      if (phase === "the resume") expect(owner).not.toBe(source);
      await expectMovable();
    },
  );
});

describe("a sandbox whose other side stays down", () => {
  it("runs on at the source if the target is killed before the switch", async () => {
    const { target } = findSides();
    await killDuring("the pause", "target");
    await expectIntact();
    await target.start();
    await expectOneOwner();
    await expectMovable();
  });

  it("runs at the target if the source is killed after the commit", async () => {
    const { source } = findSides();
    await killDuring("the resume", "source");
    await expectIntact();
    await source.start();
    await expectOneOwner();
    await expectMovable();
  });
});

it("a move says that its sandbox is gone when that is deleted during the first round", async () => {
  await writeNextWord();
  const { source, target } = findSides();
  const node = GuestPair.nodeId(owner);
  await change(source, "POST", "/v1/volumes", { name: "spare", size_bytes: 2 ** 25, node });
  const volumes = [{ name: "spare", path: "/data" }];
  await change(source, "POST", "/v1/sandboxes", {
    template_id,
    sandbox_id: "doomed",
    volumes,
    node,
  });
  // The target cannot fetch anything before the deletion.
  target.signal("SIGSTOP");
  const moving = move("doomed");
  await waitFor("the preview", () => hasPrefix(source, ".export-"));
  expect((await source.request("DELETE", "/v1/sandboxes/doomed")).status).toBe(204);
  expect((await source.request("DELETE", "/v1/volumes/spare")).status).toBe(204);
  target.signal("SIGCONT");
  expect((await moving).body).toMatchObject({ code: "sandbox_not_found" });
  await expectOneOwner();
});
