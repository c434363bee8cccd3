/** Pages and forms about webhooks. */
import type { Hono } from "hono";
import {
  AppError,
  changeWebhookSchema,
  createWebhookSchema,
  reaches,
  shellWord,
  type WebhookService,
} from "../../domain/index.ts";
import { commandLines } from "../models/command-lines.ts";
import { FORMATS, type Input } from "../models/inputs.ts";
import { sentence } from "../models/templates.ts";
import type { NoticeCode } from "../models/notices.ts";
import type { Confirmation } from "../pages/confirm.ts";
import {
  WEBHOOKS,
  WEBHOOK_COLUMNS,
  webhookPage,
  webhookPath,
  webhookSecretPage,
  webhookStatus,
  webhooksPage,
} from "../pages/webhooks.ts";
import { actOrAgain, showConfirmation, withNotice } from "./actions.ts";
import { pagePath } from "./addresses.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import { registerForm } from "./forms.ts";
import { createSubmissions } from "./submissions.ts";
import { takeListPage } from "../models/paging.ts";

/**
 * As in the API, the role write suffices only for a project's own webhooks.
 * @throws AppError forbidden, webhook_not_found
 */
function visitorWebhooks({ webhooksOf }: Ui, c: UiContext): WebhookService {
  const { required, caller } = c.get("access");
  const need = caller?.project === undefined ? "admin" : "write";
  if (required && !reaches(caller?.role, need)) {
    throw new AppError("forbidden", `webhooks need the role ${need}`);
  }
  if (webhooksOf !== undefined) return webhooksOf(caller?.project);
  throw new AppError("webhook_not_found", "this server has no webhooks");
}

const nameIn = (c: UiContext): string => c.req.param("name") ?? "";

const SETTINGS: readonly Input[] = [
  {
    name: "events",
    label: "Events",
    hint: "One per line, such as template.ready or sandbox.*; default: all",
    kind: "lines",
    flag: "--event",
  },
  {
    name: "attempts",
    label: "Attempts",
    hint: "Until an event is dropped; the default lasts a day",
    format: FORMATS.count,
    flag: "--attempts",
  },
];

export function registerWebhooks(app: Hono<UiEnv>, ui: Ui): void {
  const { clock } = ui;
  app.get("/webhooks", async (c) => {
    const { items, unanswered } = await visitorWebhooks(ui, c).list();
    const list = takeListPage(
      items,
      pagePath(c),
      (webhook) => [webhook.name, webhook.origin, ...webhook.events],
      {
        columns: WEBHOOK_COLUMNS,
      },
    );
    return ui.show(c, {
      title: "Webhooks",
      tone: "idle",
      section: "webhooks",
      path: list.path,
      jsonUrl: "/v1/webhooks",
      command: commandLines.of("webhook", "list"),
      body: webhooksPage(list, unanswered, clock.now()),
    });
  });
  app.get("/webhooks/:name", async (c) => {
    const hook = await visitorWebhooks(ui, c).info(nameIn(c));
    const jsonUrl = `/v1/webhooks/${encodeURIComponent(hook.name)}`;
    return ui.show(c, {
      title: `${webhookStatus(hook).word}: webhook ${hook.name}`,
      tone: webhookStatus(hook).tone,
      section: "webhooks",
      path: webhookPath(hook.name),
      jsonUrl,
      command: commandLines.of("webhook", "info", hook.name),
      body: webhookPage(hook, clock.now()),
    });
  });
  registerForms(app, ui);
  registerActions(app, ui);
}

