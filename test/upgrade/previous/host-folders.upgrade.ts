/** Clients and guests of either release work on a host folder, also through another node. */
import { mkdirSync, readFileSync, readdirSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import type { Row, TestDaemon } from "../../support/daemon.ts";
import { Fleet, finished } from "../fleet.ts";

const NAMES = Array.from({ length: 40 }, (_, n) => String(n)).sort();
/** Asks for the host's files one by one, and then extracts and changes small files. */
const SCRIPT = `cd /w
for n in ${NAMES.join(" ")}; do busybox cat given/$n; done
busybox mkdir copy; busybox tar -cC given . | busybox tar -xC copy
echo first >log; echo second >>log; busybox mv log moved`;

/** @param entry the node whose command line, of that node's release, serves the folder */
async function expectWork(entry: TestDaemon, folder: string, template: string, node: string) {
  const read = (path: string) => readFileSync(join(folder, path), "utf8");
  mkdirSync(join(folder, "given"), { recursive: true });
  for (const name of NAMES)
    writeFileSync(join(folder, "given", name), `${name}\n`, { mode: 0o640 });

  const flags = ["--rm", "--node", node, "-v", `${folder}:/w`];
  expect(await entry.cli(["run", ...flags, template, "sh", "-ec", SCRIPT]), folder).toMatchObject({
    code: 0,
    stdout: `${NAMES.join("\n")}\n`,
  });

  expect(readdirSync(join(folder, "copy")).sort()).toEqual(NAMES);
  for (const name of NAMES) {
    expect(read(`copy/${name}`)).toBe(`${name}\n`);
    expect(statSync(join(folder, "copy", name)).mode & 0o777).toBe(0o640);
  }
  expect(read("moved")).toBe("first\nsecond\n");
}

it("serves host folders between the clients and agents of both releases", async () => {
  const fleet = await Fleet.make();
  onTestFinished(() => fleet.remove());
  const [upgraded, old] = [await fleet.add("qemu"), await fleet.add("qemu")];
  const make = async (text: string) =>
    finished(upgraded, await upgraded.submit(await fleet.request(text)));
  const before = await make("before");
  await fleet.restart(upgraded, "present");
  await fleet.installGuest(upgraded, "present");
  await fleet.agree();
  const after = await make("after");
  const findAgent = async (template: string) => {
    const replicas = (await upgraded.get(`/v1/templates/${template}`))["replicas"] as Row[];
    return replicas.find(({ node_id }) => node_id === "n0")?.["agent_version"];
  };
  expect(await findAgent(after)).not.toBe(await findAgent(before));

  await expectWork(upgraded, join(fleet.dir, "old-agent"), before, "n0");
  await expectWork(upgraded, join(fleet.dir, "old-node"), before, "n1");
  await expectWork(old, join(fleet.dir, "old-client"), after, "n0");
  expect(fleet.complaints()).toEqual([]);
});
