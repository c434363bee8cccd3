/** Forms of the cluster page: join tokens, reports of losses, removing and draining members. */
import type { Hono } from "hono";
import {
  contentsSummary,
  createTokenSchema,
  hasContents,
  isAppError,
  isReadyOnlyAt,
  lossSummary,
  removalCost,
} from "../../domain/index.ts";
import type { CreatedToken, TemplateInfo } from "../../domain/index.ts";
import { act, actOrAgain, showConfirmation, callContext, readForm, withNotice } from "./actions.ts";
import { removalEffects, tokenState } from "../models/cluster.ts";
import { commandLines } from "../models/command-lines.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import type { Confirmation } from "../pages/confirm.ts";
import { DRAIN_INPUT } from "../pages/move.ts";
import { lossFields } from "../pages/removal.ts";
import { newTokenPage, tokenMadePage, type TokenForm } from "../pages/tokens.ts";
import { createSubmissions, type Submissions } from "./submissions.ts";

const LISTED = 100;
/** Number of created tokens to remember, so that a double click creates only one. */
const TOKENS_KEPT = 8;

/** Registers the forms and their confirmation pages. */
export function registerClusterActions(app: Hono<UiEnv>, ui: Ui): void {
  const submissions = createSubmissions<string>();
  registerTokenForm(app, ui);
  registerRevoke(app, ui, submissions);
  registerAcknowledge(app, ui, submissions);
  registerRemove(app, ui, submissions);
  registerDrain(app, ui, submissions);
}

function registerTokenForm(app: Hono<UiEnv>, ui: Ui): void {
  const made = createSubmissions<CreatedToken>(TOKENS_KEPT);
  const show = (c: UiContext, values: TokenForm, problem = "") =>
    ui.show(
      c,
      {
        title: problem === "" ? "Create a join token" : "Not created: join token",
        tone: problem === "" ? "idle" : "bad",
        section: "cluster",
        path: "/ui/cluster/tokens/new",
        body: newTokenPage(ui.pageContext(c), ui.services.cluster.view(), values, problem),
      },
      problem === "" ? 200 : 422,
    );
  app.get("/cluster/tokens/new", (c) => show(c, { ttl_seconds: "3600", uses: "1" }));
  app.post("/cluster/tokens", async (c) => {
    const form = await readForm(c);
    const values = { ttl_seconds: form["ttl_seconds"] ?? "", uses: form["uses"] ?? "" };
    const parsed = createTokenSchema.safeParse({
      ttl_seconds: Number(values.ttl_seconds),
      uses: Number(values.uses),
    });
    if (!parsed.success) {
      return show(c, values, "Choose a lifetime, and a number of nodes from 1 to 1000.");
    }
    const key = submissionKey(c, form);
    let token: CreatedToken;
    try {
      token = await made.once(key, () =>
        ui.services.cluster.createJoinToken(parsed.data, callContext(c)),
      );
    } catch (error) {
      if (!isAppError(error) || error.code !== "no_quorum") throw error;
      return show(c, values, `The token could not be created: ${error.message}.`);
    }
    return ui.show(c, {
      title: "The token was created",
      tone: "ok",
      section: "cluster",
      path: "/ui/cluster",
      body: tokenMadePage(ui.services.cluster.view(), token, ui.clock.now()),
    });
  });
}

/** Identifies a form that was sent twice. */
export const submissionKey = (c: UiContext, form: Readonly<Record<string, string>>): string => {
  const sent = form["idempotency_key"] ?? "";
  return sent === "" ? "" : `${c.get("session").id} ${sent}`;
};

function registerRevoke(app: Hono<UiEnv>, ui: Ui, submissions: Submissions<string>): void {
  app.get("/cluster/tokens/:id/revoke", (c) => {
    const id = c.req.param("id");
    const token = ui.services.cluster.view().tokens.find((token) => token.token_id === id);
    const state = token === undefined ? undefined : tokenState(token, ui.clock.now());
    return showConfirmation(ui, c, "cluster", {
      title: `Revoke join token ${id.slice(0, 8)}?`,
      effects: [
        "No node can join with it any more. Nodes that joined with it stay members.",
        ...(state === undefined
          ? []
          : [`Now: ${state.state.word.toLowerCase()}, expires ${state.left}.`]),
      ],
      action: `/ui/cluster/tokens/${encodeURIComponent(id)}/revoke`,
      verb: "Revoke token",
      kind: "danger",
      command: commandLines.revokeToken(id),
      back: "/ui/cluster",
      ...(token === undefined ? { blocked: "The token does not exist." } : {}),
    });
  });
  app.post("/cluster/tokens/:id/revoke", (c) =>
    act(c, submissions, async (_form, context) => {
      await ui.services.cluster.revokeJoinToken(c.req.param("id"), context);
      return withNotice("/ui/cluster", "token-revoked");
    }),
  );
}