function registerForms(app: Hono<UiEnv>, ui: Ui): void {
  registerForm(app, ui, {
    path: "/new-webhook",
    section: "webhooks",
    schema: createWebhookSchema,
    describe: () => ({
      title: "New webhook",
      lead: "Its secret is generated, and shown once.",
      back: WEBHOOKS,
      verb: "Create webhook",
      command: "webhook create",
      inputs: [
        {
          name: "name",
          label: "Name",
          hint: "In lists, metrics and the audit trail",
          required: true,
          flag: "",
        },
        {
          name: "url",
          label: "URL",
          hint: "Such as https://ci.example.com/hooks",
          required: true,
          flag: "",
        },
        ...SETTINGS,
      ],
    }),
    async submit(request, context, c) {
      c.set("subject", request.name);
      const made = await visitorWebhooks(ui, c).create(request, context);
      return {
        title: "The webhook was created",
        tone: "ok",
        section: "webhooks",
        path: webhookPath(made.name),
        body: webhookSecretPage(made, made.secret ?? ""),
      };
    },
  });
  registerForm(app, ui, {
    path: "/webhooks/:name/edit",
    section: "webhooks",
    schema: changeWebhookSchema,
    async describe(c) {
      const { name, origin, events, attempts } = await visitorWebhooks(ui, c).info(nameIn(c));
      return {
        title: `Edit webhook ${name}`,
        lead: "A blank field stays as it is. Waiting events are tried at once.",
        back: { href: webhookPath(name), text: name },
        verb: "Save webhook",
        command: `webhook update ${shellWord(name)}`,
        inputs: [
          { name: "url", label: "URL", hint: `Now at ${origin}`, flag: "--url" },
          {
            name: "secret",
            label: "Secret",
            hint: "whsec_ and base64; the previous one also signs for a day",
            kind: "password",
          },
          ...SETTINGS,
        ],
        initial: { events: events.join("\n"), attempts: String(attempts) },
      };
    },
    async submit(request, _context, c) {
      await visitorWebhooks(ui, c).change(nameIn(c), request);
      return withNotice(webhookPath(nameIn(c)), "webhook-saved");
    },
  });
}

interface WebhookAction extends Pick<Confirmation, "verb" | "kind" | "effects"> {
  readonly title: (name: string) => string;
  readonly run: (webhooks: WebhookService, name: string) => Promise<[string, NoticeCode]>;
}

/** By the last part of the address, which is also the command. */
const ACTIONS: Readonly<Record<string, WebhookAction>> = {
  test: {
    title: (name) => `Test webhook ${name}?`,
    effects: ["This node sends the event webhook.test, once."],
    verb: "Send test event",
    kind: "primary",
    async run(webhooks, name) {
      const { delivered, error = "no reason was given" } = await webhooks.test(name);
      if (delivered) return [webhookPath(name), "webhook-tested"];
      throw new AppError("wrong_status", `the test event was not delivered: ${error}`);
    },
  },
  retry: {
    title: (name) => `Retry the events of ${name} now?`,
    effects: ["The waiting events are sent without their backoff."],
    verb: "Retry now",
    kind: "primary",
    async run(webhooks, name) {
      await webhooks.change(name, {});
      return [webhookPath(name), "webhook-retried"];
    },
  },
  delete: {
    title: (name) => `Delete webhook ${name}?`,
    effects: ["The events that wait for it are dropped."],
    verb: "Delete webhook",
    kind: "danger",
    async run(webhooks, name) {
      await webhooks.remove(name);
      return [WEBHOOKS.href, "webhook-deleted"];
    },
  },
};

function registerActions(app: Hono<UiEnv>, ui: Ui): void {
  const submissions = createSubmissions<string>();
  for (const [command, { title, run, ...words }] of Object.entries(ACTIONS)) {
    const show = async (c: UiContext, problem?: string) => {
      const { name } = await visitorWebhooks(ui, c).info(nameIn(c));
      const what: Confirmation = {
        ...words,
        title: title(name),
        action: webhookPath(name, `/${command}`),
        command: commandLines.of("webhook", command, name),
        back: webhookPath(name),
        problem,
      };
      return showConfirmation(ui, c, "webhooks", what, problem === undefined ? 200 : 409);
    };
    app.get(`/webhooks/:name/${command}`, (c) => show(c));
    app.post(`/webhooks/:name/${command}`, (c) =>
      actOrAgain(
        c,
        submissions,
        async () => withNotice(...(await run(visitorWebhooks(ui, c), nameIn(c)))),
        (error) => (error.code === "wrong_status" ? show(c, sentence(error.message)) : undefined),
      ),
    );
  }
}
