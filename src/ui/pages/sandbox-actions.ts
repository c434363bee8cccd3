/**
 * The actions on a sandbox: pause, resume, stop, start, resize, move, set its timeout, copy and
 * delete. Each is described only here; its link, form, routes, role and notice follow from the
 * entry.
 */
import { AppError, MAX_FORKS } from "../../domain/index.ts";
import type { ForkedSandbox, NodeFact, Quota, Role, SandboxInfo } from "../../domain/index.ts";
import { count } from "../frame/format.ts";
import { exactSize, type Input } from "../models/inputs.ts";
import { commandLines } from "../models/command-lines.ts";
import { TIMES, restEffects, runEffects, timeoutVerb } from "../models/sandbox-timeouts.ts";
import { hasEnded, sandboxName, sandboxPath, sandboxSentence } from "../models/sandboxes.ts";
import type { NoticeCode } from "../models/notices.ts";
import type { Confirmation } from "./confirm.ts";
import { moveBody, targetField } from "./move.ts";

type Words = Pick<Confirmation, "title" | "effects" | "verb" | "command"> &
  Partial<Pick<Confirmation, "kind" | "inputs" | "values" | "blocked">>;

/** Sends a request to the API, with a path below the sandbox. @throws AppError of the API */
type Call = (request: {
  method: "POST" | "PUT" | "DELETE";
  path?: string;
  body?: string;
}) => Promise<Response>;

export interface SandboxAction<Code extends string = string> {
  /** Last part of the address. */
  readonly name: string;
  readonly role: Role;
  /** The link on the sandbox's page; undefined in states in which it is not offered. */
  readonly link: (box: SandboxInfo) => { text: string; kind: string } | undefined;
  /** Messages about the result, by the code that the redirect carries. */
  readonly notices: Readonly<Record<Code, string>>;
  /** @param quota the limits of the sandbox's project */
  readonly text: (box: SandboxInfo, nodes: readonly NodeFact[], quota: Quota) => Words;
  /** Returns the page that shows the result. */
  readonly run: (
    call: Call,
    form: Readonly<Record<string, string>>,
    id: string,
  ) => Promise<{ path: string; notice: NoInfer<Code> | NoticeCode }>;
}

/** Checks that the action redirects only with known notices. */
const defineAction = <Code extends string>(action: SandboxAction<Code>): SandboxAction => action;

const linkWhile =
  (status: SandboxInfo["status"], text: string, kind = ""): SandboxAction["link"] =>
  (box) =>
    box.status === status ? { text, kind } : undefined;

const MIB = 1024 ** 2;
const given = (text = ""): string | undefined => text.trim() || undefined;

const needs = (box: SandboxInfo, status: SandboxInfo["status"], word: string) =>
  box.status === status ? {} : { blocked: `The sandbox is not ${word}.` };

const remove = defineAction({
  name: "delete",
  role: "use",
  link: () => ({ text: "Delete", kind: "danger" }),
  notices: {},
  text: (box) => ({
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
    kind: "danger",
    command: commandLines.deleteSandbox(box.sandbox_id),
    ...(box.status === "DELETED" ? { blocked: "It has already been deleted." } : {}),
  }),
  run: async (call) => {
    await call({ method: "DELETE" });
    return { path: "/ui/sandboxes", notice: "sandbox-deleted" };
  },
});

const pause = defineAction({
  name: "pause",
  role: "use",
  link: linkWhile("RUNNING", "Pause"),
  notices: {
    "sandbox-paused": "The sandbox is paused. It takes no memory until it is resumed.",
  },
  text: (box, _nodes, quota) => ({
    title: `Pause ${sandboxName(box)}?`,
    effects: [
      "Its memory is saved on the disk of its node, and its process ends.",
      "When it is resumed, it continues where it was paused. Connections from outside are cut.",
      ...restEffects(box, "paused", quota),
    ],
    verb: "Pause",
    command: commandLines.sandboxAction("pause", box.sandbox_id),
    ...needs(box, "RUNNING", "running"),
  }),
  run: async (call, _form, id) => {
    await call({ method: "POST", path: "/pause" });
    return { path: sandboxPath(id), notice: "sandbox-paused" };
  },
});

const BOOT: Input = {
  name: "boot",
  label: "Drop its memory, and boot from its disk",
  hint: "Its programs end, and what they have not written to the disk is lost",
  kind: "checkbox",
  flag: "--boot",
};

