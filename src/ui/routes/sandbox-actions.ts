/** Forms that stop, pause, resume and copy a sandbox, and change its end. */
import type { Hono } from "hono";
import { AppError, MAX_FORKS } from "../../domain/index.ts";
import type { ForkedSandbox, SandboxInfo } from "../../domain/index.ts";
import { html, join, type Html } from "../frame/html.ts";
import { commandLines } from "../models/command-lines.ts";
import { TIMES, hasEnded, sandboxName, sandboxPath, sandboxSentence } from "../models/sandboxes.ts";
import type { Confirmation } from "../pages/confirm.ts";
import { act, ask, withNotice, type FormBody } from "./actions.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import { boxOf, callApi } from "./sandbox-calls.ts";
import { createSubmissions, type Submissions } from "./submissions.ts";

type Words = Pick<Confirmation, "title" | "effects" | "verb" | "command"> &
  Partial<Pick<Confirmation, "kind" | "fields" | "blocked">>;

interface Action {
  /** Last part of the address. */
  readonly name: string;
  readonly words: (box: SandboxInfo) => Words;
  /** Returns the address of the result. */
  readonly run: (
    call: (request: Parameters<typeof callApi>[3]) => Promise<Response>,
    form: FormBody,
    id: string,
  ) => Promise<string>;
}

const needs = (box: SandboxInfo, status: SandboxInfo["status"], word: string) =>
  box.status === status ? {} : { blocked: `The sandbox is not ${word}.` };

const stop: Action = {
  name: "stop",
  words: (box) => ({
    title: `${hasEnded(box) ? "Delete" : "Stop"} sandbox ${sandboxName(box)}?`,
    effects: hasEnded(box)
      ? ["Its disk is deleted. Its log and the reason of its end stay for a day."]
      : ["Its guest ends at once, and its data is lost. The template stays."],
    verb: hasEnded(box) ? "Delete sandbox" : "Stop sandbox",
    kind: "danger",
    command: commandLines.deleteSandbox(box.sandbox_id),
    ...(box.status === "DELETED" ? { blocked: "It has already been deleted." } : {}),
  }),
  run: async (call) => {
    await call({ method: "DELETE" });
    return withNotice("/ui/sandboxes", "sandbox-stopped");
  },
};

const pause: Action = {
  name: "pause",
  words: (box) => ({
    title: `Pause ${sandboxName(box)}?`,
    effects: [
      "Its memory is saved on the disk of its node, and its process ends.",
      "When it is resumed, it continues where it was paused. Connections from outside are cut.",
    ],
    verb: "Pause",
    command: commandLines.pauseSandbox(box.sandbox_id),
    ...needs(box, "RUNNING", "running"),
  }),
  run: async (call, _form, id) => {
    await call({ method: "POST", path: "/pause" });
    return withNotice(sandboxPath(id), "sandbox-paused");
  },
};

const resume: Action = {
  name: "resume",
  words: (box) => ({
    title: `Resume ${sandboxName(box)}?`,
    effects: ["It continues where it was paused. Its timeout starts again."],
    verb: "Resume",
    command: commandLines.resumeSandbox(box.sandbox_id),
    ...needs(box, "PAUSED", "paused"),
  }),
  run: async (call, _form, id) => {
    await call({ method: "POST", path: "/resume", body: "{}" });
    return withNotice(sandboxPath(id), "sandbox-resumed");
  },
};

const countField = html`<div class="field">
  <label for="fork-count">Copies</label
  ><input
    id="fork-count"
    name="count"
    type="number"
    min="1"
    max="${MAX_FORKS}"
    value="1"
    required
  />
</div>`;

const fork: Action = {
  name: "fork",
  words: (box) => ({
    title: `Start copies of ${sandboxName(box)}?`,
    effects: [
      "Each copy has its memory, disk, labels and environment, and an id of its own.",
      "The original is paused for a moment.",
    ],
    verb: "Start copies",
    command: commandLines.forkSandbox(box.sandbox_id),
    fields: countField,
    ...needs(box, "RUNNING", "running"),
  }),
  run: async (call, form) => {
    const body = JSON.stringify({ count: Number(form["count"] ?? "1") });
    const answer = await call({ method: "POST", path: "/fork", body });
    const { items } = (await answer.json()) as { items: readonly ForkedSandbox[] };
    const [first, ...more] = items.flatMap(({ sandbox }) => sandbox ?? []);
    if (first === undefined) {
      const detail = items[0]?.error?.detail ?? "no reason was given";
      throw new AppError("restore_failed", `no copy has started: ${detail}`);
    }
    if (items.length === 1) return withNotice(sandboxPath(first.sandbox_id), "sandbox-started");
    const isWhole = more.length + 1 === items.length;
    return withNotice("/ui/sandboxes", isWhole ? "sandbox-forked" : "sandbox-partly-forked");
  },
};

const timeField: Html = html`<div class="field">
  <label for="box-time">Time from now</label
  ><select id="box-time" name="time">
    ${join(TIMES.map(([value, words]) => html`<option value="${value}">${words}</option>`))}
  </select>
</div>`;

const timeout: Action = {
  name: "timeout",
  words: (box) => ({
    title: `When does ${sandboxName(box)} end?`,
    effects: [sandboxSentence(box)],
    verb: "Set its end",
    command: commandLines.sandboxTimeout(box.sandbox_id, "1h"),
    fields: timeField,
    ...needs(box, "RUNNING", "running"),
  }),
  run: async (call, form, id) => {
    const found = TIMES.find(([value]) => value === form["time"]);
    if (found === undefined) throw new AppError("invalid_request", "choose one of the times");
    const body = JSON.stringify({ timeout_s: found[2] });
    await call({ method: "PUT", path: "/timeout", body });
    return withNotice(sandboxPath(id), "sandbox-end-changed");
  },
};

export function registerSandboxActions(app: Hono<UiEnv>, ui: Ui): void {
  const submissions = createSubmissions<string>();
  for (const action of [stop, pause, resume, fork, timeout]) register(app, ui, submissions, action);
}

function register(
  app: Hono<UiEnv>,
  ui: Ui,
  submissions: Submissions<string>,
  { name, words, run }: Action,
): void {
  app.get(`/sandboxes/:id/${name}`, async (c: UiContext) => {
    const box = await boxOf(ui, c);
    const path = sandboxPath(box.sandbox_id);
    return ask(ui, c, "sandboxes", {
      kind: "primary",
      action: `${path}/${name}`,
      back: path,
      ...words(box),
    });
  });
  app.post(`/sandboxes/:id/${name}`, (c: UiContext) => {
    const id = c.req.param("id") ?? "";
    return act(c, submissions, (form) => run((request) => callApi(ui, c, id, request), form, id));
  });
}
