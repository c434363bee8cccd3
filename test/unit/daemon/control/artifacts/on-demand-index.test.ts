import { expect, it, onTestFinished } from "vitest";
import { OnDemandIndex } from "../../../../../src/daemon/control/artifacts/on-demand-index.ts";
import { openCatalog } from "../../../../../src/storage/index.ts";
import {
  manualClock,
  memoryDatabase,
  recordedLog,
  replicaEntry,
} from "../../../../support/storage.ts";

it("forgets a reader whose facts were purged when its node left the cluster", async () => {
  const catalog = await openCatalog({
    dir: "unused",
    log: recordedLog(),
    clock: manualClock(),
    openDatabase: async () => memoryDatabase(),
  });
  onTestFinished(() => catalog.close());
  const index = new OnDemandIndex(catalog);
  const entry = replicaEntry("web", "b", 1);
  await catalog.merge([
    { ...entry, value: { ...entry.value!, on_demand: true, artifact_id: "rfs-1" } },
  ]);
  expect(index.readers("rfs-1")).toEqual([{ nodeId: "b", templateId: "web" }]);
  await catalog.purge([entry]);
  expect(index.readers("rfs-1")).toEqual([]);
});
