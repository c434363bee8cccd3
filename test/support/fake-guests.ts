/** A sandbox's files and log in memory, for tests of pages; real guests are in the tests of ui. */
import type { SandboxGuests } from "../../src/daemon/control/lifecycle/guests.ts";
import {
  AppError,
  type GuestAccess,
  type GuestFile,
  type GuestFolders,
} from "../../src/domain/index.ts";

const MODIFIED = Date.parse("2026-01-02T03:04:05Z");

const entry = (path: string, type: GuestFile["type"], sizeBytes: number): GuestFile => ({
  name: path.slice(path.lastIndexOf("/") + 1),
  path,
  type,
  sizeBytes,
  mode: type === "folder" ? 0o755 : 0o644,
  uid: 0,
  gid: 0,
  modifiedMs: MODIFIED,
});

export interface FakeGuests extends SandboxGuests {
  /** Content by path. Folders follow from the paths. */
  readonly files: Map<string, Buffer>;
}

async function* once(bytes: Uint8Array): AsyncGenerator<Uint8Array, void> {
  yield bytes;
}

export function fakeGuests(log = "started\nlistening on port 80\n"): FakeGuests {
  const files = new Map([
    ["/etc/hostname", Buffer.from("one\n")],
    ["/srv/<b>note</b> of a very long name that does not fit.txt", Buffer.from("a note\n")],
    ["/start.sh", Buffer.from("#!/bin/sh\necho <script>\n")],
    ["/image.bin", Buffer.from([0, 1, 2, 3])],
  ]);
  const find = (path: string): GuestFile => {
    const bytes = files.get(path);
    if (bytes !== undefined) return entry(path, "file", bytes.length);
    const folder = path === "/" ? "/" : `${path}/`;
    if ([...files.keys()].some((one) => one.startsWith(folder))) return entry(path, "folder", 0);
    throw new AppError("file_not_found", `${path}: no such file or folder`);
  };
  const folders: Partial<GuestFolders> = {
    async list(path) {
      find(path);
      const folder = path === "/" ? "/" : `${path}/`;
      const below = [...files.keys()].filter((one) => one.startsWith(folder));
      const names = new Set(below.map((one) => one.slice(folder.length).split("/")[0] ?? ""));
      return [...names].sort().map((name) => find(folder + name));
    },
    async remove(path) {
      for (const one of files.keys()) {
        if (one === path || one.startsWith(`${path}/`)) files.delete(one);
      }
    },
  };
  const access: Partial<GuestAccess> = {
    folders: folders as GuestFolders,
    stat: async (path) => find(path),
    async read(path) {
      find(path);
      return once(files.get(path) ?? Buffer.alloc(0));
    },
    async write(path, content) {
      const parts: Uint8Array[] = [];
      for await (const part of content) parts.push(part);
      files.set(path, Buffer.concat(parts));
    },
  };
  const unsupported = async () => {
    throw new AppError("driver_unsupported", "this guest runs no commands");
  };
  return {
    files,
    defaults: () => ({ env: [], user: "", workingDir: "/" }),
    tokens: async () => ({ envd: "an envd token", traffic: "a traffic token" }),
    heldTokens: () => [],
    limitRate: (_id, connection) => connection,
    findSigner: () => undefined,
    access: async () => access as GuestAccess,
    readAccess: async () => access as GuestAccess,
    fileAccess: async () => access as GuestAccess,
    lease: async () => async () => undefined,
    openVolume: unsupported,
    start: unsupported,
    startPendingMain: unsupported,
    readConfig: () => ({
      env: [],
      guest: {
        container: { init: true, memory_bytes: 2 ** 28, cpu_millis: 500 },
        log_bytes: 2 ** 26,
        domain_name: "example.test",
      },
      networks: [
        {
          network_id: "net-1",
          name: "shop",
          subnet: "10.88.0.0/24",
          internal: false,
          address: "10.88.0.2",
          aliases: ["web"],
          interface: 0,
          links: [{ name: "store", alias: "db" }],
        },
      ],
    }),
    noteUse: () => undefined,
    attach: () => undefined,
    noteAttachment: () => () => undefined,
    process: unsupported,
    listProcesses: unsupported,
    kill: unsupported,
    log: async () => ({ position: 0, bytes: Buffer.from(log) }),
  };
}
