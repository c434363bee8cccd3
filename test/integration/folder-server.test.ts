/** What a guest with a changed kernel can ask of the client that serves a folder. */
import { execFileSync } from "node:child_process";
import {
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
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { FolderServer } from "../../src/client/folders/folder-server.ts";
import { FolderState } from "../../src/client/folders/folder-state.ts";
import {
  createFields,
  fuseRequest,
  readFields,
  setFields,
  writeFields,
} from "../support/fuse-requests.ts";

function serve({ file = "", read_only = false } = {}) {
  const outside = realpathSync(mkdtempSync(join(tmpdir(), "tc-folder-")));
  const at = (name: string) => join(outside, "served", name);
  mkdirSync(at("sub"), { recursive: true });
  for (const name of ["../secret", "sub/secret"]) writeFileSync(at(name), name);
  const state = new FolderState(join(outside, "state"), "sandbox");
  const start = () =>
    new FolderServer({
      source: at(file),
      is_file: file !== "",
      read_only,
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
