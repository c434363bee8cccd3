/** Serves the form of each action on a sandbox, and runs the action. */
import type { Hono } from "hono";
import { findObstacle } from "../models/sandbox-obstacles.ts";
import { sandboxPath } from "../models/sandboxes.ts";
import { sentence } from "../models/templates.ts";
import { SANDBOX_ACTIONS, type SandboxAction } from "../pages/sandbox-actions.ts";
import { actOrAgain, showConfirmation } from "./actions.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import { fetchLastKnownSandbox, fetchSandbox, callApi } from "./sandbox-calls.ts";
import { createSubmissions, type Submissions } from "./submissions.ts";

export function registerSandboxActions(app: Hono<UiEnv>, ui: Ui): void {
  const submissions = createSubmissions<string>();
  for (const action of SANDBOX_ACTIONS) register(app, ui, submissions, action);
}

function register(
  app: Hono<UiEnv>,
  ui: Ui,
  submissions: Submissions<string>,
  { name, text, run }: SandboxAction,
): void {
  const show = async (c: UiContext, problem?: string) => {
    const box = await (name === "delete" ? fetchLastKnownSandbox : fetchSandbox)(ui, c);
    const path = sandboxPath(box.sandbox_id);
    const what = {
      kind: "primary",
      action: `${path}/${name}`,
      back: box.unreachable === true ? "/ui/sandboxes" : path,
      problem,
    } as const;
    const nodes = ui.services.nodes.list();
    const project = ui.services.projects.list().find((project) => project.name === box.project);
    const described = text(box, nodes, project ?? {});
    const words = { ...described, blocked: findObstacle(name, box, nodes) ?? described.blocked };
    return showConfirmation(ui, c, "sandboxes", { ...what, ...words }, problem ? 422 : 200);
  };
  app.get(`/sandboxes/:id/${name}`, (c: UiContext) => show(c));
  app.post(`/sandboxes/:id/${name}`, (c: UiContext) => {
    const id = c.req.param("id") ?? "";
    return actOrAgain(
      c,
      submissions,
      async (form) => {
        const { path, notice } = await run((request) => callApi(ui, c, id, request), form, id);
        return `${path}?notice=${notice}`;
      },
      (error) => (error.code === "invalid_request" ? show(c, sentence(error.message)) : undefined),
    );
  });
}
