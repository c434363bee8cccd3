import { describe, expect, it } from "vitest";
import {
  newSandboxId,
  nodesOfSandboxId,
  selectSandboxes,
  type SandboxFilter,
  type SandboxInfo,
} from "../../../../src/domain/index.ts";

const random = {
  uuid: () => crypto.randomUUID(),
  bytes: (length: number) => new Uint8Array(length),
};

describe("a new sandbox's id", () => {
  it("identifies its node among the members, and fits into a host name", () => {
    const nodes = Array.from({ length: 200 }, (_, index) => `host-${index}.example`);
    for (const node of nodes) {
      const id = newSandboxId(random, node);
      expect(id).toMatch(/^sb-[0-9a-f]{24}$/);
      expect(nodesOfSandboxId(id, nodes)).toContain(node);
      expect(nodesOfSandboxId(id, nodes).length).toBeLessThan(3);
    }
    expect(nodesOfSandboxId("my-own", nodes)).toEqual([]);
  });
});

describe("a list of sandboxes", () => {
  const at = (second: number) => new Date(Date.UTC(2026, 0, 1, 0, 0, second)).toISOString();
  const one = (id: string, second: number, more: Partial<SandboxInfo> = {}): SandboxInfo => ({
    sandbox_id: id,
    template_id: "tpl-1",
    node_id: "a",
    status: "RUNNING",
    ports: {},
    labels: {},
    timings: {},
    created_at: at(second),
    ...more,
  });
  const all = [
    one("a", 1, { labels: { user: "x=y", app: "1" } }),
    one("b", 2, { status: "PAUSED", name: "web" }),
    one("c", 2, { snapshot_id: "snap-1" }),
    one("d", 3, { labels: { app: "2" } }),
  ];
  const ids = (filter: SandboxFilter) =>
    selectSandboxes(all, filter).items.map(({ sandbox_id }) => sandbox_id);

  it("is filtered by everything that is given", () => {
    expect(ids({})).toEqual(["d", "c", "b", "a"]);
    expect(ids({ oldest_first: true })).toEqual(["a", "b", "c", "d"]);
    expect(ids({ labels: ["app"] })).toEqual(["d", "a"]);
    expect(ids({ labels: ["app=1", "user=x=y"] })).toEqual(["a"]);
    expect(ids({ statuses: ["PAUSED", "STOPPED"] })).toEqual(["b"]);
    expect(ids({ name: "web" })).toEqual(["b"]);
    expect(ids({ template: "snap-1" })).toEqual(["c"]);
    expect(ids({ started_after: at(1) })).toEqual(["d", "c", "b"]);
  });

  it.each([false, true])("has pages without gaps or repeats, oldest first: %s", (oldest_first) => {
    const seen: string[] = [];
    let next_token: string | undefined;
    do {
      const more = next_token === undefined ? {} : { next_token };
      const page = selectSandboxes(all, { oldest_first, limit: 1, ...more });
      seen.push(...page.items.map(({ sandbox_id }) => sandbox_id));
      next_token = page.next_token;
    } while (next_token !== undefined);
    expect(seen).toEqual(ids({ oldest_first }));
    expect(() => selectSandboxes(all, { next_token: "x" })).toThrow("invalid next_token");
  });
});
