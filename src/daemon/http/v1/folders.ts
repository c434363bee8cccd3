/** Routes that carry the FUSE messages of a sandbox. The daemon opens no file for them. */
import { PassThrough } from "node:stream";
import { z } from "zod";
import {
  AppError,
  type GuestConnection,
  type GuestMessages,
  MessageReader,
  listInnerPaths,
} from "../../../domain/index.ts";
import { type Route, flag, param, route } from "../kit/route.ts";
import { BYTES, guestRoute, requireGuests } from "./guest-routes.ts";
import { relayConnection } from "./tunnel.ts";

const RESPONSE_BYTES = { min: 16, max: 65_536 };
/** Twice of what an agent has under way. */
const MAX_QUEUED_BYTES = 8 * 1_048_576;

const common = {
  method: "post",
  role: "use",
  target: "sandbox",
  ownership: "sandbox",
  ...guestRoute,
  tag: "sandboxes",
  upload: { type: BYTES, interactive: true },
} as const;
const isBelow = (inner: string, outer: string): boolean => inner.startsWith(`${outer}/`);

function toConnection(
  attach: (onRequest: (request: Uint8Array) => void) => GuestMessages,
): GuestConnection {
  const requests = new PassThrough();
  const reader = new MessageReader(RESPONSE_BYTES);
  const link = attach((request) => {
    if (requests.writableLength > MAX_QUEUED_BYTES) link.close();
    else requests.write(Buffer.from(request));
  });
  void link.closed.then(() => requests.end());
  return {
    async *output() {
      yield* requests.on("error", () => undefined) as AsyncIterable<Buffer>;
    },
    async write(bytes) {
      for (const response of reader.read(bytes)) link.send(response);
      await link.drained();
      return link.backlog() < MAX_QUEUED_BYTES;
    },
    endInput: () => link.close(),
    close: () => link.close(),
  };
}

const folder = route(
  {
    ...common,
    path: "/v1/sandboxes/{id}/folder",
    summary:
      "Serve one of the sandbox's `guest.folders`: the request's body has the FUSE responses",
    query: z.strictObject({ path: z.string().max(1_024) }),
    responses: {
      200: { description: "FUSE requests, until a pause, a move or a stop", contentType: BYTES },
    },
  },
  async (deps, c, { query: { path } }) => {
    c.set("object", path);
    const guests = requireGuests(deps, c);
    const sandbox = deps.services.sandboxes.get(param(c));
    const { sandbox_id, status } = sandbox;
    // A client connects again and again, which must not resume the sandbox.
    if (status !== "RUNNING")
      throw new AppError("wrong_status", `sandbox ${sandbox_id} is ${status}`);
    const { guest: options } = guests.readConfig(sandbox_id);
    const folders = options?.folders ?? [];
    const wanted = folders.find((one) => one.path === path);
    if (wanted === undefined)
      throw new AppError(
        "not_found",
        `sandbox ${sandbox_id} was not started with a client's folder at ${path}`,
      );
    const { links } = await guests.access(sandbox_id, { resumes: false });
    await links.awaitFolders(folders.filter((one) => isBelow(path, one.path)));
    const inner = listInnerPaths(sandbox, options, path);
    const mount = { ...wanted, checks_permissions: options?.container !== undefined };
    return relayConnection(
      c,
      toConnection((onRequest) => links.attachFolder(mount, inner, onRequest)),
    );
  },
);

const volume = route(
  {
    ...common,
    path: "/v1/sandboxes/{id}/volume-server",
    summary:
      "Let a sandbox respond to FUSE requests from one of its volumes, for the `folder` of another",
    query: z.strictObject({ volume: z.string().max(256), read_only: flag.optional() }),
    responses: { 200: { description: "FUSE responses", contentType: BYTES } },
  },
  async (deps, c, { query }) => {
    c.set("object", query.volume);
    const guest = await requireGuests(deps, c).access(param(c), { resumes: false });
    const mount = deps.services.sandboxes
      .get(param(c))
      .volumes?.find(({ name }) => name === query.volume);
    if (mount === undefined)
      throw new AppError("volume_not_found", `the sandbox has no volume ${query.volume}`);
    return relayConnection(c, await guest.exportVolume(mount.path, query.read_only === true));
  },
);

export const folderRoutes: readonly Route[] = [folder, volume];
