/** Forms that take, restore, deliver and delete snapshots. */
import type { Hono } from "hono";
import {
  AppError,
  createSnapshotSchema,
  errorText,
  isAppError,
  snapshotCopiesSchema,
  withTimeLimit,
} from "../../domain/index.ts";
import type { SandboxInfo } from "../../domain/index.ts";
import { act, showConfirmation, protectionBlock, withNotice } from "./actions.ts";
import { commandLines } from "../models/command-lines.ts";
import type { Ui, UiEnv } from "./context.ts";
import { deliverFields } from "../pages/deliver.ts";
import {
  createEffects,
  deletionPlan,
  deliveryPlan,
  readDelivery,
  rollbackPlan,
  snapshotName,
} from "../models/snapshots.ts";
import { copiesInput, toRequest, type Input } from "../models/inputs.ts";
import { findObstacle } from "../models/sandbox-obstacles.ts";
import { sandboxName, sandboxPath } from "../models/sandboxes.ts";
import { registerForm } from "./forms.ts";
import { fetchSandbox } from "./sandbox-calls.ts";
import { findLineage } from "./snapshots.ts";
import { createSubmissions, type Submissions } from "./submissions.ts";
import { guardText } from "../models/templates.ts";
import { createNames } from "../models/lookups.ts";

/** After this time the browser is redirected, and the operation continues. */
const WAIT_MS = 4_000;
const NAME: Input = {
  name: "display_name",
  label: "Name, if you like",
  hint: "It can be used instead of the id",
  flag: "--name",
};
const COPIES = copiesInput("Nodes that hold it, with its own. Lost copies are replaced");

export function registerSnapshotActions(app: Hono<UiEnv>, ui: Ui): void {
  const submissions = createSubmissions<string>();
  registerCreate(app, ui, submissions);
  registerRollback(app, ui, submissions);
  registerDeliver(app, ui, submissions);
  registerCopies(app, ui);
  registerDelete(app, ui, submissions);
}

/**
 * Waits briefly, and returns the address of the result, or the one that shows the progress.
 * @throws AppError the operation's error, if it fails in time
 */
async function redirectWhenDone<T>(
  { clock, log }: Ui,
  operation: Promise<T>,
  done: (result: T) => string,
  meanwhile: string,
): Promise<string> {
  const ended = await withTimeLimit(operation, { clock, ms: WAIT_MS });
  if (ended !== undefined) return done(ended);
  operation.catch((error: unknown) =>
    log.warn("a snapshot operation failed after the response was sent", {
      error: errorText(error),
    }),
  );
  return meanwhile;
}

/** Address of the filtered list, to which a notice can be added. */
const snapshotListPath = (sandbox: string): string =>
  `/ui/snapshots?${new URLSearchParams({ sandbox_id: sandbox, notice: "snapshot-goes-on" }).toString()}`;

function registerCreate(app: Hono<UiEnv>, ui: Ui, submissions: Submissions<string>): void {
  const { services } = ui;
  app.get("/sandboxes/:id/snapshot", async (c) => {
    const box = await fetchSandbox(ui, c);
    return showConfirmation(ui, c, "snapshots", {
      title: `Take a snapshot of ${sandboxName(box)}?`,
      effects: createEffects(box),
      action: `/ui/sandboxes/${box.sandbox_id}/snapshot`,
      verb: "Take snapshot",
      kind: "primary",
      command: commandLines.createSnapshot(box.sandbox_id, ""),
      back: sandboxPath(box.sandbox_id),
      inputs: [NAME, COPIES],
      blocked:
        findObstacle("snapshot", box, services.nodes.list()) ??
        (box.status === "RUNNING" ? undefined : "The sandbox is not running."),
    });
  });
  app.post("/sandboxes/:id/snapshot", (c) =>
    act(c, submissions, (form, context) => {
      const id = c.req.param("id");
      const name = (form["display_name"] ?? "").trim();
      const named = name === "" ? {} : { display_name: name };
      const request = { ...named, ...toRequest([COPIES], form, createSnapshotSchema) };
      return redirectWhenDone(
        ui,
        services.snapshots.create(id, request, context),
        (done) => withNotice(`/ui/snapshots/${done.snapshot_id}`, "snapshot-taken"),
        snapshotListPath(id),
      );
    }),
  );
}

