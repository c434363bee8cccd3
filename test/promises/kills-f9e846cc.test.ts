/** The daemon kills commands and enforces timeouts for the agent of f9e846cc, which cannot. */
import { expect, it, onTestFinished } from "vitest";
import { ESCAPES, startTree } from "../support/command-trees.ts";
import { expectWholeUploads } from "../support/uploads.ts";
import { scaled } from "../support/time-scale.ts";
import { startReleasedNode } from "./node-f9e846cc.ts";

const TREE = `${ESCAPES.session} (sleep $0 &); wait`;

it("ends a command's tree and session, also at a timeout after a restart of the daemon", async () => {
  const node = await startReleasedNode();
  onTestFinished(node.remove);
  const { daemon } = node;
  const id = await node.run("app");
  const [killed, other] = [await startTree(daemon, id, TREE), await startTree(daemon, id, TREE)];
  const ended = await startTree(daemon, id, "sleep $0 & sleep $0 &");
  for (const tree of [killed, ended]) {
    await tree.awaitCount(2);
    await tree.kill();
    await tree.awaitCount(0);
  }
  expect(await killed.exited).toEqual({ code: 0, signal: 9 });

  const short = await startTree(daemon, id, TREE, { timeout_s: 0.5 });
  expect(await short.exited).toEqual({ code: 0, signal: 9, timed_out: true });
  const long = await startTree(daemon, id, TREE, { timeout_s: scaled(3_000) / 1_000 });
  await long.awaitCount(2);
  await daemon.kill();
  await daemon.start();
  await long.awaitCount(0);
  expect([await short.count(), await other.count()]).toEqual([0, 2]);
});

it("replaces files only when they are whole, which that agent cannot do either", async () => {
  const node = await startReleasedNode();
  onTestFinished(node.remove);
  await expectWholeUploads(node.daemon, await node.run("app"));
});
