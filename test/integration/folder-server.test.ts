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
  const server = new FolderServer({ source: at(file), is_file: file !== "", read_only });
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
