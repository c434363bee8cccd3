/** What becomes of a replica that is no longer wanted on this node, or whose attempt has failed. */
import { expect, test } from "vitest";
import {
  planReplica,
  type ReplicaFacts,
} from "../../../../../src/daemon/control/replicas/replica-plan.ts";
import type { ReplicaStatus } from "../../../../../src/domain/index.ts";
import { artifactRecord } from "../../../../support/catalog-services.ts";
import { templateValue } from "../../../../support/storage.ts";

const UNWANTED: ReplicaFacts = {
  nodeId: "a",
  wanted: undefined,
  artifact: undefined,
  replica: undefined,
  isMade: false,
  isUnusable: false,
  isKept: false,
  isInUse: () => false,
  canFetch: false,
  canRepair: false,
  mustComplete: false,
  isAwaited: false,
  retry: "none",
};

test.for([
  { phase: "SNAPSHOTTING", isMade: false, isInUse: true, plan: "forget" },
  { phase: "SNAPSHOTTING", isMade: false, isInUse: false, plan: "remove" },
  { phase: "SNAPSHOTTING", isMade: true, isInUse: true, plan: "nothing" },
  { phase: "FAILED", isMade: false, isInUse: true, plan: "nothing" },
])("in $phase, with files: $isMade, in use: $isInUse", ({ phase, isMade, isInUse, plan }) => {
  const replica = { status: "FAILED", phase } as ReplicaStatus;
  expect(planReplica({ ...UNWANTED, replica, isMade, isInUse: () => isInUse })).toBe(plan);
});

test.for([
  { on_demand: true, retry: "none", plan: "make" },
  { on_demand: true, retry: "later", plan: "nothing" },
  { on_demand: false, retry: "none", plan: "nothing" },
] as const)(
  "after a failed attempt, on demand: $on_demand, retry: $retry",
  ({ on_demand, retry, plan }) => {
    const placed = { status: "PARTIALLY_READY", generation: 1, on_demand } as const;
    const wanted = { ...templateValue("tpl-1"), ...placed, desired_nodes: ["a"] };
    const replica = { status: "FAILED", phase: "FAILED", generation: 1 } as ReplicaStatus;
    const artifact = artifactRecord("rfs-1");
    expect(planReplica({ ...UNWANTED, wanted, artifact, replica, retry })).toBe(plan);
  },
);
