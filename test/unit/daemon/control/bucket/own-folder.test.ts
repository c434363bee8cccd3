import { randomBytes, randomUUID } from "node:crypto";
import { expect, it } from "vitest";
import { findOwnFolder } from "../../../../../src/daemon/control/bucket/own-folder.ts";
import type { ClusterConfig } from "../../../../../src/domain/index.ts";

it("stays when a node founds a cluster, and changes for a clone and for a node that leaves", async () => {
  let record: ClusterConfig | undefined;
  const records = {
    get: () => record,
    update: async (_kind: string, _id: string, change: (now: typeof record) => typeof record) =>
      (record = change(record) ?? record),
  };
  const find = (self: string, cluster_id?: string) => {
    const config = () => cluster_id && { cluster_id, members: { a: {}, b: {} } };
    const random = { bytes: randomBytes, uuid: randomUUID };
    return findOwnFolder({ records, members: { self, config }, random } as never);
  };
  const [original, clone] = [await find("original"), await find("a")];
  expect([await find("a"), await find("b", "one")]).toEqual([clone, clone]);
  const left = await find("b");
  expect(new Set([original, clone, left]).size).toBe(3);
});
