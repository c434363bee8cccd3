/** Many daemons with equal settings that start at the same moment. */
import { expect, it, onTestFinished } from "vitest";
import { formed, launch, openSecretSite } from "../support/secret-site.ts";

it("ten nodes form one cluster", async () => {
  const site = await openSecretSite(10);
  onTestFinished(() => site.remove());
  const nodes = await Promise.all(site.ports.map((_, index) => site.make(index, site.settings(3))));
  await Promise.all(nodes.map((node) => launch(node)));
  await formed(nodes, 120_000);
  const founders = nodes.filter(({ output }) => output.includes("is now a cluster of its own"));
  expect(founders).toHaveLength(1);
  expect(nodes.filter(({ output }) => output.includes('"level":"error"'))).toEqual([]);
});
