/** What a guest with a changed kernel can ask of the client that serves a folder. */
import { execFileSync } from "node:child_process";
import {
  linkSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { constants, tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { listReadOnlySources } from "../../src/client/folders/find-parts.ts";
import { FolderServer } from "../../src/client/folders/folder-server.ts";
import { FolderState } from "../../src/client/folders/folder-state.ts";
import { FUSE_SESSION } from "../../src/domain/index.ts";
import {
  createFields,
  fuseRequest,
  readFields,
  setFields,
  writeFields,
} from "../support/fuse-requests.ts";

/** @param options.prepare runs before the server starts */
function serve({
  file = "",
  read_only = false,
  inner = [] as string[],
  readOnly = [] as string[],
  prepare = undefined as ((at: (name: string) => string) => void) | undefined,
} = {}) {
  const outside = realpathSync(mkdtempSync(join(tmpdir(), "tc-folder-")));
  const at = (name: string) => join(outside, "served", name);
  mkdirSync(at("sub"), { recursive: true });
  for (const name of ["../secret", "sub/secret"]) writeFileSync(at(name), name);
  prepare?.(at);
  const state = new FolderState(join(outside, "state"), "sandbox");
  const start = () =>
    new FolderServer({
      source: at(file),
      is_file: file !== "",
      read_only,
      inner,
      readOnlySources: readOnly.map(at),
      state,
      checksPermissions: true,
    });
  let server = start();
  onTestFinished(() => {
    server.close();
    rmSync(outside, { recursive: true });
  });
  const respond = async (request: Buffer) => {
    const error = (await server.respond(request))!.readInt32LE(4);
    return error === 0
      ? "done"
      : Object.entries(constants.errno).find(([, number]) => number === -error)?.[0];
  };
  return {
    at,
    respond,
    /** @param isInterrupted as if the process had ended between a change and its record */
    restart: (isInterrupted = false) => {
      server.close();
      const journal = readFileSync(state.journal);
      for (let slot = 0; isInterrupted && slot < journal.length; slot += 512)
        journal.fill(0, slot + 144, slot + 512);
      writeFileSync(state.journal, journal);
      server = start();
    },
    open: async (node: bigint, flags: number) =>
      (await server.respond(fuseRequest("open", node, flags)))!.readBigUInt64LE(16),
    send: (...request: Parameters<typeof fuseRequest>) => respond(fuseRequest(...request)),
    boot: () => server.respond(fuseRequest("init", 0n)),
    lookUp: async (parent: bigint, name: string) =>
      (await server.respond(fuseRequest("lookup", parent, name)))!.readBigUInt64LE(16),
  };
}

it.each(["..", "../secret", "/etc", "sub/../..", ".", ""])("refuses the name %j", async (name) => {
  const { send } = serve();
  expect([
    await send("lookup", 1n, name),
    await send("create", 1n, ...createFields(name)),
    await send("rename", 1n, 1n, "sub", name),
  ]).toEqual(["EINVAL", "EINVAL", "EINVAL"]);
});

it("shows the host's inode numbers only to an agent that asks, and keeps the nodes' ids", async () => {
  const { at } = serve();
  const server = new FolderServer({ source: at("sub") });
  onTestFinished(() => server.close());
  const lookUp = async (flags: number) => {
    const request = fuseRequest("lookup", 1n, "secret");
    request.writeUInt16LE(flags, FUSE_SESSION.flagsAt);
    const entry = (await server.respond(request))!;
    return { id: entry.readBigUInt64LE(16), inode: entry.readBigUInt64LE(56) };
  };
  const { id, inode } = await lookUp(0);
  const { ino } = statSync(at("sub/secret"), { bigint: true });
  expect(inode).toBe(id);
  expect(await lookUp(FUSE_SESSION.flags.takesHostInodes)).toEqual({ id, inode: ino });
  const opened = (await server.respond(fuseRequest("open", id, 2)))!;
  expect(opened.readUInt32LE(28)).toBe(Number(BigInt.asUintN(32, ino)));
});

it("follows no link, and opens no pipe", async () => {
  const { at, send, lookUp } = serve();
  await send("symlink", 1n, "up", "..");
  await send("symlink", 1n, "link", "../secret");
  execFileSync("mkfifo", [at("pipe")]);
  const [before, link] = [statSync(at("../secret")), await lookUp(1n, "link")];
  expect(await send("lookup", await lookUp(1n, "up"), "secret")).toBe("ENOTDIR");
  for (const node of [link, await lookUp(1n, "pipe")])
    expect(await send("read", node, ...readFields(0n))).toBe("EPERM");
  for (const what of [1, 8, 48]) await send("setattr", link, ...setFields(what));
  await send("link", 1n, link, "hard");
  expect(await send("create", 1n, ...createFields("link"))).toBe("ESTALE");
  expect(statSync(at("../secret"))).toEqual(before);
});

it("loses a folder that was moved out, also if a link leads to it", async () => {
  const { at, send, lookUp } = serve();
  const file = await lookUp(await lookUp(1n, "sub"), "secret");
  renameSync(at("sub"), at("../moved"));
  symlinkSync("../moved", at("sub"));
  expect(await send("read", file, ...readFields(0n))).toBe("ESTALE");
  expect(() => new FolderServer({ source: at("sub") })).toThrow("a link has replaced");
});

it("shows nothing beside a single file", async () => {
  const { at, send } = serve({ file: "sub/secret" });
  expect(await send("readdirplus", 1n, ...readFields(0n))).toBe("ENOTDIR");
  rmSync(at("sub/secret"));
  symlinkSync("../../secret", at("sub/secret"));
  expect(await send("read", 1n, ...readFields(0n))).toBe("ESTALE");
});

it("changes nothing in a read-only folder", async () => {
  const { at, send, lookUp } = serve({ read_only: true });
  const file = await lookUp(await lookUp(1n, "sub"), "secret");
  const results = [
    await send("open", file, 1),
    await send("write", file, ...writeFields(0n, "x")),
    await send("setattr", file, ...setFields(8)),
    await send("rename", 1n, 1n, "sub", "other"),
  ];
  expect(new Set(results)).toEqual(new Set(["EROFS"]));
  // O_TRUNC
  expect(await send("open", file, 0o1000)).toBe("done");
  expect(readFileSync(at("sub/secret"), "utf8")).toBe("sub/secret");
});

it("makes a change once when the agent repeats it, and no program that runs as the user", async () => {
  const { at, respond } = serve();
  const request = fuseRequest("create", 1n, ...createFields("caf\xe9", 0o6777));
  expect(await respond(request)).toBe("done");
  request.writeUInt16LE(1, 38);
  expect(await respond(request)).toBe("done");
  expect(readdirSync(at(""), "latin1")).toEqual(["caf\xe9", "sub"]);
  expect(statSync(Buffer.from(at("caf\xe9"), "latin1")).mode).toBe(0o100777);
});

/** O_WRONLY and O_APPEND. */
const APPENDING = 0o2001;
const append = (node: bigint, handle: bigint, text: string) =>
  fuseRequest("write", node, handle, 0n, 0n, 0n, APPENDING, 0, text);

it.each([false, true])(
  "repeats no change of its previous process (interrupted: %s)",
  async (isInterrupted) => {
    const { at, respond, lookUp, open, restart } = serve();
    writeFileSync(at("log"), "host ");
    const log = await lookUp(1n, "log");
    for (const request of [
      append(log, await open(log, APPENDING), "guest"),
      fuseRequest("create", 1n, ...createFields("new")),
      fuseRequest("mkdir", 1n, 0o755, 0, "folder"),
      fuseRequest("symlink", 1n, "soft", "log"),
      fuseRequest("link", 1n, log, "hard"),
      fuseRequest("rename", 1n, 1n, "new", "moved"),
      // RENAME_EXCHANGE
      fuseRequest("rename2", 1n, 1n, 2, 0, "moved", "log"),
      fuseRequest("unlink", 1n, "hard"),
      fuseRequest("rmdir", 1n, "folder"),
    ]) {
      expect(await respond(request)).toBe("done");
      restart(isInterrupted);
      request.writeUInt16LE(1, 38);
      expect(await respond(request)).toBe("done");
    }
    expect(readdirSync(at(""))).toEqual(["log", "moved", "soft", "sub"]);
    expect(readFileSync(at("moved"), "utf8")).toBe("host guest\0");
  },
);

it.each(["", "gu", "host "])("completes an interrupted append after %j", async (found) => {
  const { at, respond, lookUp, restart } = serve();
  writeFileSync(at("log"), "");
  const request = append(await lookUp(1n, "log"), 0n, "guest");
  await respond(request);
  writeFileSync(at("log"), found);
  restart(true);
  request.writeUInt16LE(1, 38);
  await respond(request);
  expect(readFileSync(at("log"), "utf8")).toBe(`${found === "gu" ? "" : found}guest\0`);
});

it("creates no device, and writes through no forged handle of a read-only folder", async () => {
  const { send } = serve();
  expect(await send("mknod", 1n, 0o20666, 0x103, 0n, "device")).toBe("EPERM");
  // RENAME_WHITEOUT
  expect(await send("rename2", 1n, 1n, 4, 0, "sub", "other")).toBe("EINVAL");
  const readOnly = serve({ file: "sub/secret", read_only: true });
  expect(await readOnly.send("read", 1n, ...readFields(3n << 62n))).toBe("EROFS");
});

describe("after the guest has undone the mounts inside a folder", () => {
  const FILES = ["pkg/.git/refs/main", "pkg/config", "keys/key", ".env", "free/file"];
  const prepare = (at: (name: string) => string) => {
    for (const name of FILES) {
      mkdirSync(dirname(at(name)), { recursive: true });
      writeFileSync(at(name), name);
    }
    symlinkSync("pkg", at("link"));
  };
  const readOnly = ["pkg/.git", "pkg/config"];
  const inner = ["/link/.git", "/pkg/config", "/keys", "/.env"];
  const EXCHANGE = [2, 0];

  it.each([
    { when: "at first", inner },
    { when: "after a restart of the client", inner },
    { when: "after a boot", inner },
    { when: "at the folder's second path", inner: [] },
  ])("changes nothing in a read-only part $when", async ({ when, inner }) => {
    const { at, send, lookUp, open, restart, boot } = serve({ inner, readOnly, prepare });
    if (when.endsWith("boot")) await boot();
    const [pkg, free] = [await lookUp(1n, "pkg"), await lookUp(1n, "free")];
    const [git, config] = [await lookUp(pkg, ".git"), await lookUp(pkg, "config")];
    const refs = await lookUp(git, "refs");
    const [main, own] = [await lookUp(refs, "main"), await lookUp(free, "file")];
    if (when.endsWith("client")) restart();
    const describeAll = () => execFileSync("find", [at(""), "-printf", "%p %s %m %T@ %C@\n"]);
    const before = describeAll();
    const results = [];
    for (const file of [main, config])
      results.push(
        await send("open", file, 2),
        await send("write", file, ...writeFields(0n, "x")),
        await send("fallocate", file, 0n, 0n, 99n, 0),
        await send("link", free, file, "hard"),
      );
    for (const node of [git, refs, main, config])
      for (const what of [1, 8, 48]) results.push(await send("setattr", node, ...setFields(what)));
    for (const folder of [git, refs])
      results.push(
        await send("create", folder, ...createFields("new")),
        await send("tmpfile", folder, ...createFields("/")),
        await send("mkdir", folder, 0o755, 0, "new"),
        await send("mknod", folder, 0o10644, 0, 0n, "new"),
        await send("symlink", folder, "new", "target"),
        await send("link", folder, own, "new"),
        await send("rename", free, folder, "file", "new"),
      );
    for (const [folder, name] of [
      [pkg, ".git"],
      [pkg, "config"],
      [git, "refs"],
      [refs, "main"],
    ] as const)
      results.push(
        await send("unlink", folder, name),
        await send("rmdir", folder, name),
        await send("rename", folder, free, name, "taken"),
        await send("rename", free, folder, "file", name),
        await send("rename2", free, folder, ...EXCHANGE, "file", name),
      );
    expect(new Set(results)).toEqual(new Set(["EROFS"]));
    expect(await send("write", main, ...writeFields(await open(main, 0), "x"))).toBe("EBADF");
    expect(await send("rename", 1n, 1n, "pkg", "other")).toBe("EBUSY");
    expect(await send("rename2", 1n, 1n, ...EXCHANGE, "free", "pkg")).toBe("EBUSY");
    expect(describeAll().toString()).toBe(before.toString());
    expect(await send("read", main, ...readFields(0n))).toBe("done");
    expect(await send("rename", free, pkg, "file", ".gitignore")).toBe("done");
  });

  it("keeps the link through which a mount has reached its part", async () => {
    const { send } = serve({ inner, readOnly, prepare });
    expect(await send("unlink", 1n, "link")).toBe("EBUSY");
    expect(await send("rename", 1n, 1n, "link", "other")).toBe("EBUSY");
    expect(await send("rename2", 1n, 1n, ...EXCHANGE, "free", "link")).toBe("EBUSY");
  });

  it("gives nothing of a hidden part, also for a guessed node", async () => {
    const { at, send, lookUp } = serve({ inner, readOnly, prepare });
    const [keys, env] = [await lookUp(1n, "keys"), await lookUp(1n, ".env")];
    // Another server gives the same file the same id.
    const other = new FolderServer({ source: at(""), checksPermissions: true });
    onTestFinished(() => other.close());
    const find = async (parent: bigint, name: string) =>
      (await other.respond(fuseRequest("lookup", parent, name)))!.readBigUInt64LE(16);
    const key = await find(await find(1n, "keys"), "key");
    linkSync(at(".env"), at("alias"));
    const results = [
      await send("lookup", keys, "key"),
      await send("readdirplus", keys, ...readFields(0n)),
      await send("create", keys, ...createFields("new")),
      await send("unlink", keys, "key"),
      await send("getattr", key),
      await send("rename", 1n, 1n, ".env", "shown"),
      await send("rename", 1n, 1n, "keys", "shown"),
    ];
    for (const file of [env, key, await lookUp(1n, "alias")])
      results.push(
        await send("open", file, 0),
        await send("read", file, ...readFields(0n)),
        await send("link", 1n, file, "hard"),
        await send("setattr", file, ...setFields(8)),
      );
    expect(new Set(results)).toEqual(new Set(["EACCES"]));
  });

  it("protects a part that the host has renamed, and its successor", async () => {
    const { at, send, lookUp } = serve({ inner, readOnly, prepare });
    renameSync(at("pkg"), at("moved"));
    const create = async (outer: string) =>
      send("create", await lookUp(await lookUp(1n, outer), ".git"), ...createFields("new"));
    expect(await create("moved")).toBe("EROFS");
    expect(await send("symlink", 1n, "pkg", "free")).toBe("EBUSY");
    mkdirSync(at("free/.git"));
    expect(await send("rename", 1n, 1n, "free", "pkg")).toBe("EBUSY");
    mkdirSync(at("pkg/.git"), { recursive: true });
    expect(await create("pkg")).toBe("EROFS");
  });

  it("creates only empty mount points, whose folder moves while they hide nothing", async () => {
    const { at, send, lookUp } = serve({ inner: ["/app/modules", "/app/modules/deep", "/.env"] });
    expect(await send("symlink", 1n, ".env", "sub/secret")).toBe("EACCES");
    expect(await send("create", 1n, ...createFields(".env"))).toBe("done");
    expect(await send("write", await lookUp(1n, ".env"), ...writeFields(0n, "x"))).toBe("EACCES");
    expect(await send("mkdir", 1n, 0o755, 0, "app")).toBe("done");
    const app = await lookUp(1n, "app");
    expect(await send("mkdir", app, 0o755, 0, "modules")).toBe("done");
    expect(await send("rename", 1n, 1n, "app", "web")).toBe("done");
    expect(await send("rename", 1n, 1n, "web", "app")).toBe("done");
    const modules = await lookUp(app, "modules");
    expect(await send("mkdir", modules, 0o755, 0, "other")).toBe("EACCES");
    expect(await send("mkdir", modules, 0o755, 0, "deep")).toBe("done");
    writeFileSync(at("app/modules/secret"), "");
    expect(await send("rename", 1n, 1n, "app", "web")).toBe("EBUSY");
  });

  it("does not follow a link that a mount covers, as in the node_modules of a workspace", async () => {
    const { send, lookUp } = serve({
      inner: ["/modules", "/modules/sub"],
      prepare(at) {
        mkdirSync(at("modules"));
        symlinkSync("../sub", at("modules/sub"));
      },
    });
    expect(await send("create", await lookUp(1n, "sub"), ...createFields("new"))).toBe("done");
  });

  it("restricts the other mounts only by a read-only mount that lies over its own files", () => {
    expect(
      listReadOnlySources([
        { source: "/src", path: "/work" },
        { source: "/src/.git", path: "/work/.git", read_only: true },
        { source: "/src/out", path: "/work/out" },
        { source: "/src/nginx", path: "/etc/nginx", read_only: true },
        { source: "/src/production", path: "/work/config", read_only: true },
      ]),
    ).toEqual(["/src/.git"]);
  });
});
