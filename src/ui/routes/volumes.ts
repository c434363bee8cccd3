/** Pages and forms about volumes. */
import type { Hono } from "hono";
import { ANY_NODE, createVolumeSchema } from "../../domain/index.ts";
import { count, formatSize } from "../frame/format.ts";
import { commandLines } from "../models/command-lines.ts";
import { FORMATS } from "../models/inputs.ts";
import { nodeChoices } from "../models/run-form.ts";
import { moveBody, targetField } from "../pages/move.ts";
import {
  VOLUME_COLUMNS,
  unlessUsed,
  volumeKey,
  volumePath,
  volumesPage,
} from "../pages/volumes.ts";
import { act, showConfirmation, withNotice } from "./actions.ts";
import { pagePath } from "./addresses.ts";
import type { Ui, UiEnv } from "./context.ts";
import { registerForm } from "./forms.ts";
import { callApi } from "./sandbox-calls.ts";
import { createSubmissions } from "./submissions.ts";
import { COPIES, registerVolumeChanges } from "./volume-changes.ts";
import { takeListPage } from "../models/paging.ts";
import { createNames } from "../models/lookups.ts";

const LIST = "/ui/volumes";

export function registerVolumes(app: Hono<UiEnv>, ui: Ui): void {
  const { services, clock } = ui;
  const submissions = createSubmissions<string>();
  registerVolumeChanges(app, ui);
  app.get("/volumes", async (c) => {
    const { items, unanswered } = await services.volumes.list();
    const list = takeListPage(items, pagePath(c), (volume) => [volumeKey(volume), volume.node_id], {
      columns: VOLUME_COLUMNS,
    });
    return ui.show(c, {
      title: "Volumes",
      tone: "idle",
      section: "volumes",
      path: list.path,
      jsonUrl: "/v1/volumes",
      command: commandLines.of("volume", "list"),
      body: volumesPage(
        list,
        unanswered,
        createNames(services),
        clock.now(),
        services.nodes.list().length > 1,
      ),
    });
  });
  registerForm(app, ui, {
    path: "/new-volume",
    section: "volumes",
    schema: createVolumeSchema,
    describe: () => ({
      title: "New volume",
      lead: "An empty disk on one node. Sandboxes that use it start there.",
      back: { href: LIST, text: "Volumes" },
      verb: "Create volume",
      command: "volume create",
      inputs: [
        {
          name: "name",
          label: "Name",
          hint: "Lower-case letters, digits and dashes",
          required: true,
          flag: "",
        },
        {
          name: "size_bytes",
          label: "Size",
          hint: "Default: 10Gi, or less under a small quota. It takes space only as it is filled",
          format: FORMATS.volumeSize,
          flag: "--size",
        },
        {
          name: "node",
          label: "Node",
          hint: "The node that keeps it",
          kind: "select",
          options: [
            ["", "This node if it can"],
            [ANY_NODE, "The node with the most free space"],
            ...nodeChoices(services.nodes.list()),
          ],
          flag: "--node",
        },
        COPIES,
      ],
    }),
    async submit(request, context, c) {
      c.set("subject", request.name);
      await services.volumes.create(request, context);
      return withNotice(LIST, "volume-created");
    },
  });
  app.get("/volumes/:name/move", async (c) => {
    const volume = await services.volumes.get(c.req.param("name"));
    return showConfirmation(ui, c, "volumes", {
      title: `Move volume ${volumeKey(volume)} to another node?`,
      effects: [
        `${formatSize(volume.used_bytes)} leave ${volume.node_id}. After a failure the volume stays there.`,
        "A volume that a sandbox has moves only with that sandbox.",
      ],
      action: volumePath(volume, "/move"),
      verb: "Move",
      kind: "primary",
      command: commandLines.of("volume", "move", volumeKey(volume)),
      back: LIST,
      ...targetField(services.nodes.list(), volume.node_id),
      ...unlessUsed(volume, createNames(services)),
    });
  });
  app.post("/volumes/:name/move", (c) =>
    act(c, submissions, async (form) => {
      const call = { collection: "volumes", method: "POST", path: "/move" } as const;
      await callApi(ui, c, c.req.param("name"), { ...call, body: moveBody(form) });
      return withNotice(LIST, "volume-moved");
    }),
  );
  app.get("/volumes/:name/delete", async (c) => {
    const volume = await services.volumes.get(c.req.param("name"));
    return showConfirmation(ui, c, "volumes", {
      title: `Delete volume ${volumeKey(volume)}?`,
      effects: [
        volume.unreachable === true
          ? `Everything in it is lost, even if its node ${volume.node_id} returns.`
          : `Everything in it is lost: ${formatSize(volume.used_bytes)} on ${volume.node_id}.`,
        ...(volume.snapshots
          ? [`Also deleted: ${count(volume.snapshots.length, "snapshot", "snapshots")}.`]
          : []),
      ],
      action: volumePath(volume, "/delete"),
      verb: "Delete volume",
      kind: "danger",
      command: commandLines.of("volume", "delete", volumeKey(volume)),
      back: LIST,
      ...unlessUsed(volume, createNames(services), "delete"),
    });
  });
  app.post("/volumes/:name/delete", (c) =>
    act(c, submissions, async () => {
      await callApi(ui, c, c.req.param("name"), { collection: "volumes", method: "DELETE" });
      return withNotice(LIST, "volume-deleted");
    }),
  );
}
