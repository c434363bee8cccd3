/** The actions on a sandbox. */
import {
  exactSize,
  AppError,
  type DriverCapability,
  type ForkedSandbox,
  MAX_FORKS,
  type NodeFact,
  type SandboxInfo,
  assertMovable,
  assertNodeCapability,
  assertResumable,
  assertRunning,
  assertStartable,
  assertTimeoutChangeable,
  assertVolumesSaved,
  findMoveObstacle,
  isAppError,
  isErrorCode,
  listVolumeNames,
  mayWorkIn,
  noTargetError,
  refuseRecovery,
  suspendedError,
  toSandboxMoveNeeds,
} from "../../domain/index.ts";
import { count } from "../frame/format.ts";
import type { Visitor } from "../frame/visitor.ts";
import { FORMATS, type Input } from "../models/inputs.ts";
import { unlessRefused } from "../models/lookups.ts";
import { nodeChoices } from "../models/run-form.ts";
import { TIMES, restEffects, runEffects, timeoutVerb } from "../models/sandbox-timeouts.ts";
import { hasEnded, sandboxName, sandboxPath, sandboxSentence } from "../models/sandboxes.ts";
import { type Action, type SubjectKind, findRefusal } from "./action.ts";

/** Also finds a sandbox that was deleted, and one whose node is down, as it was last heard of. */
async function findSandbox(visitor: Visitor, id: string): Promise<SandboxInfo> {
  const { sandboxes } = visitor.services;
  const known = unlessRefused(() => sandboxes.get(id, { unreachable: true }));
  if (known !== undefined) return known;
  try {
    const query = { all: "true" };
    return await visitor.call({ route: "GET /v1/sandboxes/{id}", params: { id }, query });
  } catch (error) {
    // A node counts as up for some seconds after its death.
    if (!isAppError(error, "peer_unreachable")) throw error;
    const [last] = (await sandboxes.list({ cluster: true, ids: [id] })).items;
    if (last === undefined) throw error;
    return last;
  }
}

export const SANDBOX: SubjectKind<SandboxInfo> = {
  section: "sandboxes",
  find: findSandbox,
  key: ({ sandbox_id }) => sandbox_id,
  name: sandboxName,
  page: ({ sandbox_id }) => sandboxPath(sandbox_id),
  mayChange: (box, { caller }) => mayWorkIn(caller, box),
};

const listNodes = ({ services }: Visitor): readonly NodeFact[] => services.nodes.list();

const findNode = (box: SandboxInfo, visitor: Visitor): NodeFact | undefined =>
  listNodes(visitor).find(({ node_id }) => node_id === box.node_id);

const findProject = ({ project }: SandboxInfo, { services }: Visitor) =>
  project === undefined ? undefined : unlessRefused(() => services.projects.get(project));

const findDeletion = (box: SandboxInfo): string | undefined =>
  box.status === "DELETED" ? `sandbox ${sandboxName(box)} was deleted` : undefined;

/**
 * Returns why the sandbox's node would refuse an operation.
 * @param assert the daemon's rule for that operation
 * @param capability what the operation needs of the node's driver
 */
function findSandboxObstacle(
  box: SandboxInfo,
  visitor: Visitor,
  assert: (box: SandboxInfo) => void,
  capability?: DriverCapability,
): string | undefined {
  if (box.unreachable === true) return `its node ${box.node_id} does not respond`;
  return (
    findDeletion(box) ??
    findRefusal(() => {
      if (capability !== undefined) assertNodeCapability(findNode(box, visitor), capability);
      assert(box);
    })
  );
}

/** Like `findSandboxObstacle`, for an operation that needs the sandbox's process. */
export const findProcessObstacle: typeof findSandboxObstacle = (box, visitor, ...rule) =>
  findSandboxObstacle(box, visitor, ...rule) ??
  (findProject(box, visitor)?.suspended && suspendedError(box.project).message);

const address = (name: string) => ({ on: SANDBOX, path: `/sandboxes/:id/${name}` });

