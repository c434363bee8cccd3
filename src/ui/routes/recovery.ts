/** Forms that give a sandbox or a volume of a lost node to another node. */
import type { Hono } from "hono";
import { AppError } from "../../domain/index.ts";
import { commandLines } from "../models/command-lines.ts";
import { act, callContext, showConfirmation, withNotice } from "./actions.ts";
import type { Ui, UiEnv } from "./context.ts";
import { createSubmissions } from "./submissions.ts";

const KINDS = [["volume", "volumes"]] as const;

export function registerRecovery(app: Hono<UiEnv>, ui: Ui): void {
  const submissions = createSubmissions<string>();
  for (const [kind, section] of KINDS) {
    const list = `/ui/${section}`;
    app.get(`/${section}/:id/recover`, (c) => {
      if (callContext(c).caller?.project !== undefined) {
        throw new AppError("forbidden", "only the cluster's operator knows whether a node is off");
      }
      const id = c.req.param("id");
      return showConfirmation(ui, c, section, {
        title: `Recover ${kind} ${id} from its last copy?`,
        effects: [
          "Make sure that its node is off: a sandbox may still be running there.",
          "Changes since the copy are missing. If the node returns, it keeps what it has under another name.",
        ],
        action: `${list}/${encodeURIComponent(id)}/recover`,
        verb: "Recover",
        kind: "danger",
        command: commandLines.of(kind, "recover", id, "--accept-data-loss"),
        back: list,
      });
    });
    app.post(`/${section}/:id/recover`, (c) =>
      act(c, submissions, async (_form, context) => {
        await ui.services[section].recover(c.req.param("id"), { accept_data_loss: true }, context);
        return withNotice(list, "recovered");
      }),
    );
  }
}
