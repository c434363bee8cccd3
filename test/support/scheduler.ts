/** The real scheduler of the node `n0` over a real catalog, with simulated members. */
import { Candidates } from "../../src/daemon/control/scheduler/candidates.ts";
import { Loads } from "../../src/daemon/control/scheduler/loads.ts";
import { Scheduler } from "../../src/daemon/control/scheduler/start.ts";
import type {
  AppError,
  CallContext,
  NodeFact,
  NodeLoad,
  RunSandboxRequest,
  SandboxInfo,
  StartOptions,
} from "../../src/domain/index.ts";
import { openCatalog } from "../../src/storage/index.ts";
import { aNode } from "./fake-http-service.ts";
import { realRandom } from "./http-app.ts";
import {
  memoryDatabase,
  realClock,
  recordedLog,
  replicaEntry,
  templateEntry,
  templateValue,
} from "./storage.ts";

const GIB = 2 ** 30;

export interface SimulatedMember {
  readonly fact?: Partial<NodeFact>;
  readonly load?: Partial<NodeLoad>;
  readonly lacksReplica?: boolean;
  /** The template is on demand, and this member has no replica. */
  readonly isCold?: boolean;
  readonly isDown?: boolean;
  /** It counts as up, but never reports its load. */
  readonly hangs?: boolean;
  /** Every start on it fails with this. */
  readonly error?: AppError;
}

export async function simulateScheduler(given: readonly SimulatedMember[], clock = realClock) {
  const log = recordedLog();
  const openDatabase = async () => memoryDatabase();
  const catalog = await openCatalog({ dir: "unused", log, clock: realClock, openDatabase });
  const members = new Map(given.map((member, index) => [`n${index}`, member]));
  const nodeIds = [...members.keys()];
  for (const [id, { fact, isCold, lacksReplica = isCold }] of members) {
    const value = aNode({
      node_id: id,
      driver_capabilities: ["runs_guests", "on_demand"],
      ...fact,
    });
    await catalog.merge([{ owner: id, kind: "node", id, version: 1, value }]);
    if (lacksReplica !== true) await catalog.merge([replicaEntry("tpl-1", id, 1)]);
  }
  if (given.some(({ isCold }) => isCold === true)) {
    const template = templateEntry("tpl-1", 1);
    await catalog.merge([{ ...template, value: { ...templateValue("tpl-1"), on_demand: true } }]);
  }
  const candidates = new Candidates({
    catalog,
    members: {
      self: "n0",
      nodes: () => nodeIds,
      has: (id) => members.has(id),
      isDrained: () => false,
    },
    liveness: { isUp: (id) => members.get(id)?.isDown !== true },
    clock,
  });
  /** Starts that each node was sent. */
  const sent = new Map<string, number>();
  const fetchLoad = async (id: string): Promise<NodeLoad> => {
    const { load, hangs, error } = members.get(id) ?? {};
    if (hangs === true) await new Promise(() => undefined);
    const vcpus = error === undefined ? (sent.get(id) ?? 0) : 0;
    const memory = { memory_bytes: 64 * GIB, free_bytes: 60 * GIB, needed_bytes: GIB / 16 };
    return { cpu_count: 8, busy_cpus: 0, vcpus, starting: 0, ...memory, ...load };
  };
  const startOn = async (node_id: string) => {
    sent.set(node_id, (sent.get(node_id) ?? 0) + 1);
    const { error } = members.get(node_id) ?? {};
    if (error !== undefined) throw error;
    return { node_id } as SandboxInfo;
  };
  const scheduler = new Scheduler({
    nodeId: "n0",
    candidates,
    loads: new Loads({ fetchLoad, clock, onSilent: (id) => candidates.avoid(id) }),
    startOn,
    listMembers: () => [],
    lookups: {
      findTemplate: (id) => id,
      readRequest: () => undefined,
      assertUsable: () => undefined,
      // A volume has the name of its node.
      findVolumeNode: async (name) => name,
      locateVolume: async (name) => nodeIds.find((id) => name.startsWith(`${id}-`)),
    },
    refuseWhenDraining: () => undefined,
    random: realRandom,
    log,
  });
  const run = async (
    request: Partial<RunSandboxRequest> = { node: "any" },
    options: StartOptions = {},
    more: Partial<CallContext> = {},
  ) => {
    const context = { requestId: "r", actor: "socket", ...more };
    return scheduler.run({ template_id: "tpl-1", ...request }, context, options);
  };
  return { run, sent };
}