const pause: Action<SandboxInfo> = {
  ...address("pause"),
  route: "POST /v1/sandboxes/{id}/pause",
  label: "Pause",
  selection: {
    effect:
      "Their memory is saved, and their processes end. A limit on the time paused, of a sandbox or its project, deletes them later.",
  },
  findObstacle: (box, visitor) => findSandboxObstacle(box, visitor, assertRunning, "pause"),
  describe: (box, visitor) => ({
    title: `Pause ${sandboxName(box)}?`,
    effects: [
      "Its memory is saved on the disk of its node, and its process ends.",
      "When it is resumed, it continues where it was paused. Connections from outside are cut.",
      ...restEffects(box, "paused", findProject(box, visitor) ?? {}),
    ],
  }),
  done: () => "The sandbox was paused.",
};

const resume: Action<SandboxInfo> = {
  ...address("resume"),
  route: "POST /v1/sandboxes/{id}/resume",
  label: "Resume",
  tone: "primary",
  selection: { effect: "They continue where they were paused, and their timeouts start again." },
  findObstacle: (box, visitor) => findProcessObstacle(box, visitor, assertResumable, "pause"),
  describe: (box) => ({
    title: `Resume ${sandboxName(box)}?`,
    effects: ["It continues where it was paused.", ...runEffects(box, "It", "the resume")],
    inputs: [
      {
        name: "boot",
        label: "Drop its memory, and boot from its disk",
        hint: "Its programs end, and what they have not written to the disk is lost",
        kind: "checkbox",
      },
    ],
  }),
  done: () => "The sandbox was resumed.",
};

const stop: Action<SandboxInfo, SandboxInfo> = {
  ...address("stop"),
  route: "POST /v1/sandboxes/{id}/stop",
  label: "Stop",
  selection: {
    effect:
      "Their processes end, and their memory is lost. Those started with --rm are deleted; the others keep their disks.",
  },
  findObstacle: (box, visitor) => findProcessObstacle(box, visitor, assertRunning, "guestAccess"),
  describe: (box, visitor) => ({
    title: `Stop ${sandboxName(box)}?`,
    effects: [
      "Its main command gets 10 s to end. What is only in its memory is lost.",
      ...(box.delete_when === undefined
        ? [
            "Its disk is kept, and it can be started from that.",
            ...restEffects(box, "stopped", findProject(box, visitor) ?? {}),
          ]
        : ["It was started to be deleted when it stops, so its disk is lost too."]),
    ],
    verb: box.delete_when === undefined ? "Stop sandbox" : "Stop and delete",
    tone: box.delete_when === undefined ? "primary" : "danger",
  }),
  done: ({ status }) => `The sandbox was ${status === "DELETED" ? "deleted" : "stopped"}.`,
};

const start: Action<SandboxInfo> = {
  ...address("start"),
  route: "POST /v1/sandboxes/{id}/start",
  label: "Start",
  tone: "primary",
  findObstacle: (box, visitor) => findProcessObstacle(box, visitor, assertStartable, "restart"),
  describe: (box) =>
    box.status === "RUNNING"
      ? { title: `Start the command of ${sandboxName(box)}?` }
      : {
          title: `Start ${sandboxName(box)} from its disk?`,
          effects: [
            "It boots with the files on its disk. What was only in its memory is gone.",
            ...runEffects(box, "It", "the start"),
          ],
          inputs: [
            {
              name: "idle",
              label: "Leave out its own command",
              hint: "For example to repair a command that fails",
              kind: "checkbox",
            },
          ],
        },
  done: () => "The sandbox was started.",
};

