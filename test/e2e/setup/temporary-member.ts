/** A second node for one test of a file whose other tests expect a single node. */
import { onTestFinished } from "vitest";
import { waitFor, type Row, type Surroundings, type TestDaemon } from "../../support/daemon.ts";
import { guestDaemon } from "../../support/guest-daemon.ts";
import { cli } from "../../support/web-cluster.ts";

async function leaveCluster(member: TestDaemon): Promise<void> {
  if (!member.isRunning) await member.start();
  const { items } = JSON.parse(await cli(member, "sandbox list --json")) as { items: Row[] };
  // A sandbox's own client may delete it at the same time.
  for (const { sandbox_id } of items) await member.cli(["rm", "-f", String(sandbox_id)]);
  await waitFor("the member to leave", async () => {
    const { code } = await member.cli(["cluster", "leave", "--accept-data-loss"]);
    return code === 0;
  });
}

/** Adds the node `b`. At the end of the test, that node deletes its sandboxes and leaves. */
export async function addTemporaryMember(
  first: TestDaemon,
  around: Surroundings = {},
): Promise<TestDaemon> {
  const flags = ["--node-id", "b", "--p2p-listen", "/ip4/127.0.0.1/tcp/0"];
  const member = await guestDaemon(flags, { ...around, usesSocket: true });
  onTestFinished(() => leaveCluster(member).finally(() => member.remove()));
  await member.start();
  // The command line needs no token, because it uses the daemons' sockets.
  await cli(member, "cluster join", (await cli(first, "cluster token")).trim());
  for (const node of [first, member]) {
    await waitFor("both nodes to be healthy", async () => {
      const { code, stdout } = await node.cli(["node", "list", "--json"]);
      const nodes = code === 0 ? (JSON.parse(stdout) as { items: Row[] }).items : [];
      return nodes.filter(({ healthy }) => healthy).length === 2;
    });
  }
  return member;
}
