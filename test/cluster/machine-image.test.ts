/** Hosts whose data folders are copies of the folder of one lone node. */
import { cp, readFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import { change, runs } from "../support/recovery.ts";
import {
  formed,
  launch,
  openSecretSite,
  waitsFor,
  type SecretSite,
} from "../support/secret-site.ts";
import { scaled } from "../support/time-scale.ts";

let site: SecretSite;
let builder: TestDaemon;
let kept: string;
let deleted: string;
let onDemand: string;
const members: TestDaemon[] = [];

async function cli(node: TestDaemon, ...words: string[]): Promise<string> {
  const { code, stdout, stderr } = await node.cli(words);
  expect(code, stderr).toBe(0);
  return stdout.trim();
}

async function clone(index: number, flags = site.settings(3)): Promise<TestDaemon> {
  const node = await site.make(index, flags);
  await cp(builder.dataDir, node.dataDir, { recursive: true, verbatimSymlinks: true });
  await launch(node);
  return node;
}

const listTemplates = async (node: TestDaemon) =>
  (await node.items("/v1/templates")).map(({ template_id }) => template_id).sort();

beforeAll(async () => {
  site = await openSecretSite(6);
  builder = await site.make(5);
  await builder.start();
  kept = await site.build(builder);
  deleted = await site.build(builder, { writable_layer_size: "32Mi" });
  onDemand = await site.build(builder, { on_demand: true });
  await change(builder, "POST", "/v1/projects", { name: "shop" });
  await change(builder, "POST", "/v1/networks", { name: "inner" });
  const secret = { name: "KEY", value: "sk-example-key", hosts: ["api.example.com"] };
  await change(builder, "POST", "/v1/secrets", secret);
  await builder.stop();
}, scaled(120_000));
afterAll(() => site.remove());

/** Forms a cluster in which every host runs the image's templates. */
async function formCluster(): Promise<void> {
  members.push(...(await Promise.all([0, 1, 2].map((index) => clone(index)))));
  await formed(members);
  for (const node of members) {
    expect(await listTemplates(node)).toEqual([kept, deleted, onDemand].sort());
    await runs(node, kept);
    await runs(node, onDemand);
  }
}

/** Admits a later host, which takes over what the cluster has changed and deleted. */
async function admitLaterHost(): Promise<void> {
  await cli(members[1]!, "tpl", "delete", deleted);
  await cli(members[1]!, "tpl", "protect", kept);
  await change(members[1]!, "DELETE", "/v1/networks/inner");
  const late = await clone(3);
  await formed([...members, late]);
  expect(late.output).toMatch(new RegExp(`template ${deleted}.*network inner`));
  for (const node of [late, members[0]!]) {
    expect(await listTemplates(node)).toEqual([kept, onDemand].sort());
    expect(await node.get(`/v1/templates/${kept}`)).toMatchObject({ protected: true });
    expect(await node.items("/v1/networks")).toEqual([]);
  }
  await waitFor("the files to go", async () => !(await late.names("templates")).includes(deleted));
  await cli(late, "cluster", "leave", "--move");
  await late.stop();
}

/** Refuses a host with a sandbox or with a change of its own, and leaves it as it was. */
async function refuseChangedHost(): Promise<void> {
  const node = await clone(4, []);
  const sandbox = await runs(node, kept);
  const token = await cli(members[0]!, "cluster", "token");
  const tryJoin = async () => (await node.cli(["cluster", "join", token])).stderr;
  const readKey = async () =>
    JSON.parse(await readFile(join(node.dataDir, "identity.key"), "utf8")).key as string;
  const key = await readKey();
  expect(await tryJoin()).toContain(`a join would then duplicate sandbox ${sandbox}`);
  await change(node, "DELETE", `/v1/sandboxes/${sandbox}`);
  await cli(node, "tpl", "protect", onDemand);
  expect(await tryJoin()).toContain(`which a join would drop (template ${onDemand})`);
  expect(await readKey()).toBe(key);
  await node.stop();
}

/** Admits the host of a newer image once its further template is merged into the cluster. */
async function admitNewerImage(): Promise<void> {
  await builder.start();
  const added = await site.build(builder, { writable_layer_size: "48Mi" });
  const file = join(site.dir, "backup");
  await cli(builder, "backup", file, "--without-secret-keys");
  await builder.stop();
  const node = await clone(4);
  await waitsFor(node, `which a join would drop (template ${added})`);
  await cli(members[0]!, "restore", file, "--merge");
  await formed([...members, node]);
  await runs(node, added);
}

it("hosts of one machine image form a cluster, which admits later hosts if nothing is lost", async () => {
  await formCluster();
  await admitLaterHost();
  await refuseChangedHost();
  await admitNewerImage();
});