const timeout: Action<SandboxInfo> = {
  ...address("timeout"),
  route: "PUT /v1/sandboxes/{id}/timeout",
  label: "Timeout",
  findObstacle: (box, visitor) => findSandboxObstacle(box, visitor, assertTimeoutChangeable),
  describe(box) {
    const pauses = box.on_timeout === "pause";
    const times = TIMES.map(
      ([time, text]) => [time, `${pauses ? "Pause" : "Delete"} it in ${text}`] as const,
    );
    return {
      title: `When should ${sandboxName(box)} be ${timeoutVerb(box)}?`,
      effects: [
        sandboxSentence(box),
        pauses
          ? "At the timeout it is paused, and keeps its memory and disk."
          : "At the timeout it is deleted, and its memory and disk are lost.",
        ...((box.end_at ?? box.idle_timeout_s) === undefined
          ? []
          : ["Your choice replaces its present timeout, also if that would have come later."]),
      ],
      verb: "Set timeout",
      tone: pauses ? "primary" : "danger",
      inputs: [
        {
          name: "timeout_s",
          label: "Timeout",
          hint: box.status === "PAUSED" ? "Counted from its resume" : "Counted from now",
          kind: "select",
          required: true,
          // No time is preselected, because each of them schedules a deletion or a pause.
          options: [["", "Choose…"], ...times, ["none", "Never: no timeout"]],
          format: {
            ...FORMATS.seconds,
            read: (text) => (text === "none" ? null : FORMATS.seconds.read(text)),
          },
        },
      ],
    };
  },
  done: () => "The timeout of the sandbox was changed.",
};

const sizeText = (mib: number | undefined) => mib && exactSize(mib * 1024 ** 2);
const upTo = (most: string | number | undefined) => (most === undefined ? "" : `, up to ${most}`);

const resize: Action<SandboxInfo> = {
  ...address("resize"),
  route: "POST /v1/sandboxes/{id}/resize",
  label: "Resize",
  findObstacle: (box, visitor) =>
    findProcessObstacle(box, visitor, assertRunning, "resize") ??
    (box.max_cpu_count === 1 && box.max_memory_mib === box.memory_mib
      ? "it can have no other size: start a sandbox with --max-cpus or --max-memory"
      : undefined),
  describe: (box) => ({
    title: `Resize ${sandboxName(box)}`,
    effects: [
      `It has ${count(box.cpu_count ?? 1, "processor")}${box.memory_mib ? ` and ${sizeText(box.memory_mib)} of memory` : ""}, and keeps running.`,
      "A blank field stays as it is.",
    ],
    inputs: [
      { name: "cpus", label: "Processors", hint: `More or fewer${upTo(box.max_cpu_count)}` },
      {
        name: "memory",
        label: "Memory",
        hint: `Not less than it has${upTo(sizeText(box.max_memory_mib))}`,
        format: FORMATS.memory,
      },
    ],
  }),
  done: () => "The sandbox was resized.",
};

export const targetInput = (nodes: readonly NodeFact[]): Input => ({
  name: "node",
  label: "To node",
  hint: "The page waits until the move has ended",
  kind: "select",
  options: [["", "The least loaded node that fits"], ...nodeChoices(nodes)],
});

/** Judges each other node as if the visitor had named it. */
function judgeTargets(box: SandboxInfo, visitor: Visitor) {
  const scope = unlessRefused(() => visitor.services.templates.listAllowedNodes(box.template_id));
  const needs = {
    ...toSandboxMoveNeeds(box, scope ?? [], visitor.caller.role),
    driver: findNode(box, visitor)?.driver,
    hasVolumes: listVolumeNames(box).length > 0,
  };
  const others = listNodes(visitor).filter(({ node_id }) => node_id !== box.node_id);
  const obstacles = others.map((node) => findMoveObstacle(node, needs));
  return {
    fitting: others.filter((_node, at) => obstacles[at] === undefined),
    obstacles: obstacles.filter((obstacle) => obstacle !== undefined),
  };
}

const move: Action<SandboxInfo, { sandbox: SandboxInfo }> = {
  ...address("move"),
  route: "POST /v1/sandboxes/{id}/move",
  label: "Move",
  selection: {
    effect: "They continue on another node, with their volumes.",
    inputs: (visitor) => [targetInput(listNodes(visitor))],
  },
  findObstacle(box, visitor) {
    const { fitting, obstacles } = judgeTargets(box, visitor);
    const subject = `sandbox ${sandboxName(box)}`;
    return (
      findSandboxObstacle(box, visitor, assertMovable, "move") ??
      (fitting.length > 0 ? undefined : noTargetError(subject, obstacles).message)
    );
  },
  describe: (box, visitor) => ({
    title: `Move ${sandboxName(box)} to another node?`,
    effects: [
      `It leaves ${box.node_id} with its id, processes, files and volumes.`,
      "Requests wait during the switch. After a failure it stays where it is.",
    ],
    inputs: [targetInput(judgeTargets(box, visitor).fitting)],
  }),
  done: ({ sandbox }) => `The sandbox was moved to ${sandbox.node_id}.`,
};

