/** The page of a volume, and the forms that resize it and work with its snapshots. */
import type { Hono } from "hono";
import {
  createVolumeSchema,
  createVolumeSnapshotSchema,
  findVolumeSnapshot,
  resizeVolumeSchema,
  volumeCopiesSchema,
  type VolumeInfo,
} from "../../domain/index.ts";
import { formatSize } from "../frame/format.ts";
import { commandLines } from "../models/command-lines.ts";
import { copiesInput, exactSize, FORMATS, type Input } from "../models/inputs.ts";
import { volumePage, volumeSnapshotPath } from "../pages/volume.ts";
import { unlessUsed, volumeKey, volumePath } from "../pages/volumes.ts";
import { act, showConfirmation, withNotice } from "./actions.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import { registerForm } from "./forms.ts";
import { callApi } from "./sandbox-calls.ts";
import { createSubmissions } from "./submissions.ts";
import { createNames } from "../models/lookups.ts";

const NAME: Input = {
  name: "name",
  label: "Name",
  hint: "Lower-case letters, digits and dashes",
  flag: "",
};

export const COPIES = copiesInput("Nodes that hold it. With 2 or more it outlives its own");

const back = (volume: VolumeInfo) => ({ href: volumePath(volume, ""), text: volume.name });

/** Sends a request to the volume's node. @returns the address of the volume's page */
async function change(
  ui: Ui,
  c: UiContext,
  volume: VolumeInfo,
  path: string,
  request?: object,
  method: "POST" | "PUT" = "POST",
): Promise<string> {
  const call = request
    ? ({ method, body: JSON.stringify(request) } as const)
    : ({ method: "DELETE" } as const);
  await callApi(ui, c, volumeKey(volume), { collection: "volumes", path, ...call });
  return volumePath(volume, "");
}

export function registerVolumeChanges(app: Hono<UiEnv>, ui: Ui): void {
  const findVolume = (c: UiContext) => ui.services.volumes.get(c.req.param("name") ?? "");
  app.get("/volumes/:name", async (c) => {
    const volume = await findVolume(c);
    const jsonUrl = `/v1/volumes/${encodeURIComponent(volumeKey(volume))}`;
    return ui.show(c, {
      title: `Volume ${volume.name}`,
      tone: "idle",
      section: "volumes",
      path: volumePath(volume, ""),
      jsonUrl,
      command: commandLines.of("volume", "info", volumeKey(volume)),
      body: volumePage(
        volume,
        createNames(ui.services),
        ui.clock.now(),
        ui.services.nodes.list().length > 1,
      ),
    });
  });
  registerForm(app, ui, {
    path: "/volumes/:name/resize",
    section: "volumes",
    schema: resizeVolumeSchema,
    async describe(c) {
      const volume = await findVolume(c);
      const hint = `At least its ${formatSize(volume.size_bytes)}: a volume cannot shrink`;
      return {
        title: `Resize volume ${volumeKey(volume)}`,
        lead: "A sandbox that has the volume gets the new space at once.",
        back: back(volume),
        verb: "Resize",
        command: `volume resize ${volumeKey(volume)}`,
        inputs: [
          {
            name: "size_bytes",
            label: "Size",
            hint,
            required: true,
            format: FORMATS.volumeSize,
            flag: "",
          },
        ],
        initial: { size_bytes: exactSize(volume.size_bytes) },
      };
    },
    submit: async (request, _context, c) =>
      withNotice(await change(ui, c, await findVolume(c), "/resize", request), "volume-resized"),
  });
  registerForm(app, ui, {
    path: "/volumes/:name/snapshot",
    section: "volumes",
    schema: createVolumeSnapshotSchema,
    async describe(c) {
      const volume = await findVolume(c);
      return {
        title: `Take a snapshot of ${volumeKey(volume)}`,
        lead: `It takes ${formatSize(volume.used_bytes)} on ${volume.node_id}. Sandboxes run on meanwhile.`,
        back: back(volume),
        verb: "Take snapshot",
        command: `volume snapshot create ${volumeKey(volume)}`,
        inputs: [{ ...NAME, hint: `${NAME.hint}. Default: snapshot-N` }],
      };
    },
    submit: async (request, _context, c) =>
      withNotice(await change(ui, c, await findVolume(c), "/snapshots", request), "volume-saved"),
  });
  registerForm(app, ui, {
    path: "/volumes/:name/copies",
    section: "volumes",
    schema: volumeCopiesSchema,
    async describe(c) {
      const volume = await findVolume(c);
      return {
        title: `Copies of volume ${volumeKey(volume)}`,
        lead: "The page waits until another node has the volume as it is now. The number 1 deletes its copies on other nodes.",
        back: back(volume),
        verb: "Save",
        command: `volume copies ${volumeKey(volume)}`,
        inputs: [{ ...COPIES, required: true, flag: "" }],
        initial: { copies: String(volume.copies ?? 2) },
      };
    },
    submit: async (request, _context, c) =>
      withNotice(
        await change(ui, c, await findVolume(c), "/copies", request, "PUT"),
        "copies-saved",
      ),
  });
  registerSnapshotActions(app, ui);
}

