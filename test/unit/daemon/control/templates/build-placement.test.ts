import { randomBytes, randomUUID } from "node:crypto";
import { expect, test } from "vitest";
import {
  type PlacedBuild,
  newBuildTemplateId,
} from "../../../../../src/daemon/control/templates/build-placement.ts";
import { type JobRecord, candidateOrder } from "../../../../../src/domain/index.ts";
import { aNode } from "../../../../support/fake-http-service.ts";
import { indexLists } from "../../../../support/records.ts";

type Deps = Parameters<typeof newBuildTemplateId>[0];

function createCluster(size: number) {
  const nodes = Array.from({ length: size }, (_, index) => aNode({ node_id: `node-${index}` }));
  const jobs: Partial<JobRecord>[] = [];
  const deps = {
    nodes: { all: () => nodes },
    records: { index: indexLists(() => jobs) },
    random: { uuid: randomUUID, bytes: randomBytes },
  } as unknown as Deps;
  /** Returns the node that the election prefers for the build's template. */
  const place = (build: PlacedBuild, status: JobRecord["status"] = "READY", project?: string) => {
    const template_id = newBuildTemplateId(deps, project, build);
    jobs.push({ template_id, operation: "BUILD", status });
    const candidates = nodes.filter(({ healthy, drained }) => healthy && !drained);
    return candidateOrder(
      template_id,
      candidates.map(({ node_id }) => node_id),
    )[0];
  };
  return { nodes, jobs, place };
}

const toBuild = (...commands: string[]): PlacedBuild => ({
  stages: [{ image: "a", steps: commands.map((command) => ({ type: "run", words: [command] })) }],
});
const collect = <T>(count: number, make: (index: number) => T): Set<T> =>
  new Set(Array.from({ length: count }, (_, index) => make(index)));

test("builds with one first command go to one of 100 nodes, whatever their names", () => {
  const { place } = createCluster(100);
  const toVersion = (index: number) => ({ ...toBuild("install", `${index}`), tags: [`${index}`] });
  expect(collect(30, (index) => place(toVersion(index))).size).toBe(1);
});

test("reserved builds of one name or tag go to one node", () => {
  const { place } = createCluster(10);
  expect(collect(30, () => place({ display_name: "app" })).size).toBe(1);
  expect(collect(30, () => place({ tags: ["app:staging"] })).size).toBe(1);
});

test("other commands, other projects and builds without a command use all nodes", () => {
  const { place } = createCluster(3);
  expect(collect(200, (index) => place(toBuild(`${index}`))).size).toBe(3);
  expect(collect(200, (index) => place(toBuild("install"), "READY", `p${index}`)).size).toBe(3);
  expect(collect(200, () => place(toBuild())).size).toBe(3);
});

test("simultaneous builds fill one node after another, and later builds return to the first", () => {
  const { jobs, place } = createCluster(5);
  const builders = Array.from({ length: 10 }, () => place(toBuild("install"), "PENDING"));
  expect(builders).toEqual([...new Set(builders)].flatMap((nodeId) => [nodeId, nodeId]));
  expect(collect(200, () => place(toBuild("install"))).size).toBe(5);
  for (const job of jobs) job.status = "READY";
  expect(place(toBuild("install"))).toBe(builders[0]);
});

test.each([{ healthy: false }, { drained: true }])(
  "one node stands in for one with %o",
  (state) => {
    const { nodes, place } = createCluster(10);
    const usual = place(toBuild("install"));
    Object.assign(
      nodes.find(({ node_id }) => node_id === usual)!,
      state,
    );
    expect(collect(30, () => place(toBuild("install"))).size).toBe(1);
  },
);
