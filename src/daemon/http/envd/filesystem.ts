/** `filesystem.Filesystem`: works with folders, and watches them. */
import { posix } from "node:path";
import {
  isAppError,
  type FolderChange,
  type FolderWatch,
  type GuestFile,
  createLinkResolver,
  type GuestAccess,
} from "../../../domain/index.ts";
import { parse } from "./connect.ts";
import { toEntry } from "./entries.ts";
import { RpcError } from "./errors.ts";
import type { GuestCall, StreamCall } from "./guest-call.ts";
import {
  listSchema,
  moveSchema,
  pathSchema,
  watcherSchema,
  watchSchema,
  type WatchMessage,
} from "./messages.ts";
import { basicUser, pathFor, findUser, type CallUser } from "./user.ts";

const callUser = ({ access, defaults, request }: GuestCall): Promise<CallUser> =>
  findUser(access, defaults, basicUser(request));

/** @throws RpcError invalid_argument when the path is no folder */
async function assertFolder({ access }: GuestCall, path: string): Promise<GuestFile> {
  const found = await access.stat(path);
  if (found.type === "folder") return found;
  throw new RpcError("invalid_argument", `path is not a directory: ${path}`);
}

/** Gives each link the path at which it ends. A broken link ends at the path that is missing. */
async function resolveLinks(
  access: Pick<GuestAccess, "stat">,
  files: readonly GuestFile[],
): Promise<GuestFile[]> {
  // Links of one folder mostly lead through the same folders, or to each other.
  const resolve = createLinkResolver((path) => access.stat(path), files);
  const all: GuestFile[] = [];
  for (const file of files) {
    all.push(file.target === undefined ? file : { ...file, target: await resolve(file.path) });
  }
  return all;
}

async function readEntry({ access }: GuestCall, path: string, user: CallUser): Promise<object> {
  const found = await access.stat(path);
  const [file = found] = await resolveLinks(access, [found]);
  return toEntry(file, user.accounts, path);
}

type Unary = (call: GuestCall, message: unknown) => Promise<object> | object;

const EVENT_TYPES: Readonly<Record<FolderChange["type"], string>> = {
  created: "EVENT_TYPE_CREATE",
  written: "EVENT_TYPE_WRITE",
  removed: "EVENT_TYPE_REMOVE",
  moved_away: "EVENT_TYPE_RENAME",
  changed: "EVENT_TYPE_CHMOD",
};

interface Watching {
  readonly watch: FolderWatch;
  readonly toEvent: (change: FolderChange) => Promise<object>;
}

async function describeChange(
  call: GuestCall,
  change: FolderChange,
  { path, includeEntry, user }: WatchMessage & { readonly user: CallUser },
): Promise<object> {
  const event = { name: change.path, type: EVENT_TYPES[change.type] };
  const isThere = change.type !== "removed" && change.type !== "moved_away";
  const full = posix.join(path, change.path);
  const entry =
    includeEntry && isThere ? await readEntry(call, full, user).catch(() => undefined) : undefined;
  return entry === undefined ? event : { ...event, entry };
}

async function watch(call: GuestCall, message: unknown): Promise<Watching> {
  const wanted = parse(watchSchema, message);
  const user = await callUser(call);
  const path = pathFor(wanted.path, user);
  await assertFolder(call, path);
  const { recursive } = wanted;
  const made = await call.access.folders.watch(path, { recursive });
  return {
    watch: made,
    toEvent: (change) => describeChange(call, change, { ...wanted, path, user }),
  };
}

export const folderStreams: Readonly<
  Record<string, (call: StreamCall, message: unknown) => Promise<void>>
> = {
  WatchDir: async (call, message) => {
    const { stream, state } = call;
    const release = state.watchers.take();
    try {
      const { watch: made, toEvent } = await watch(call, message);
      stream.gone.addEventListener("abort", () => made.close(), { once: true });
      if (stream.gone.aborted) made.close();
      await stream.send({ start: {} });
      for await (const change of made.changes()) {
        await stream.send({ filesystem: await toEvent(change) });
      }
    } finally {
      release();
    }
  },
};

export const folderCalls: Readonly<Record<string, Unary>> = {
  Stat: async (call, message) => {
    const user = await callUser(call);
    const path = pathFor(parse(pathSchema, message).path, user);
    return { entry: await readEntry(call, path, user) };
  },
  MakeDir: async (call, message) => {
    const user = await callUser(call);
    const { access } = call;
    const path = pathFor(parse(pathSchema, message).path, user);
    const isNew = await access.folders.make(path, { user: user.wanted }).catch((error: unknown) => {
      // A part of the path is a file.
      if (!isAppError(error, "file_not_found")) throw error;
      throw new RpcError("invalid_argument", `not a directory: ${path}`);
    });
    if (!isNew) throw new RpcError("already_exists", `directory already exists: ${path}`);
    return { entry: await readEntry(call, path, user) };
  },
  Move: async (call, message) => {
    const user = await callUser(call);
    const { access } = call;
    const { source, destination } = parse(moveSchema, message);
    const [from, to] = [pathFor(source, user), pathFor(destination, user)];
    await access.stat(from);
    await access.folders.make(posix.dirname(to), { user: user.wanted });
    await access.folders.move(from, to);
    return { entry: await readEntry(call, to, user) };
  },
  ListDir: async (call, message) => {
    const user = await callUser(call);
    const { path: requested, depth } = parse(listSchema, message);
    const path = pathFor(requested, user);
    await assertFolder(call, path);
    const found = await call.access.folders.list(path, { depth: depth || 1 });
    const resolved = await resolveLinks(call.access, found);
    return { entries: resolved.map((file) => toEntry(file, user.accounts)) };
  },
  Remove: async (call, message) => {
    const user = await callUser(call);
    await call.access.folders.remove(pathFor(parse(pathSchema, message).path, user));
    return {};
  },
  CreateWatcher: async (call, message) => {
    const { watchers } = call.state;
    const release = watchers.take();
    try {
      const watching = await watch(call, message);
      return { watcherId: watchers.add(watching.watch, watching.toEvent, release) };
    } catch (error) {
      release();
      throw error;
    }
  },
  GetWatcherEvents: async ({ state, access }, message) => {
    const { watcherId } = parse(watcherSchema, message);
    // Clients expect the events of their own earlier changes. The agent sends those before it
    // responds to this request.
    await access.stat("/");
    return { events: await state.watchers.fetch(watcherId) };
  },
  RemoveWatcher: ({ state }, message) => {
    state.watchers.remove(parse(watcherSchema, message).watcherId);
    return {};
  },
};
