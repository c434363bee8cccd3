import { describe, expect, it } from "vitest";
import {
  acquireRows,
  nextGeneration,
  refreshRows,
  type RefContext,
  type RuntimeRef,
} from "../../../../src/domain/index.ts";

const NOW = "2026-11-21T00:00:00.000Z";

const context = (over: Partial<RefContext> = {}): RefContext => {
  let id = 100;
  const nextId = () => ++id;
  return { nodeId: "a", nodeIp: "10.0.0.1", source: "runtime", now: NOW, nextId, ...over };
};

const made = (snapshot_id: string, sandbox_id: string, over: Partial<RuntimeRef> = {}) => ({
  ...acquireRows([], { snapshot_id, sandbox_id }, context()).made,
  ...over,
});

describe("acquiring a ref", () => {
  it("fills in binding, generation, time and node", () => {
    expect(made("snap-1", "sb-1")).toMatchObject({
      node_id: "a",
      node_ip: "10.0.0.1",
      binding_type: "memory_backing",
      sandbox_gen: 0,
      status: "ACTIVE",
      attached_at: NOW,
      last_seen_at: NOW,
    });
  });

  it("releases the sandbox's old ref as switched", () => {
    const old = made("snap-1", "sb-1", { id: 7 });
    const other = made("snap-1", "sb-1", { id: 8, binding_type: "disk" });
    const request = { snapshot_id: "snap-2", sandbox_id: "sb-1" };
    const { made: next, released } = acquireRows([old, other], request, context());
    expect(next.snapshot_id).toBe("snap-2");
    expect(released).toEqual([
      {
        ...old,
        status: "RELEASED",
        release_reason: "switched runtime ref",
        released_at: NOW,
      },
    ]);
  });
});

describe("a runtime's report", () => {
  it("without the sandbox releases its ref", () => {
    const rows = refreshRows([made("snap-1", "sb-1", { id: 1 })], [], context());
    expect(rows).toMatchObject([
      { id: 1, status: "RELEASED", release_reason: "runtime ref not observed on node" },
    ]);
  });

  it("keeps refs of listed sandboxes, clears their error and never lowers their generation", () => {
    const ref = made("snap-1", "sb-1", { id: 1, last_error: "no answer", sandbox_gen: 4 });
    const seen = { snapshot_id: "snap-1", sandbox_id: "sb-1", sandbox_gen: 3 };
    const later = "2026-11-21T01:00:00.000Z";
    expect(refreshRows([ref], [seen], context({ now: later }))).toEqual([
      { ...ref, last_error: "", last_seen_at: later },
    ]);
  });

  it("with another snapshot releases the ref and creates a new one", () => {
    const ref = made("snap-1", "sb-1", { id: 1 });
    const rows = refreshRows([ref], [{ snapshot_id: "snap-2", sandbox_id: "sb-1" }], context());
    expect(rows).toMatchObject([
      { id: 1, status: "RELEASED", release_reason: "reconciled runtime ref" },
      { snapshot_id: "snap-2", sandbox_id: "sb-1", status: "ACTIVE" },
    ]);
  });

  it("does not affect rows with a blank id, or refs of another source", () => {
    const driven = made("snap-1", "sb-1", { source: "driver" });
    expect(refreshRows([driven], [{ snapshot_id: "", sandbox_id: "sb-2" }], context())).toEqual([]);
  });
});

it("the next generation after 3 and 5 is 6; the first is 1", () => {
  expect(nextGeneration([3, 5])).toBe(6);
  expect(nextGeneration([])).toBe(1);
});
