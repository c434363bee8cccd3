/** The actions on webhooks. */
import { isDeepStrictEqual } from "node:util";
import {
  AppError,
  type CreatedWebhook,
  type WebhookInfo,
  type WebhookTest,
} from "../../domain/index.ts";
import { copyable, facts } from "../frame/bits.ts";
import { html } from "../frame/html.ts";
import { FORMATS, type Input } from "../models/inputs.ts";
import { type Action, type SubjectKind, noSubject } from "./action.ts";

export const webhookPath = ({ name }: { readonly name: string }): string =>
  `/ui/webhooks/${encodeURIComponent(name)}`;

export const WEBHOOK: SubjectKind<WebhookInfo> = {
  section: "webhooks",
  find: (visitor, name) => visitor.call({ route: "GET /v1/webhooks/{name}", params: { name } }),
  key: ({ name }) => name,
  name: ({ name }) => name,
  page: webhookPath,
};

const SETTINGS: readonly Input[] = [
  {
    name: "events",
    label: "Events",
    hint: "One per line, such as template.ready or sandbox.*; blank: all",
    kind: "lines",
  },
  {
    name: "attempts",
    label: "Attempts",
    hint: "Until an event is dropped; the default lasts a day",
    format: FORMATS.count,
  },
];

const create: Action<undefined, CreatedWebhook> = {
  on: noSubject("webhooks"),
  path: "/new-webhook",
  route: "POST /v1/webhooks",
  label: "New webhook",
  tone: "primary",
  isLong: true,
  describe: () => ({
    title: "New webhook",
    effects: ["Its secret is generated, and shown once."],
    verb: "Create webhook",
    inputs: [
      {
        name: "name",
        label: "Name",
        hint: "In lists, metrics and the audit trail",
        required: true,
      },
      { name: "url", label: "URL", hint: "Such as https://ci.example.com/hooks", required: true },
      ...SETTINGS,
    ],
  }),
  done: (made) => ({
    title: "The webhook was created",
    body: html`<p>The receiver checks signatures with this secret. It is shown here only.</p>
      <div id="made">
        ${facts([
          ["Secret", copyable(made.secret ?? "")],
          ["Name", made.name],
          ["Receiver", made.origin],
        ])}
      </div>
      <p class="next"><a class="btn" href="${webhookPath(made)}">Open the webhook</a></p>`,
  }),
};

const edit: Action<WebhookInfo> = {
  on: WEBHOOK,
  path: "/webhooks/:id/edit",
  route: "PUT /v1/webhooks/{name}",
  label: "Edit",
  isLong: true,
  describe: ({ name, origin, events, attempts }) => ({
    title: `Edit webhook ${name}`,
    effects: ["Waiting events are tried at once."],
    verb: "Save webhook",
    inputs: [
      { name: "url", label: "URL", hint: `Blank: it stays at ${origin}` },
      {
        name: "secret",
        label: "Secret",
        hint: "whsec_ and base64; blank: it stays. The previous secret also signs for a day",
        kind: "password",
      },
      ...SETTINGS.map((input) => ({ ...input, required: input.name === "attempts" })),
    ],
    initial: { events: events.join("\n"), attempts: String(attempts) },
  }),
  // A webhook of E2B's API refuses every request with events, even with its own.
  toRequest: ({ events, ...fields }, hook) => ({
    body: isDeepStrictEqual(events ?? [], hook.events)
      ? fields
      : { ...fields, events: events ?? ["*"] },
  }),
  done: () => "The webhook was saved.",
};

const test: Action<WebhookInfo, WebhookTest> = {
  on: WEBHOOK,
  path: "/webhooks/:id/test",
  route: "POST /v1/webhooks/{name}/test",
  label: "Test",
  describe: ({ name }) => ({
    title: `Test webhook ${name}?`,
    effects: ["This node sends the event webhook.test, once."],
    verb: "Send test event",
  }),
  done({ delivered, error = "no reason was given" }, { origin }) {
    if (delivered) return "The test event was delivered.";
    const hint = `Check that this node reaches ${origin}, and that the receiver responds with 2xx.`;
    throw new AppError("wrong_status", `the test event was not delivered: ${error}`, {
      meta: { hint },
    });
  },
};

const retry: Action<WebhookInfo> = {
  on: WEBHOOK,
  path: "/webhooks/:id/retry",
  route: "POST /v1/webhooks/{name}/retry",
  label: "Retry now",
  findObstacle: ({ failing }) => (failing === 0 ? "no event waits for a retry" : undefined),
  describe: ({ name }) => ({
    title: `Retry the events of ${name} now?`,
    effects: ["The waiting events are sent without their backoff."],
  }),
  done: () => "The retry was started.",
};

const remove: Action<WebhookInfo> = {
  on: WEBHOOK,
  path: "/webhooks/:id/delete",
  route: "DELETE /v1/webhooks/{name}",
  label: "Delete",
  tone: "danger",
  describe: ({ name }) => ({
    title: `Delete webhook ${name}?`,
    effects: ["The events that wait for it are dropped."],
    verb: "Delete webhook",
  }),
  done: () => ({ notice: "The webhook was deleted.", path: "/ui/webhooks" }),
};

export const WEBHOOK_ACTIONS = { create, test, retry, edit, remove };
