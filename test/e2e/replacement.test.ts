/** A node with real guests and volumes loses its disk, and an empty host takes its name. */
import { rm } from "node:fs/promises";
import { afterAll, expect, it } from "vitest";
import { waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { skipTrial } from "../support/guest-daemon.ts";
import { change, until, whole } from "../support/recovery.ts";
import { launch, openSecretSite, waitsFor } from "../support/secret-site.ts";
import { cli, startWebCluster } from "../support/web-cluster.ts";

const site = await openSecretSite(0);
let nodes: TestDaemon[] = [];
afterAll(() => Promise.all([site.remove(), ...nodes.map((one) => one.remove())]));

const shell = (node: TestDaemon, id: string, script: string) =>
  cli(node, `sandbox exec ${id} -- sh -c`, script);

it("continues durable sandboxes and volumes from their copies, and reports the rest", async () => {
  const [a, b, c] = await startWebCluster(["--session-term", "5"]);
  nodes = [a, b, c];
  await whole(nodes);
  // The other members adopt a secret.
  const [address = ""] = (await b.get("/v1/cluster"))["addresses"] as string[];
  const port = address.split("/").at(-1) ?? "";
  const secret = ["--cluster-secret-file", site.file, "--peers", `127.0.0.1:${port}`];
  await b.stop();
  await b.start({ flags: [...secret, "--p2p-listen", address] });
  await whole(nodes);

  await cli(a, "volume create single --size 32MiB --node a");
  await cli(a, "volume create copied --size 32MiB --node a --copies 2");
  await cli(a, "network create lan");
  await cli(a, "sandbox run web --id filler --node a --volume copied:/data");
  await shell(a, "filler", "echo on the volume > /data/note");
  await cli(a, "sandbox delete filler");
  await cli(a, "volume copies copied 2");
  await cli(a, "sandbox run web --id plain --node a");
  await change(a, "PUT", "/v1/sandboxes/plain/networks/lan", {});
  await cli(a, "sandbox run web --id worker --node a --durable");
  await shell(a, "worker", "echo saved > /tmp/note");
  await cli(a, "sandbox pause worker");
  await cli(a, "sandbox resume worker");
  await shell(a, "worker", "echo later > /tmp/note");
  const taken = await cli(a, "snapshot create plain --copies 2 --json");
  const image = String((JSON.parse(taken) as Row)["snapshot_id"]);
  await whole(nodes);

  await a.killAll();
  await rm(a.dataDir, { recursive: true });
  await skipTrial(a.dataDir);
  await launch(a, secret);
  await waitsFor(a, "volume single, sandbox plain, changes of sandbox worker");
  await cli(b, "cluster remove a --accept-data-loss");
  await until(nodes, "the report", ({ losses }) => losses !== undefined);
  await whole(nodes);
  expect((await a.get("/v1/cluster"))["losses"]).toMatchObject([
    {
      items: [
        { kind: "volume", id: "single" },
        { kind: "sandbox", id: "plain" },
        { kind: "sandbox", id: "worker", copied_at: expect.any(String) },
      ],
    },
  ]);
  expect((await a.cli(["volume", "create", "copied"])).stderr).toContain("exists");
  expect((await c.request("GET", "/v1/volumes/single")).body["detail"]).toContain("was lost");

  await cli(a, "sandbox resume worker");
  expect(await shell(c, "worker", "cat /tmp/note")).toBe("saved\n");
  await cli(c, `sandbox run ${image} --id reader --volume copied:/data`);
  expect(await shell(c, "reader", "cat /data/note")).toBe("on the volume\n");
  await waitFor("the network to drop the lost sandbox", async () => {
    const { members } = await c.get("/v1/networks/lan");
    return JSON.stringify(members) === "[]";
  });
});