function registerAcknowledge(app: Hono<UiEnv>, ui: Ui, submissions: Submissions<string>): void {
  app.get("/cluster/losses/acknowledge", (c) => {
    const { losses = [] } = ui.services.cluster.view();
    return showConfirmation(ui, c, "cluster", {
      title: "Acknowledge the lost data?",
      effects: [
        ...losses.map((report) => `${lossSummary(report)}.`),
        "These reports and their alert end on all nodes. The audit trail keeps its rows.",
      ],
      action: "/ui/cluster/losses/acknowledge",
      verb: "Acknowledge",
      kind: "primary",
      command: commandLines.acknowledge(),
      back: "/ui/cluster",
      ...(losses.length === 0 ? { blocked: "No loss is reported." } : {}),
    });
  });
  app.post("/cluster/losses/acknowledge", (c) =>
    act(c, submissions, async (_form, context) => {
      await ui.services.cluster.acknowledgeLosses(context);
      return withNotice("/ui/cluster", "losses-acknowledged");
    }),
  );
}

/** Returns the templates that are ready only at a node. Views of all would take much memory. */
async function readyOnlyAt({ services, clock }: Ui, nodeId: string): Promise<TemplateInfo[]> {
  const all: TemplateInfo[] = [];
  let next: string | undefined;
  do {
    const page = services.templates.list({
      limit: LISTED,
      kind: "template",
      ...(next === undefined ? {} : { next_token: next }),
    });
    all.push(...page.items.filter((template) => isReadyOnlyAt(nodeId, template)));
    next = page.next_token;
    if (next !== undefined) await clock.sleep(0);
  } while (next !== undefined);
  return all;
}

function registerRemove(app: Hono<UiEnv>, ui: Ui, submissions: Submissions<string>): void {
  const { services } = ui;
  const show = async (c: UiContext, id: string, problem?: string) => {
    const view = services.cluster.view();
    const cost = removalCost(id, view, await readyOnlyAt(ui, id));
    const isMember = view.members.some(({ node_id }) => node_id === id);
    const copies = isMember ? await services.cluster.onlyCopies(id) : [];
    const contents = isMember
      ? await services.cluster.contents(id)
      : { sandboxes: [], volumes: [] };
    const what: Confirmation = {
      title: `Remove ${id} from the cluster?`,
      effects: removalEffects(id, view, cost),
      action: `/ui/cluster/members/${encodeURIComponent(id)}/remove`,
      verb: "Remove node",
      kind: "danger",
      command: commandLines.remove(id, copies.length > 0 || hasContents(contents)),
      back: "/ui/cluster",
      fields: lossFields(id, copies, contents),
      ...(cost.blocked === "" ? {} : { blocked: cost.blocked }),
      ...(problem === undefined ? {} : { problem }),
    };
    return showConfirmation(ui, c, "cluster", what, problem === undefined ? 200 : 409);
  };
  app.get("/cluster/members/:id/remove", (c) => show(c, c.req.param("id")));
  app.post("/cluster/members/:id/remove", (c) =>
    actOrAgain(
      c,
      submissions,
      async (form, context) => {
        const accept_data_loss = form["accept_data_loss"] === "on";
        await services.cluster.removeNode(c.req.param("id"), { accept_data_loss }, context);
        return withNotice("/ui/cluster", "node-removed");
      },
      (error) =>
        error.code === "data_would_be_lost"
          ? show(c, c.req.param("id"), "The node has data that exists nowhere else, see below.")
          : undefined,
    ),
  );
}

function registerDrain(app: Hono<UiEnv>, ui: Ui, submissions: Submissions<string>): void {
  for (const drained of [true, false]) {
    const verb = drained ? "drain" : "undrain";
    app.get(`/nodes/:id/${verb}`, async (c) => {
      const node = ui.services.nodes.get(c.req.param("id"));
      const remains = contentsSummary(await ui.services.cluster.contents(node.node_id));
      return showConfirmation(ui, c, "cluster", {
        title: drained ? `Drain ${node.node_id}?` : `End the drain of ${node.node_id}?`,
        effects: drained
          ? [
              "Other nodes take over its jobs, and it gets no new templates, sandboxes or volumes.",
              `It has ${remains}. Unless they are moved, they stay and continue.`,
            ]
          : ["It takes jobs, sandboxes and volumes again, and gets the templates that it lacks."],
        action: `/ui/nodes/${node.node_id}/${verb}`,
        verb: drained ? "Drain node" : "End drain",
        kind: drained ? "danger" : "primary",
        command: commandLines.drain(node.node_id, drained),
        back: "/ui/cluster",
        ...(drained ? { inputs: [DRAIN_INPUT] } : {}),
      });
    });
    app.post(`/nodes/:id/${verb}`, (c) =>
      act(c, submissions, async (form, context) => {
        if (drained && form["move"] === "on") {
          const { node_id } = ui.services.nodes.get(c.req.param("id"));
          await ui.services.cluster.evacuateNode(node_id, context);
          return withNotice(`/ui/nodes/${node_id}`, "node-evacuating");
        }
        await ui.services.cluster.drainNode(c.req.param("id"), drained, context);
        return withNotice("/ui/cluster", drained ? "node-drained" : "node-undrained");
      }),
    );
  }
}
