/** Clusters and lone nodes that adopt, replace and lose a secret, on loopback. */
import { readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { GREETING, deriveKey } from "../../src/gossip/discovery/wire.ts";
import { waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { debugBundle, leaksIn } from "../support/debug-bundle.ts";
import { openRecordingRelay } from "../support/recording-relay.ts";
import { change, runs, until } from "../support/recovery.ts";
import {
  formed,
  launch,
  newSecret,
  openSecretSite,
  waitsFor,
  writeSecret,
} from "../support/secret-site.ts";

async function open(count: number) {
  const site = await openSecretSite(count);
  onTestFinished(() => site.remove());
  return site;
}

async function restart(node: TestDaemon, flags: readonly string[] = []): Promise<void> {
  expect((await node.stop()).code).toBe(0);
  await launch(node, flags);
}

/** Leaves, and waits for the end of the restart that follows. */
async function leave(node: TestDaemon, query = ""): Promise<void> {
  const countStarts = () => node.output.split('"msg":"ready"').length;
  const before = countStarts();
  await change(node, "POST", `/v1/cluster/leave${query}`);
  await waitFor("the restart", () => countStarts() > before);
}

const createToken = async (node: TestDaemon) =>
  String((await change(node, "POST", "/v1/cluster/join-tokens", {}))["token"]);

it("a node with a wrong secret waits, and joins without showing a secret when it is corrected", async () => {
  const site = await open(2);
  const relay = await openRecordingRelay(site.ports[0]!);
  onTestFinished(() => relay.close());
  const shared = [
    "--peers",
    `127.0.0.1:${relay.port}`,
    "--bootstrap-expect",
    "1",
    "--log-level",
    "debug",
  ];
  const announce = ["--p2p-announce", `/ip4/127.0.0.1/tcp/${relay.port}`];
  const first = await site.make(0, [...shared, ...announce, "--cluster-secret-file", site.file]);
  await launch(first);
  const clusterId = await formed([first]);

  const file = await writeSecret(join(site.dir, "wrong"), newSecret());
  const notified = join(site.dir, "notified");
  await writeFile(join(site.dir, "systemd-notify"), `#!/bin/sh\necho "$@" >>${notified}\n`, {
    mode: 0o755,
  });
  const env = {
    NOTIFY_SOCKET: join(site.dir, "notify"),
    PATH: `${site.dir}:${process.env["PATH"]}`,
  };
  const second = await site.make(1, [...shared, "--cluster-secret-file", file], { env });
  await launch(second);
  await waitsFor(second, "it has another cluster secret");
  await first.says("a node with another cluster secret was refused");
  await expect
    .poll(() => readFile(notified, "utf8"))
    .toContain("--ready --status=in no cluster yet");
  await rm(file);
  await waitsFor(second, `${file} does not exist`);

  await writeSecret(file, `\ufeff${site.secret}\r`);
  expect(await formed([first, second])).toBe(clusterId);
  const stored = JSON.parse(await readFile(join(first.dataDir, "cluster.json"), "utf8")) as Row;
  const networkKey = Buffer.from(String(stored["preshared_key"]), "hex");
  const hidden = [Buffer.from(site.secret), await deriveKey(site.secret), networkKey].flatMap(
    (bytes) => [bytes, bytes.toString("hex"), bytes.toString("base64url")],
  );
  const streams = relay.recorded();
  expect(new Set(streams.map((bytes) => bytes.indexOf(GREETING)))).toEqual(new Set([0, -1]));
  for (const text of [...hidden, "tcj1.", clusterId, "node-1"]) {
    expect(streams.filter((bytes) => bytes.includes(text))).toEqual([]);
  }

  const backup = join(site.dir, "backup");
  expect(await first.cli(["backup", backup, "--without-secret-keys"])).toMatchObject({ code: 0 });
  const outputs = {
    ...(await debugBundle(["--data-dir", first.dataDir])),
    logs: first.output + second.output,
    backup: await readFile(backup, "latin1"),
    settings: (await first.cli(["restore", backup, "--settings"])).stdout,
    view: JSON.stringify(await first.get("/v1/cluster")),
  };
  expect(outputs.settings).toContain(site.file);
  expect(leaksIn(outputs, { secret: site.secret })).toEqual([]);
});

it("a cluster that was built with tokens adopts a secret, and replaces it", async () => {
  const site = await open(4);
  const members = [await site.make(0), await site.make(1)] as const;
  await Promise.all(members.map((node) => launch(node)));
  await change(members[1], "POST", "/v1/cluster/join", { token: await createToken(members[0]) });
  const clusterId = await formed(members);

  // Members without the secret must not count as empty nodes.
  const third = await site.make(2, site.settings(3));
  await launch(third);
  await waitsFor(third, "no usable cluster_secret_file");
  for (const node of members) await restart(node, site.settings(3));
  expect(await formed([...members, third])).toBe(clusterId);
  expect((await third.get("/v1/cluster"))["tokens"]).toHaveLength(1);

  const old = await writeSecret(join(site.dir, "old"), site.secret);
  const next = newSecret();
  await writeSecret(site.file, next);
  const fourth = await site.make(3, site.settings(3, { secretFile: old }));
  await launch(fourth);
  await waitsFor(fourth, "it has another cluster secret");
  await writeSecret(old, next);
  const all = [...members, third, fourth];
  expect(await formed(all)).toBe(clusterId);

  await writeSecret(site.file, "short");
  await restart(third);
  await formed(all);
  await change(third, "POST", "/v1/projects", { name: "shop" });
  expect((await third.cli(["doctor"])).stdout).toContain("has fewer than 32 characters");
  await writeSecret(site.file, next);
  await until([third], "the warning to end", ({ warnings }) => warnings.length === 0);
});

it("a lone node with templates founds the cluster, and its sandboxes keep running", async () => {
  const site = await open(3);
  const lone = await site.make(2);
  await launch(lone);
  const template_id = await site.build(lone);
  const sandbox = `/v1/sandboxes/${await runs(lone, template_id)}`;
  const { status } = await lone.get(sandbox);
  await restart(lone, site.settings(3));
  await waitsFor(lone, "nothing listens there");
  await change(lone, "POST", "/v1/projects", { name: "shop" });

  const others = [await site.make(0, site.settings(3)), await site.make(1, site.settings(3))];
  await Promise.all(others.map((node) => launch(node)));
  await formed([...others, lone]);
  expect(await others[0]!.get(`/v1/templates/${template_id}`)).toMatchObject({ template_id });
  expect(await others[0]!.get("/v1/projects/shop")).toMatchObject({ name: "shop" });
  expect(await others[0]!.get(sandbox)).toMatchObject({ status, node_id: "node-2" });
});

it("a node drops none of its records by itself, and one that has left stays out until its next start", async () => {
  const site = await open(2);
  const [member, node] = [await site.make(0, site.settings(1)), await site.make(1)];
  await Promise.all([launch(member), launch(node)]);
  await change(node, "POST", "/v1/projects", { name: "shop" });
  await restart(node, site.settings(1));
  await waitsFor(node, "which a join would drop (project shop)");
  await change(node, "DELETE", "/v1/projects/shop");
  const clusterId = await formed([member, node]);

  await leave(node);
  const view = await node.get("/v1/cluster");
  expect([view["clustered"], view["waiting_for"]]).toEqual([false, undefined]);
  await formed([member]);
  await restart(node, site.settings(1));
  expect(await formed([member, node])).toBe(clusterId);
});

it("the survivor of a lost majority forms a new cluster, which the waiting nodes join", async () => {
  const site = await open(3);
  const make = (index: number) => site.make(index, site.settings(3));
  const [survivor, ...lost] = [await make(0), await make(1), await make(2)] as const;
  await Promise.all([survivor, ...lost].map((node) => launch(node)));
  const former = await formed([survivor, ...lost]);
  const template_id = await site.build(survivor);
  await Promise.all(lost.map((node) => node.kill()));

  const empty = [await make(1), await make(2)];
  await Promise.all(empty.map((node) => launch(node)));
  for (const node of empty) await waitsFor(node, "cluster leave --force");
  await leave(survivor, "?force=true");
  await waitsFor(empty[0]!, "node-0 has left its cluster");
  await createToken(survivor);
  expect(await formed([survivor, ...empty])).not.toBe(former);
  expect(await empty[1]!.get(`/v1/templates/${template_id}`)).toMatchObject({ template_id });
});

it("a node that has left with the cluster's records joins again by itself", async () => {
  const site = await open(2);
  const nodes = [
    await site.make(0, site.settings(2)),
    await site.make(1, site.settings(2)),
  ] as const;
  await Promise.all(nodes.map((node) => launch(node)));
  const clusterId = await formed(nodes);
  await site.build(nodes[0]);
  await change(nodes[0], "POST", "/v1/projects", { name: "shop" });
  await formed(nodes);
  await change(nodes[0], "DELETE", "/v1/nodes/node-1");
  await nodes[1].stop();
  await rm(join(nodes[1].dataDir, "cluster.json"));
  await launch(nodes[1]);
  expect(await formed(nodes)).toBe(clusterId);
});

it("an operator ends the waiting, and founds a cluster by hand", async () => {
  const site = await open(3);
  const nodes = [
    await site.make(0, site.settings(3)),
    await site.make(1, site.settings(3)),
  ] as const;
  await Promise.all(nodes.map((node) => launch(node)));
  const refusals = [
    ["cluster", "token"],
    ["cluster", "leave"],
  ].map((words) => nodes[0].cli(words));
  for (const { stderr } of await Promise.all(refusals)) {
    expect(stderr).toContain("templatecenter cluster leave --force");
  }
  await leave(nodes[0], "?force=true");
  await createToken(nodes[0]);
  await formed(nodes);
});
