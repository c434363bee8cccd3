/** The previous release shares the operator's templates by default, and stores nothing about that. */
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { operate } from "../../support/customers.ts";
import type { Row, TestDaemon } from "../../support/daemon.ts";
import { Customer } from "../../support/projects.ts";
import { Fleet } from "../fleet.ts";

async function readSharing(node: TestDaemon): Promise<Row> {
  const { items } = JSON.parse(await operate(node, "tpl list --json")) as { items: Row[] };
  const operators = items.filter(({ project }) => project === undefined);
  return Object.fromEntries(operators.map((row) => [String(row["display_name"]), row["shared"]]));
}

it("keeps shared what projects have used, also on a member that is down", async () => {
  const fleet = await Fleet.make();
  onTestFinished(() => fleet.remove());
  const [first, old, absent] = await fleet.addVoters();
  const operator = await Customer.operator(old);
  fleet.token = operator.token;
  await operator.json("POST", "/v1/projects", { name: "acme" });
  const acme = await operator.issue({ role: "write", project: "acme" });
  const request = await fleet.request("sharing");
  const create = async (display_name: string) => {
    const job = await operator.job("/v1/templates/from-image", { ...request, display_name });
    expect(job).toMatchObject({ status: "READY" });
  };
  const names = ["running", "deleted", "tagged", "parent", "late", "refused", "taken", "unused"];
  for (const name of names) await create(name);
  const run = (template_id: string, node: string, caller = acme) =>
    caller.json("POST", "/v1/sandboxes", { template_id, name: template_id, node });
  await run("running", "n2");
  await run("unused", "n1", operator);
  for (const [name, node] of Object.entries({
    deleted: "n1",
    taken: "n1",
    late: "n2",
    refused: "n2",
  })) {
    await run(name, node);
    await acme.json("DELETE", `/v1/sandboxes/${name}`);
  }
  await acme.json("PUT", "/v1/tags/mine", { template_id: "tagged" });
  await acme.job("/v1/templates/build", { stages: [{ template: "parent", steps: [] }] });
  await operate(old, "tpl unshare taken");
  const backup = join(fleet.dir, "backup");
  await operate(old, `backup ${backup}`);
  await fleet.agree();

  await absent.stop();
  await fleet.restart(first, "present");
  const decided = {
    running: true,
    deleted: true,
    tagged: true,
    parent: true,
    late: false,
    refused: false,
    taken: false,
    unused: false,
  };
  await expect.poll(() => readSharing(old)).toEqual(decided);
  expect(await acme.code("GET", "/v1/templates/unused")).toBe("template_not_found");
  const { stdout: report } = await first.cli(["doctor"]);
  const listed = /warn +sharing .*: (.*)/.exec(report)?.[1]?.match(/\w+(?= \()/g);
  expect(listed?.sort()).toEqual(["late", "refused", "unused"]);

  await operate(old, "tpl unshare refused");
  await fleet.restart(absent, "present");
  await expect.poll(() => readSharing(old)).toMatchObject({ late: true });
  await create("new");
  await expect.poll(() => readSharing(old)).toEqual({ ...decided, late: true, new: false });
  await fleet.agree();
  expect(fleet.complaints()).toEqual([]);

  // A backup has no sandboxes.
  const restored = await fleet.start("exec", "present");
  await operate(restored, `restore ${backup} --detach`);
  expect(await readSharing(restored)).toEqual({ tagged: true, parent: true, taken: false });
});