function registerRollback(app: Hono<UiEnv>, ui: Ui, submissions: Submissions<string>): void {
  const { services } = ui;
  const findBox = (id: string): SandboxInfo | undefined => {
    try {
      return services.sandboxes.get(id);
    } catch (error) {
      if (isAppError(error)) return undefined;
      throw error;
    }
  };
  app.get("/snapshots/:id/rollback", (c) => {
    const snapshot = services.snapshots.get(c.req.param("id"));
    const { snapshot_id: id, origin_sandbox_id: sandbox } = snapshot;
    const names = createNames(services);
    const { effects, blocked } = rollbackPlan(snapshot, findBox(sandbox), services.nodeId, names);
    return showConfirmation(ui, c, "snapshots", {
      title: `Roll ${names.sandbox(sandbox)} back?`,
      effects,
      action: `/ui/snapshots/${id}/rollback`,
      verb: "Roll back",
      kind: "danger",
      command: commandLines.rollback(sandbox, id),
      back: `/ui/snapshots/${id}`,
      ...(blocked === undefined ? {} : { blocked }),
    });
  });
  app.post("/snapshots/:id/rollback", (c) =>
    act(c, submissions, (_form, context) => {
      const { snapshot_id: id, origin_sandbox_id: sandbox } = services.snapshots.get(
        c.req.param("id"),
      );
      return redirectWhenDone(
        ui,
        services.snapshots.rollback(sandbox, { snapshot_id: id }, context),
        () => withNotice(`/ui/snapshots/${id}`, "sandbox-rolled-back"),
        snapshotListPath(sandbox),
      );
    }),
  );
}

function registerDeliver(app: Hono<UiEnv>, ui: Ui, submissions: Submissions<string>): void {
  const { services } = ui;
  app.get("/snapshots/:id/deliver", (c) => {
    const snapshot = services.snapshots.get(c.req.param("id"));
    const id = snapshot.snapshot_id;
    const { effects, blocked, choices } = deliveryPlan(snapshot, services.nodes.list());
    return showConfirmation(ui, c, "snapshots", {
      title: `Deliver ${snapshotName(snapshot)} to other nodes?`,
      effects,
      action: `/ui/snapshots/${id}/deliver`,
      verb: "Deliver",
      kind: "primary",
      command: commandLines.deliverSnapshot(id),
      back: `/ui/snapshots/${id}`,
      fields: deliverFields(choices),
      ...(blocked === undefined ? {} : { blocked }),
    });
  });
  app.post("/snapshots/:id/deliver", (c) =>
    act(c, submissions, (form, context) => {
      const id = c.req.param("id");
      const nodes = readDelivery(form);
      if (nodes.length === 0) {
        throw new AppError("invalid_request", "no node is selected: go back and choose one");
      }
      return redirectWhenDone(
        ui,
        services.snapshots.deliver(id, { nodes }, context),
        () => withNotice(`/ui/snapshots/${id}`, "snapshot-delivered"),
        withNotice(`/ui/snapshots/${id}`, "snapshot-delivering"),
      );
    }),
  );
}

function registerCopies(app: Hono<UiEnv>, ui: Ui): void {
  const { services } = ui;
  registerForm(app, ui, {
    path: "/snapshots/:id/copies",
    section: "snapshots",
    schema: snapshotCopiesSchema,
    describe(c) {
      const snapshot = services.snapshots.get(c.req.param("id") ?? "");
      const { snapshot_id: id, copies = 2 } = snapshot;
      return {
        title: `Copies of ${snapshotName(snapshot)}`,
        lead: "A lower number removes no copy: nodes keep the snapshot until it is deleted.",
        back: { href: `/ui/snapshots/${id}`, text: snapshotName(snapshot) },
        verb: "Save",
        command: `snapshot copies ${id}`,
        inputs: [{ ...COPIES, required: true, flag: "" }],
        initial: { copies: String(copies) },
      };
    },
    submit(request, context, c) {
      const id = c.req.param("id") ?? "";
      const page = withNotice(`/ui/snapshots/${id}`, "copies-saved");
      return redirectWhenDone(
        ui,
        services.snapshots.setCopies(id, request, context),
        () => page,
        page,
      );
    },
  });
}

function registerDelete(app: Hono<UiEnv>, ui: Ui, submissions: Submissions<string>): void {
  const { services } = ui;
  app.get("/snapshots/:id/delete", async (c) => {
    const snapshot = services.snapshots.get(c.req.param("id"));
    const id = snapshot.snapshot_id;
    const children = findLineage(services, id).filter((entry) => entry.parent_id === id);
    const guard = guardText(snapshot);
    const refs = await services.refs.list(id);
    const { effects, blocked } = deletionPlan(snapshot, refs, children, createNames(services));
    return showConfirmation(ui, c, "snapshots", {
      title: `Delete snapshot ${snapshotName(snapshot)}?`,
      effects,
      action: `/ui/snapshots/${id}/delete`,
      verb: "Delete snapshot",
      kind: "danger",
      command: commandLines.deleteSnapshot(id),
      back: `/ui/snapshots/${id}`,
      ...(blocked === undefined ? {} : { blocked }),
      ...(guard === undefined ? {} : protectionBlock(id, guard)),
    });
  });
  app.post("/snapshots/:id/delete", (c) =>
    act(c, submissions, (_form, context) =>
      redirectWhenDone(
        ui,
        services.snapshots.delete(c.req.param("id"), {}, context),
        () => withNotice("/ui/snapshots", "snapshot-deleted"),
        withNotice("/ui/snapshots", "snapshot-goes-on"),
      ),
    ),
  );
}
