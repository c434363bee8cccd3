/** A cluster adopts a secret while some of its members still run the previous release. */
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import type { TestDaemon } from "../../support/daemon.ts";
import { launch, newSecret, waitsFor, writeSecret } from "../../support/secret-site.ts";
import { Fleet } from "../fleet.ts";

it("a new node waits at members of the previous release, and joins through an upgraded one", async () => {
  const fleet = await Fleet.make();
  onTestFinished(() => fleet.remove());
  const [old, upgraded] = await fleet.addVoters();
  const newcomer = await fleet.start("exec", "present");
  const readAddress = async (node: TestDaemon) =>
    String((await node.get("/v1/cluster"))["addresses"]);
  const peers = [await readAddress(old), await readAddress(upgraded)].join(",");
  const file = await writeSecret(join(fleet.dir, "secret"), newSecret());
  const flags = ["--cluster-secret-file", file, "--peers", peers, "--bootstrap-expect", "1"];
  await newcomer.stop();
  await launch(newcomer, flags);
  await waitsFor(newcomer, "runs an earlier release");

  await fleet.restart(upgraded, "present");
  await upgraded.stop();
  await launch(upgraded, flags);
  await fleet.agree();
  expect((await old.get("/v1/cluster"))["members"]).toHaveLength(4);
  expect((await newcomer.get("/v1/cluster"))["tokens"]).toHaveLength(2);
});
