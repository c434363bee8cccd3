/** The form that starts a sandbox with options. */
import type { Hono } from "hono";
import {
  isUnknownTemplate,
  nameWithin,
  qualifiedName,
  runSandboxSchema,
} from "../../domain/index.ts";
import { runInputs, runOptions } from "../models/run-form.ts";
import { sandboxPath } from "../models/sandboxes.ts";
import { withNotice } from "./actions.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import { registerForm } from "./forms.ts";
import { runImage } from "./run-image.ts";
import { callApi } from "./sandbox-calls.ts";

const MAX_SUGGESTIONS = 200;

export function registerRun(app: Hono<UiEnv>, ui: Ui): void {
  const { services } = ui;
  const suggest = (c: UiContext) => {
    const own = c.get("access").caller?.project;
    return services.templates
      .list({ kind: "template", limit: MAX_SUGGESTIONS })
      .items.filter(({ status }) => status === "READY" || status === "PARTIALLY_READY")
      .map((template) => {
        const { display_name: name, project, template_id } = template;
        // A project gets the names of other projects' templates already qualified.
        const full = name.includes("/") ? name : qualifiedName(project, name);
        return [name === "" ? template_id : nameWithin(own, full), template] as const;
      });
  };
  const suggestNetworks = (c: UiContext) =>
    services.networks
      .list()
      .filter(({ project }) => project === c.get("access").caller?.project)
      .slice(0, MAX_SUGGESTIONS);
  registerForm(app, ui, {
    path: "/run",
    section: "sandboxes",
    schema: runSandboxSchema,
    describe: (c) => ({
      title: "New sandbox",
      lead: "Only the image or template is required.",
      back: { href: "/ui/sandboxes", text: "Sandboxes" },
      verb: "Run sandbox",
      // -i keeps an image whose command is a shell from ending at once.
      command: "run -d -i -P",
      inputs: runInputs(suggest(c), services.nodes.list()),
      folded: runOptions(suggestNetworks(c)),
      initial: { template_id: c.req.query("template") },
    }),
    async submit(request, context, c) {
      const { sandbox_id, main } = await services.sandboxes
        .run(request, context)
        .catch((error: unknown) => {
          if (!isUnknownTemplate(error) || /^(tpl|snap)-/.test(request.template_id)) throw error;
          return runImage(ui, request, context);
        });
      if (main?.pending === true)
        await callApi(ui, c, sandbox_id, { method: "POST", path: "/start", body: "{}" });
      return withNotice(sandboxPath(sandbox_id), "sandbox-started");
    },
  });
}
