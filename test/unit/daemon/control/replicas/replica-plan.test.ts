/** What becomes of a replica that its template no longer wants on this node. */
import { expect, test } from "vitest";
import { planReplica } from "../../../../../src/daemon/control/replicas/replica-plan.ts";
import type { ReplicaStatus } from "../../../../../src/domain/index.ts";

test.for([
  { phase: "SNAPSHOTTING", isMade: false, isInUse: true, plan: "forget" },
  { phase: "SNAPSHOTTING", isMade: false, isInUse: false, plan: "remove" },
  { phase: "SNAPSHOTTING", isMade: true, isInUse: true, plan: "nothing" },
  { phase: "FAILED", isMade: false, isInUse: true, plan: "nothing" },
])("in $phase, with files: $isMade, in use: $isInUse", ({ phase, isMade, isInUse, plan }) => {
  const planned = planReplica({
    nodeId: "a",
    wanted: undefined,
    artifact: undefined,
    replica: { status: "FAILED", phase } as ReplicaStatus,
    isMade,
    isUnusable: false,
    isKept: false,
    isInUse: () => isInUse,
    canFetch: false,
    canRepair: false,
    mustComplete: false,
    isAwaited: false,
    retry: "none",
  });
  expect(planned).toBe(plan);
});
