/** Suspends and resumes projects by quorum, and asks the nodes whether they have followed. */
import { z } from "zod";
import {
  endSuspension,
  errorText,
  nodeSuspensionSchema,
  timestampNow,
  withoutUndefined,
  type NodeSuspension,
  type Project,
  type ProjectService,
  type SuspensionReport,
  type SuspensionState,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { defineProtocol } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc } from "../rpc/rpc.ts";
import type { Projects } from "./projects.ts";

const DEFAULT_TIMEOUT_S = 30;
const POLL_MS = 250;
const MAX_LISTED = 100;

const requestSchema = z.object({ project: z.string().max(256), state: z.string().max(256) });

const suspensionProtocol = defineProtocol({
  id: "project-suspension",
  subject: "a question about a project's suspension",
  methods: { report: { request: requestSchema, response: nodeSuspensionSchema, timeoutMs: 5_000 } },
});

/** A sandbox of this node that is not as its project's state wants it. */
export interface UnsettledSandbox {
  readonly sandbox_id: string;
  /** False for a guest that is frozen instead of paused, and for a resume that was given up. */
  readonly isPending: boolean;
  readonly problem: string | undefined;
}

interface SuspensionDeps extends NodeDeps<
  "nodeId" | "clock" | "records" | "transport" | "members" | "catchUp" | "isUp"
> {
  readonly projects: Projects;
  readonly listUnsettled: (project: string) => readonly UnsettledSandbox[];
  readonly isBuilding: (project: string) => boolean;
}

/** Differs after each suspension and each resume. */
const toStateKey = ({ suspended, past_suspensions: past }: SuspensionState = {}): string =>
  `${past?.total_ms ?? 0} ${suspended?.at ?? ""}`;

const toUnconfirmed = (node_id: string, reason: string): NodeSuspension => ({
  node_id,
  confirmed: false,
  reason,
  sandboxes: [],
});

async function reportOwn(
  deps: SuspensionDeps,
  { project, state }: z.infer<typeof requestSchema>,
): Promise<NodeSuspension> {
  const { projects, nodeId } = deps;
  const isInformed = () => toStateKey(projects.find(project)) === state;
  if (!isInformed()) await deps.catchUp();
  if (!isInformed()) return toUnconfirmed(nodeId, "it has not received the change yet");
  const isSuspended = projects.find(project)?.suspended !== undefined;
  if (isSuspended && deps.isBuilding(project)) return toUnconfirmed(nodeId, "a build still runs");
  const unsettled = deps.listUnsettled(project);
  const sandboxes = unsettled
    .flatMap(({ sandbox_id, problem }) => (problem === undefined ? [] : { sandbox_id, problem }))
    .slice(0, MAX_LISTED);
  const { length } = unsettled.filter(({ isPending }) => isPending);
  if (length === 0) return { node_id: nodeId, confirmed: true, sandboxes };
  const reason = `${length} ${length === 1 ? "sandbox has" : "sandboxes have"} yet to ${isSuspended ? "pause" : "continue"}`;
  return { ...toUnconfirmed(nodeId, reason), sandboxes };
}

export function createSuspensionService(
  deps: SuspensionDeps,
): Pick<ProjectService, "suspend" | "resume" | "readSuspension"> {
  const { projects, records, members, clock, nodeId, isUp } = deps;
  const handlers = { report: (request: z.infer<typeof requestSchema>) => reportOwn(deps, request) };
  serveRpc(deps.transport, suspensionProtocol, handlers);
  const client = createRpcClient(deps, suspensionProtocol, handlers);

  const askNodes = async (project: Project): Promise<SuspensionReport> => {
    const request = { project: project.name, state: toStateKey(project) };
    const ask = (id: string) =>
      client
        .call(id, "report", request)
        .catch((error: unknown) => toUnconfirmed(id, errorText(error)));
    const nodes = await Promise.all([nodeId, ...members.others()].sort().map(ask));
    return { project, confirmed: nodes.every(({ confirmed }) => confirmed), nodes };
  };

  /** Each round asks all nodes, because a sandbox may move to a node that has confirmed. */
  const awaitNodes = async (
    project: Project,
    timeoutS = DEFAULT_TIMEOUT_S,
    signal?: AbortSignal,
  ) => {
    const deadline = clock.monotonic() + timeoutS * 1_000;
    for (;;) {
      const report = await askNodes(project);
      const isAwaited = report.nodes.some(
        ({ node_id, confirmed }) => !confirmed && (node_id === nodeId || isUp(node_id)),
      );
      if (!isAwaited || clock.monotonic() >= deadline || signal?.aborted === true) return report;
      await clock.sleep(POLL_MS);
    }
  };

  const update = async (name: string, change: (project: Project) => Project): Promise<Project> => {
    await projects.read(name);
    const written = await records.update(
      "project",
      name,
      (record) => record?.project && { project: change(record.project) },
    );
    return written?.project ?? projects.get(name);
  };

  return {
    async suspend(name, { reason, timeout_s }, { actor, signal }) {
      const first = { at: timestampNow(clock), by: actor.slice(0, 256) };
      const project = await update(name, (current) => ({
        ...current,
        suspended: { ...(current.suspended ?? first), ...withoutUndefined({ reason }) },
      }));
      return awaitNodes(project, timeout_s, signal);
    },
    async resume(name, { timeout_s }, { signal }) {
      const project = await update(name, (current) => endSuspension(current, clock.now()));
      return awaitNodes(project, timeout_s, signal);
    },
    readSuspension: async (name) => askNodes(await projects.read(name)),
  };
}