const resume = defineAction({
  name: "resume",
  role: "use",
  link: linkWhile("PAUSED", "Resume", "primary"),
  notices: {
    "sandbox-resumed": "The sandbox runs again.",
  },
  text: (box) => ({
    title: `Resume ${sandboxName(box)}?`,
    effects: ["It continues where it was paused.", ...runEffects(box, "It", "the resume")],
    verb: "Resume",
    command: commandLines.sandboxAction("resume", box.sandbox_id),
    inputs: [BOOT],
    ...needs(box, "PAUSED", "paused"),
  }),
  run: async (call, form, id) => {
    const body = JSON.stringify(form["boot"] === "on" ? { boot: true } : {});
    await call({ method: "POST", path: "/resume", body });
    return { path: sandboxPath(id), notice: "sandbox-resumed" };
  },
});

const IDLE: Input = {
  name: "idle",
  label: "Leave out its own command",
  hint: "For example to repair a command that fails",
  kind: "checkbox",
  flag: "--idle",
};

const start = defineAction({
  name: "start",
  role: "use",
  link: linkWhile("STOPPED", "Start", "primary"),
  notices: {
    "sandbox-restarted": "The sandbox was booted from its disk, and runs again.",
  },
  text: (box) => ({
    title: `Start ${sandboxName(box)} from its disk?`,
    effects: [
      "It boots with the files on its disk. What was only in its memory is gone.",
      ...runEffects(box, "It", "the start"),
    ],
    verb: "Start",
    command: commandLines.sandboxAction("start", box.sandbox_id),
    inputs: [IDLE],
    ...needs(box, "STOPPED", "stopped"),
  }),
  run: async (call, form, id) => {
    const body = JSON.stringify({ idle: form["idle"] === "on" });
    await call({ method: "POST", path: "/start", body });
    return { path: sandboxPath(id), notice: "sandbox-restarted" };
  },
});

const COUNT: Input = {
  name: "count",
  label: "Copies",
  hint: `At most ${MAX_FORKS}`,
  kind: "number",
  required: true,
  flag: "--count",
};

const fork = defineAction({
  name: "fork",
  role: "use",
  link: linkWhile("RUNNING", "Fork"),
  notices: {
    "sandbox-forked": "The copies are running.",
    "sandbox-partly-forked":
      "Only some of the copies have started. The node had no capacity for the others.",
  },
  text: (box) => ({
    title: `Start copies of ${sandboxName(box)}?`,
    effects: [
      "Each copy has its memory, disk, labels and environment, and an id of its own.",
      "The original is paused for a moment.",
      ...runEffects(box, "Each copy", "its start"),
    ],
    verb: "Start copies",
    command: commandLines.sandboxAction("fork", box.sandbox_id),
    inputs: [COUNT],
    values: { count: "1" },
    ...needs(box, "RUNNING", "running"),
  }),
  run: async (call, form) => {
    const body = JSON.stringify({ count: Number(form["count"] ?? "1") });
    const response = await call({ method: "POST", path: "/fork", body });
    const { items } = (await response.json()) as { items: readonly ForkedSandbox[] };
    const [first, ...more] = items.flatMap(({ sandbox }) => sandbox ?? []);
    if (first === undefined) {
      const detail = items[0]?.error?.detail ?? "no reason was given";
      throw new AppError("restore_failed", `no copy has started: ${detail}`);
    }
    if (items.length === 1)
      return { path: sandboxPath(first.sandbox_id), notice: "sandbox-started" };
    const isWhole = more.length + 1 === items.length;
    return { path: "/ui/sandboxes", notice: isWhole ? "sandbox-forked" : "sandbox-partly-forked" };
  },
});

/** No time is preselected, because each of them schedules a deletion or a pause. */
const timeInput = (box: SandboxInfo): Input => ({
  name: "time",
  label: "Timeout",
  hint: "Counted from now",
  kind: "select",
  required: true,
  options: [
    ["", "Choose…"],
    ...TIMES.map(([value, text, seconds]): [string, string] => [
      value,
      seconds === null ? text : `${box.on_timeout === "pause" ? "Pause" : "Delete"} it in ${text}`,
    ]),
  ],
  flag: "",
});

const timeout = defineAction({
  name: "timeout",
  role: "use",
  link: linkWhile("RUNNING", "Timeout"),
  notices: {
    "sandbox-end-changed": "The timeout of the sandbox was changed.",
  },
  text: (box) => ({
    title: `When should ${sandboxName(box)} be ${timeoutVerb(box)}?`,
    effects: [
      sandboxSentence(box),
      box.on_timeout === "pause"
        ? "At the timeout it is paused, and keeps its memory and disk."
        : "At the timeout it is deleted, and its memory and disk are lost.",
      ...((box.end_at ?? box.idle_timeout_s) === undefined
        ? []
        : ["Your choice replaces its present timeout, also if that would have come later."]),
    ],
    verb: "Set timeout",
    kind: box.on_timeout === "pause" ? "primary" : "danger",
    command: commandLines.sandboxAction("timeout", box.sandbox_id),
    inputs: [timeInput(box)],
    ...needs(box, "RUNNING", "running"),
  }),
  run: async (call, form, id) => {
    const found = TIMES.find(([value]) => value === form["time"]);
    if (found === undefined) throw new AppError("invalid_request", "choose one of the times");
    const body = JSON.stringify({ timeout_s: found[2] });
    await call({ method: "PUT", path: "/timeout", body });
    return { path: sandboxPath(id), notice: "sandbox-end-changed" };
  },
});

