/**
 * Images through docker's client and ours. The first node is for arm64 and runs no guests, so the
 * containers of its image run a variant, on the second node.
 */
import { mkdirSync, utimesSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { buildExecutable } from "../support/build.ts";
import { startCli } from "../support/cli-process.ts";
import { TestDaemon, waitFor } from "../support/daemon.ts";
import { BOX, DockerUser, writeArchive } from "../support/docker.ts";
import { joinMember, startMember } from "../support/guest-daemon.ts";
import { scaled } from "../support/time-scale.ts";
import { awaitVariant, succeed, writeImageFor } from "../support/two-architectures.ts";

const [user, other] = [new DockerUser(), new DockerUser()];
const { dir, docker } = user;
let arm: TestDaemon;
let x86: TestDaemon;
/** Keeps the quorum when x86 is down. */
let voter: TestDaemon;
let webId: string;

const own = (line: string) => succeed(arm, ...line.split(" "));

function serve(client: DockerUser, { dataDir }: TestDaemon): Promise<void> {
  client.start = async (line, ...last) =>
    startCli(await buildExecutable(), ["--data-dir", dataDir, ...line.split(" "), ...last], {
      env: client.env,
    });
  return client.startApi();
}

beforeAll(async () => {
  const flags = ["--architectures", "arm64", "--p2p-listen", "/ip4/127.0.0.1/tcp/0"];
  const makeNode = (id: string) => TestDaemon.make("rootfs", ["--node-id", id, ...flags]);
  arm = await makeNode("arm");
  await arm.start();
  webId = await own(`pull -q ${await writeImageFor(join(dir, "both"), "amd64", "arm64")}`);
  for (const name of ["web:1", "team/site:2"])
    await arm.request("PUT", "/v1/images", { name, image: webId });
  x86 = await startMember(arm, "x86");
  voter = await joinMember(arm, await makeNode("voter"), "voter");
  await awaitVariant(arm, webId);
  await Promise.all([serve(user, arm), serve(other, x86), writeArchive(dir)]);
  await docker("load -i box.tar");
}, scaled(300_000));
afterAll(async () => {
  await Promise.all([user.close(), other.close(), arm.remove(), x86.remove(), voter.remove()]);
});

test("patterns select images by their names, and our commands know docker's names", async () => {
  const list = (pattern: string) =>
    docker(`images --format {{.Repository}}:{{.Tag}} --filter reference=${pattern}`);
  expect(await list("we*")).toBe("web:1");
  expect(await list("*/s?te:[0-9]")).toBe("team/site:2");
  await user.expectFailure("images --filter reference=[", 1, "unfinished");
  expect(await own("images -q --filter reference=we*")).toBe(webId);
  expect(await own("images -q --filter reference=si*")).toBe("");
  expect(await own("inspect -f {{.ID}} team/site:2")).toBe(webId);
  await docker("tag web:1 spare");
  expect(await own("rmi spare")).toBe("untagged: docker.io/library/spare:latest");
});

test("an image's purpose is no label, and stays when its labels are replaced", async () => {
  const path = `/v1/templates/${webId}`;
  expect((await arm.get(path))["labels"]).toEqual({});
  await arm.request("PUT", `${path}/labels`, { labels: {}, replace: true });
  const { labels, purpose } = await arm.get(path);
  expect([labels, purpose]).toEqual([{}, "image"]);
  expect(await own("inspect -f {{.ID}} web:1")).toBe(webId);
});

test("only a changed build, or one without the cache, gets a new id", async () => {
  const context = join(dir, "context");
  const file = join(context, "file");
  mkdirSync(context);
  writeFileSync(join(context, "Dockerfile"), `FROM ${BOX}\nCOPY file /file\n`);
  writeFileSync(file, "one");
  const build = (flags = "--label a=1", client = user) =>
    client.docker(`build -q -t app -t app:2 ${flags}`, context);
  const first = await build();
  utimesSync(file, 1e9, 1e9);
  expect(await build("--label a=1 -t app:3", other)).toBe(first);
  expect(await docker("image inspect -f {{.Id}} app:3")).toBe(first);
  expect(await docker("build --label a=1", context)).toContain("COPY file /file (cached)");

  const labelled = await build("--label a=2");
  const forced = await build("--label a=1 --no-cache");
  expect(await build()).toBe(forced);
  writeFileSync(file, "two");
  expect(new Set([first, labelled, forced, await build()]).size).toBe(4);
  expect(await docker("run --rm app cat /file")).toBe("two");
  await docker("rmi", forced);
});

test("a commit has the root disk of a running or stopped container, without its volumes", async () => {
  await docker(`run -d --name db -v named:/named -v /anonymous ${BOX}`);
  await docker("exec db sh -c", "for at in /data /named /anonymous; do echo $at >$at/row; done");
  const read = (image: string) => docker(`run --rm ${image} sh -c`, "cat /*/row");
  expect(await read(await docker("commit db"))).toBe("/data");
  await docker("exec db sh -c", "echo later | busybox tee -a /data/row /named/row");
  await docker("stop -t 0 db");
  expect(await read(await docker("commit db"))).toBe("/data\nlater");
  expect(await docker("inspect -f {{.State.Status}} db")).toBe("exited");
  await docker("start db");
  expect(await docker("exec db cat /named/row /anonymous/row")).toBe("/named\nlater\n/anonymous");
  expect((await arm.cli(["tpl", "commit", "--wait", "db"])).stderr).toContain("has volumes");
  await own("tpl commit --wait --no-memory --name disk db");
  expect(await own("run --rm disk cat /data/row")).toBe("/data\nlater");
  await docker("rm -fv db");
});

test("a container of a variant belongs to the image, which keeps its names while that node is down", async () => {
  await docker("run -d --name site web:1");
  expect(await arm.get("/v1/sandboxes/site")).toMatchObject({ variant_of: webId });
  const imageId = await docker("image inspect -f {{.Id}} web:1");
  expect(await docker("inspect -f {{.Image}} site")).toBe(imageId);
  for (const name of [imageId, "team/site:2"])
    expect(await docker(`ps --format {{.Names}} --filter ancestor=${name}`)).toBe("site");
  for (const name of [webId, "team/site:2"])
    expect(await own(`ps --format {{.Names}} --filter ancestor=${name}`)).toBe("site");
  expect(await docker("diff site")).not.toContain("busybox");
  const committed = await docker("commit site");
  expect(await docker("image inspect -f {{.Architecture}}", committed)).toBe("amd64");
  await docker("image prune -af");
  expect(await docker("images -q --no-trunc")).toBe(`${imageId}\n${imageId}`);

  // An image keeps its names while the node of its container is down.
  await x86.kill();
  await waitFor("x86 to be down", async () => !(await arm.get("/v1/nodes/x86"))["healthy"]);
  expect(await docker("image prune -af")).not.toMatch(/untagged|deleted/i);
  const { body } = await arm.request("DELETE", `/v1/images?name=${webId}&all_names=true`);
  expect(body["code"]).toBe("template_in_use");
  expect(await arm.items("/v1/images")).toMatchObject([{ names: { length: 2 } }]);

  await x86.start();
  await waitFor("x86 to be back", async () => (await arm.get("/v1/nodes/x86"))["healthy"] === true);
  await docker("rm -f site");
  // The prunes have taken this image.
  await docker("load -i box.tar");
});

test("run takes the name of a snapshot", async () => {
  const { body } = await arm.request("POST", "/v1/sandboxes", { template_id: webId, node: "arm" });
  const id = String(body["sandbox_id"]);
  await own(`snapshot create --name saved ${id}`);
  const { snapshot_id } = await arm.get("/v1/snapshots/saved");
  const copy = await own("run --pull never saved");
  expect(await arm.get(`/v1/sandboxes/${copy}`)).toMatchObject({ snapshot_id });
  await own(`rm -f ${id} ${copy}`);
  await own("snapshot delete saved");
});