function registerSnapshotActions(app: Hono<UiEnv>, ui: Ui): void {
  const submissions = createSubmissions<string>();
  const find = async (c: UiContext) => {
    const [key = "", name = ""] = (c.req.param("id") ?? "").split(":");
    const volume = await ui.services.volumes.get(key);
    return { volume, name, snapshot: findVolumeSnapshot(volume, name) };
  };
  registerForm(app, ui, {
    path: "/volume-snapshots/:id/copy",
    section: "volumes",
    schema: createVolumeSchema,
    async describe(c) {
      const { volume, name, snapshot } = await find(c);
      const hint = `Default and minimum: ${formatSize(snapshot.size_bytes)}`;
      return {
        title: `New volume from ${volumeKey(volume)}:${name}`,
        lead: `It begins with the snapshot's files, on ${volume.node_id}.`,
        back: back(volume),
        verb: "Create volume",
        command: `volume create --from ${volumeKey(volume)}:${name}`,
        inputs: [
          { ...NAME, required: true },
          { name: "size_bytes", label: "Size", hint, format: FORMATS.volumeSize, flag: "--size" },
        ],
      };
    },
    async submit(request, context, c) {
      const { volume, name } = await find(c);
      c.set("subject", request.name);
      const from = `${volumeKey(volume)}:${name}`;
      const made = await ui.services.volumes.create({ ...request, from }, context);
      return withNotice(volumePath(made, ""), "volume-created");
    },
  });
  app.get("/volume-snapshots/:id/rollback", async (c) => {
    const { volume, name } = await find(c);
    return showConfirmation(ui, c, "volumes", {
      title: `Roll volume ${volumeKey(volume)} back to ${name}?`,
      effects: ["Changes since that snapshot are lost. The size and all snapshots stay."],
      action: volumeSnapshotPath(volume, name, "rollback"),
      verb: "Roll back",
      kind: "danger",
      command: commandLines.of("volume", "snapshot", "rollback", volumeKey(volume), name),
      back: volumePath(volume, ""),
      ...unlessUsed(volume, createNames(ui.services), "rollback"),
    });
  });
  app.post("/volume-snapshots/:id/rollback", (c) =>
    act(c, submissions, async () => {
      const { volume, name: snapshot } = await find(c);
      return withNotice(await change(ui, c, volume, "/rollback", { snapshot }), "volume-restored");
    }),
  );
  app.get("/volume-snapshots/:id/delete", async (c) => {
    const { volume, name, snapshot } = await find(c);
    return showConfirmation(ui, c, "volumes", {
      title: `Delete snapshot ${name} of volume ${volumeKey(volume)}?`,
      effects: [`${formatSize(snapshot.used_bytes)} become free. The volume stays as it is.`],
      action: volumeSnapshotPath(volume, name, "delete"),
      verb: "Delete snapshot",
      kind: "danger",
      command: commandLines.of("volume", "snapshot", "delete", volumeKey(volume), name),
      back: volumePath(volume, ""),
    });
  });
  app.post("/volume-snapshots/:id/delete", (c) =>
    act(c, submissions, async () => {
      const { volume, name } = await find(c);
      const page = await change(ui, c, volume, `/snapshots/${name}`);
      return withNotice(page, "volume-snapshot-deleted");
    }),
  );
}
