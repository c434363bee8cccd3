/** The steps of a build are restricted on a node of either release, whichever node has accepted it. */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, it, onTestFinished } from "vitest";
import { candidateOrder } from "../../../src/domain/index.ts";
import type { Row, TestDaemon } from "../../support/daemon.ts";
import { Fleet, finished, must } from "../fleet.ts";

const RESTRICTIONS = {
  step_network: { allow_internet_access: false },
  step_hosts: [{ name: "db.example.test", address: "192.0.2.9" }],
  step_ulimits: [{ name: "nofile", soft: 300, hard: 400 }],
};
const OPEN = ["--guest-network", "open"];

/** A build's first command decides which node builds. */
function placeOn(nodeId: string, script: string): string[] {
  for (let attempt = 0; ; attempt++) {
    const words = ["sh", "-c", `${script} # ${attempt}`];
    if (candidateOrder(words.join(" "), ["n0", "n1", "n2"])[0] === nodeId) return words;
  }
}

it("restricts the steps in both directions, and after a change of leader", async () => {
  const server = createServer((_request, response) => response.end("ok"));
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  const { port } = server.address() as AddressInfo;
  const download = `busybox timeout 10 wget -q -O /dev/null http://10.0.2.2:${port}/`;
  const checkRestrictions = [
    `! ${download}`,
    "grep -q db.example.test /etc/hosts",
    'test "$(ulimit -n)" = 300',
  ].join(" && ");

  const fleet = await Fleet.make();
  onTestFinished(() => fleet.remove());
  const old = await fleet.add("qemu", OPEN);
  const upgraded = await fleet.add("qemu", OPEN);
  // The third voter keeps the quorum while the upgraded node is down.
  await fleet.add("rootfs");
  await expect.poll(() => old.get("/v1/cluster")).toHaveProperty("quorum.voters.length", 3);
  const request = { ...(await fleet.request("base")), distribution_scope: ["n0", "n1"] };
  const template = await finished(old, await old.submit(request));
  await fleet.restart(upgraded, "present");
  await fleet.agree();

  const submit = (entry: TestDaemon, commands: string[][], restrictions: Row = RESTRICTIONS) =>
    must(entry, "POST", "/v1/templates/build", {
      stages: [{ template, steps: commands.map((words) => ({ type: "run", words })) }],
      as_image: true,
      cpu: "1000m",
      memory: "128Mi",
      writable_layer_size: "64Mi",
      ...restrictions,
    });
  const readJob = (job: Row) => old.job(String(job["job_id"]));

  // Without restrictions, a step reaches the server.
  await finished(old, await submit(upgraded, [placeOn("n0", download)], {}));

  const fromOld = await submit(old, [placeOn("n1", checkRestrictions)]);
  await finished(old, fromOld);
  expect(await readJob(fromOld)).toMatchObject({ workers: ["n1"] });

  const first = placeOn("n1", "echo first step has begun; sleep 10");
  const interrupted = await submit(upgraded, [first, ["sh", "-c", checkRestrictions]]);
  await expect
    .poll(() => upgraded.log(String(interrupted["job_id"])))
    .toContainEqual(expect.stringMatching(/first step has begun$/));
  await upgraded.killAll();
  const image = await finished(old, interrupted);
  expect(await readJob(interrupted)).toMatchObject({ worked_by: "n0" });
  expect(await old.get(`/v1/templates/${image}`)).toMatchObject({ purpose: "image" });
  expect(fleet.complaints()).toEqual([]);
});
