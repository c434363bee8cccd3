/** A cluster of real daemons with guests, and its command line. */
import { expect } from "vitest";
import { waitFor, type TestDaemon } from "./daemon.ts";
import { guestDaemon, startWebDaemon } from "./guest-daemon.ts";

/** Starts the nodes a, b and c. Only a has the template `web`. */
export async function startWebCluster(
  flags: readonly string[] = [],
): Promise<[TestDaemon, TestDaemon, TestDaemon]> {
  const { daemon: a } = await startWebDaemon(flags);
  const all = [a];
  const add = async (name: string): Promise<TestDaemon> => {
    const own = ["--node-id", name, "--p2p-listen", "/ip4/127.0.0.1/tcp/0"];
    const member = await guestDaemon([...own, ...flags]);
    await member.start();
    all.push(member);
    const { body } = await a.request("POST", "/v1/cluster/join-tokens", {});
    await member.request("POST", "/v1/cluster/join", { token: body["token"] });
    for (const node of all) {
      await waitFor(`${name} to be a member`, async () => {
        const nodes = await node.items("/v1/nodes").catch(() => []);
        return nodes.filter(({ healthy }) => healthy).length === all.length;
      });
    }
    return member;
  };
  return [a, await add("b"), await add("c")];
}

/** Runs the words of `line`, followed by `more`, and expects a success. @returns the output */
export async function cli(node: TestDaemon, line: string, ...more: string[]): Promise<string> {
  const { code, stdout, stderr } = await node.cli([...line.split(" "), ...more]);
  expect(code, `${line}: ${stderr}`).toBe(0);
  return stdout;
}
