/** Routes for the files of a volume. */
import { posix } from "node:path";
import { z } from "zod";
import { type GuestFile, isAppError, volumeKey, invalidField } from "../../../domain/index.ts";
import { invalidFields, json } from "../kit/response.ts";
import type { AppContext } from "../kit/ports.ts";
import { param } from "../kit/route.ts";
import { borrowFileBody } from "../kit/upload.ts";
import { readE2bBody } from "./body.ts";
import type { E2bDeps, E2bRoute } from "./route.ts";
import type { OpenVolume } from "../../control/sandboxes/temporary-guests.ts";

const whole = (max: number) => z.coerce.number().int().min(0).max(max).optional();
const metadataSchema = z.object({
  uid: whole(2 ** 32 - 2),
  gid: whole(2 ** 32 - 2),
  mode: whole(0o7777),
});
const querySchema = metadataSchema.extend({
  path: z
    .string()
    .max(2_048)
    .regex(/^[^\0]*$/, "must be a path"),
  depth: whole(64),
  force: z.stringbool().optional(),
});
/** `path` is absolute in the guest, and includes the mount point. */
type Target = OpenVolume & z.infer<typeof querySchema>;

const TYPES = { file: "file", folder: "directory", other: "unknown" } as const;
const shared = {
  role: "write",
  target: "volume",
  ownership: "none",
  takesVolumeToken: true,
} as const;

function entryView(
  root: string,
  { name, path, type, sizeBytes, mode, uid, gid, modifiedMs, target }: GuestFile,
) {
  const time = new Date(modifiedMs).toISOString();
  return {
    name,
    type: target === undefined ? TYPES[type] : "symlink",
    path: `/${posix.relative(root, path)}`,
    size: sizeBytes,
    mode,
    uid,
    gid,
    atime: time,
    mtime: time,
    ctime: time,
    target,
  };
}

async function openTarget(deps: E2bDeps, c: AppContext): Promise<Target> {
  const query = querySchema.safeParse(c.req.query());
  if (!query.success) throw invalidFields(query.error);
  const volume = await deps.guests.openVolume(
    volumeKey(await deps.services.volumes.get(param(c, "name"))),
  );
  c.set("object", query.data.path);
  return {
    ...volume,
    ...query.data,
    path: posix.resolve(volume.root, `.${posix.resolve("/", query.data.path)}`),
  };
}

const contentRoute = (
  method: E2bRoute["method"],
  kind: string,
  work: (target: Target, c: AppContext) => Promise<Response>,
): E2bRoute => ({
  method,
  path: `/volumecontent/{name}/${kind}`,
  ...shared,
  ...(method === "put" && { upload: { type: "application/octet-stream" } }),
  async handle(deps, c) {
    const target = await openTarget(deps, c);
    return work(target, c).finally(target.release);
  },
});

async function applyMetadata(
  { guest, root, path, uid, gid, mode }: Target,
  status: number,
): Promise<Response> {
  const before = await guest.stat(path);
  if ((uid ?? gid) !== undefined)
    await guest.folders.setOwner(path, { uid: uid ?? before.uid, gid: gid ?? before.gid });
  if (mode !== undefined) await guest.folders.setMode(path, mode);
  return json(entryView(root, await guest.stat(path)), status);
}

/** Only `force` creates parents and replaces files. @returns the refusal, if there is one */
async function checkNew({ guest, path, force }: Target): Promise<Response | undefined> {
  if (force === true) return undefined;
  await guest.stat(posix.dirname(path));
  const found = await guest.stat(path).catch((error: unknown) => {
    if (!isAppError(error, "file_not_found")) throw error;
  });
  return found
    ? json({ code: 409, message: `${found.name} already exists: set force` }, 409)
    : undefined;
}

const download: E2bRoute = {
  method: "get",
  path: "/volumecontent/{name}/file",
  ...shared,
  async handle(deps, c) {
    const { guest, path, release } = await openTarget(deps, c);
    const fail = async (error: unknown) => {
      await release();
      throw error;
    };
    const bytes = await guest.read(path).catch(fail);
    const cancel = () =>
      bytes
        .return()
        .then(release, release)
        .catch(() => undefined);
    if (c.req.method === "HEAD" || c.req.raw.signal.aborted) await cancel();
    const body = new ReadableStream<Uint8Array>({
      async pull(controller) {
        const next = await bytes.next().catch(fail);
        if (next.done !== true) return controller.enqueue(new Uint8Array(next.value));
        await release();
        controller.close();
      },
      cancel,
    });
    return new Response(body, { headers: { "content-type": "application/octet-stream" } });
  },
};

export const volumeContentRoutes: readonly E2bRoute[] = [
  download,
  contentRoute("get", "path", async ({ guest, root, path }) =>
    json(entryView(root, await guest.stat(path))),
  ),
  contentRoute("get", "dir", async ({ guest, root, path, depth }) =>
    json(
      (await guest.folders.list(path, { depth: depth || 1 }))
        .map((folder) => entryView(root, folder))
        .filter((entry) => entry.path !== "/lost+found"),
    ),
  ),
  contentRoute(
    "post",
    "dir",
    async (target) =>
      (await checkNew(target)) ??
      target.guest.folders.make(target.path, { user: "" }).then(() => applyMetadata(target, 201)),
  ),
  contentRoute(
    "put",
    "file",
    async (target, c) =>
      (await checkNew(target)) ??
      target.guest
        .write(target.path, borrowFileBody(c), {
          user: "",
          mode: target.mode,
        })
        .then(() => applyMetadata(target, 201)),
  ),
  contentRoute("patch", "path", async (target, c) =>
    applyMetadata({ ...target, ...(await readE2bBody(c, metadataSchema)) }, 200),
  ),
  contentRoute("delete", "path", async ({ guest, root, path }) => {
    if (posix.relative(root, path) === "")
      throw invalidField("/path", "must not be the volume's root");
    await guest.stat(path);
    await guest.folders.remove(path);
    return new Response(null, { status: 204 });
  }),
];