function sizeInputs({ max_cpu_count: cpus, max_memory_mib: mib }: SandboxInfo): Input[] {
  const upTo = (most: string | number | undefined) => (most === undefined ? "" : `, up to ${most}`);
  return [
    { name: "cpus", label: "Processors", hint: `More or fewer${upTo(cpus)}`, flag: "--cpus" },
    {
      name: "memory",
      label: "Memory",
      hint: `Not less than it has${upTo(mib && exactSize(mib * MIB))}`,
      flag: "--memory",
    },
  ];
}

const resize = defineAction({
  name: "resize",
  role: "use",
  link: linkWhile("RUNNING", "Resize"),
  notices: {
    "sandbox-resized": "The sandbox has its new size.",
  },
  text: (box) => {
    const memory =
      box.memory_mib === undefined ? "" : ` and ${exactSize(box.memory_mib * MIB)} of memory`;
    return {
      title: `Resize ${sandboxName(box)}`,
      effects: [
        `It has ${count(box.cpu_count ?? 1, "processor")}${memory}, and keeps running.`,
        "A blank field stays as it is.",
      ],
      verb: "Resize",
      command: commandLines.sandboxAction("resize", box.sandbox_id),
      inputs: sizeInputs(box),
      ...needs(box, "RUNNING", "running"),
    };
  },
  run: async (call, form, id) => {
    const body = JSON.stringify({ cpus: given(form["cpus"]), memory: given(form["memory"]) });
    await call({ method: "POST", path: "/resize", body });
    return { path: sandboxPath(id), notice: "sandbox-resized" };
  },
});

const stop = defineAction({
  name: "stop",
  role: "use",
  link: linkWhile("RUNNING", "Stop"),
  notices: {
    "sandbox-stopped": "The sandbox was stopped. Its disk is kept.",
  },
  text: (box, _nodes, quota) => ({
    title: `Stop ${sandboxName(box)}?`,
    effects: [
      "Its main command gets 10 s to end. What is only in its memory is lost.",
      ...(box.delete_when === undefined
        ? [
            "Its disk is kept, and it can be started from that.",
            ...restEffects(box, "stopped", quota),
          ]
        : ["It was started to be deleted when it stops, so its disk is lost too."]),
    ],
    verb: box.delete_when === undefined ? "Stop sandbox" : "Stop and delete",
    kind: box.delete_when === undefined ? "primary" : "danger",
    command: commandLines.sandboxAction("stop", box.sandbox_id),
    ...needs(box, "RUNNING", "running"),
  }),
  run: async (call, _form, id) => {
    const response = await call({ method: "POST", path: "/stop", body: "{}" });
    const { status } = (await response.json()) as SandboxInfo;
    return {
      path: sandboxPath(id),
      notice: status === "STOPPED" ? "sandbox-stopped" : "sandbox-deleted",
    };
  },
});

const move = defineAction({
  name: "move",
  role: "use",
  link: ({ status }) => (status === "STARTING" ? undefined : { text: "Move", kind: "" }),
  notices: {
    "sandbox-moved": "The sandbox was moved.",
  },
  text: (box, nodes) => ({
    title: `Move ${sandboxName(box)} to another node?`,
    effects: [
      `It leaves ${box.node_id} with its id, processes, files and volumes.`,
      "Requests wait during the switch. After a failure it stays where it is.",
    ],
    verb: "Move",
    command: commandLines.sandboxAction("move", box.sandbox_id),
    ...targetField(nodes, box.node_id),
  }),
  run: async (call, form, id) => {
    await call({ method: "POST", path: "/move", body: moveBody(form) });
    return { path: sandboxPath(id), notice: "sandbox-moved" };
  },
});

/** In the order of their links. */
export const SANDBOX_ACTIONS: readonly SandboxAction[] = [
  pause,
  resume,
  stop,
  start,
  timeout,
  resize,
  move,
  fork,
  remove,
];

const NOTICES = new Map(SANDBOX_ACTIONS.flatMap(({ notices }) => Object.entries(notices)));

export const sandboxNoticeText = (code = ""): string | undefined => NOTICES.get(code);