const fork: Action<SandboxInfo, { items: readonly ForkedSandbox[] }> = {
  ...address("fork"),
  route: "POST /v1/sandboxes/{id}/fork",
  label: "Fork",
  findObstacle: (box, visitor) =>
    findProcessObstacle(box, visitor, assertRunning, "fork") ??
    // The copies share or copy the volumes of `mounts`.
    (box.mounts ? undefined : findRefusal(() => assertVolumesSaved(box, "forks"))),
  describe: (box) => ({
    title: `Start copies of ${sandboxName(box)}?`,
    effects: [
      "Each copy has its memory, disk, labels and environment, and an id of its own.",
      "The original is paused for a moment.",
      ...runEffects(box, "Each copy", "its start"),
    ],
    verb: "Start copies",
    inputs: [
      {
        name: "count",
        label: "Copies",
        hint: `At most ${MAX_FORKS}`,
        kind: "number",
        required: true,
        format: FORMATS.count,
      },
    ],
    initial: { count: "1" },
  }),
  done({ items }) {
    const started = items.flatMap(({ sandbox }) => sandbox ?? []);
    const { code = "", detail } = items.find(({ error }) => error !== undefined)?.error ?? {};
    if (started[0] === undefined)
      throw new AppError(isErrorCode(code) ? code : "internal", `no copy has started: ${detail}`);
    if (items.length === 1)
      return { notice: "The copy was started.", path: sandboxPath(started[0].sandbox_id) };
    const rest = detail === undefined ? "" : ` The others failed: ${detail}`;
    const notice = `${started.length} of ${items.length} copies were started.${rest}`;
    return { notice, path: "/ui/sandboxes" };
  },
};

const recover: Action<SandboxInfo, { node_id: string }> = {
  ...address("recover"),
  route: "POST /v1/sandboxes/{id}/recover",
  isForOperators: true,
  label: "Recover",
  findObstacle: (box) =>
    box.unreachable === true && box.checkpoint !== undefined
      ? undefined
      : refuseRecovery(sandboxName(box), box.node_id, box.unreachable !== true).message,
  describe: (box) => ({
    title: `Recover sandbox ${sandboxName(box)} from its last copy?`,
    effects: [
      `Make sure that its node ${box.node_id} is off: the sandbox may still be running there.`,
      "Changes since the copy are missing. If the node returns, it keeps what it has under another name.",
    ],
    tone: "danger",
  }),
  toRequest: () => ({ body: { accept_data_loss: true } }),
  done: ({ node_id }) => `The sandbox was recovered on ${node_id}.`,
};

const remove: Action<SandboxInfo> = {
  ...address("delete"),
  route: "DELETE /v1/sandboxes/{id}",
  label: "Delete",
  tone: "danger",
  selection: { effect: "They end at once, and their memory and disks are lost. Volumes stay." },
  findObstacle: findDeletion,
  describe: (box) => ({
    title: `Delete sandbox ${sandboxName(box)}?`,
    effects:
      box.unreachable === true
        ? [
            `Its memory and disk are lost, even if its node ${box.node_id} returns.`,
            "Its template, snapshots and volumes stay.",
          ]
        : [
            hasEnded(box)
              ? "Its disk is lost."
              : "It ends at once, and its memory and disk are lost.",
            "Its template, snapshots and volumes stay. Its log is kept for a day.",
            ...(box.status === "RUNNING" ? ["To keep its state, pause or stop it instead."] : []),
          ],
    verb: "Delete sandbox",
  }),
  done: () => ({ notice: "The sandbox was deleted.", path: "/ui/sandboxes" }),
};

/** In the order of their links. */
export const SANDBOX_ACTIONS = {
  pause,
  resume,
  stop,
  start,
  timeout,
  resize,
  move,
  fork,
  recover,
  remove,
};
