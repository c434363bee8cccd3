/** A copy arrives whole, in the right place, or not at all. test/differential has docker's rules. */
import { once } from "node:events";
import * as fs from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { Client, type Sandbox } from "../../src/client/library/index.ts";
import { listArchive } from "../../src/formats/archives.ts";
import { waitFor } from "../support/daemon.ts";
import {
  LARGE,
  awaitPart,
  expectWholeUploads,
  runScript,
  sendHalf,
  toArchive,
} from "../support/uploads.ts";
import { cli, daemon, start, useCliNode } from "./setup/cli-node.ts";

const dir = fs.mkdtempSync(join(tmpdir(), "tc-copies-"));
const content = Buffer.from("new\n");
let box: Sandbox;

useCliNode();
beforeAll(async () => {
  box = await new Client({ dataDir: daemon.dataDir }).run("web", { name: "box" });
});
afterAll(() => fs.rmSync(dir, { recursive: true }));

const sh = (script: string) => runScript(daemon, "box", script);
const unpack = (path: string, archive: Buffer, more = {}) =>
  box.files.write(path, archive, { archive: true, create: true, ...more });

/** The file goes with its test, because another test copies the whole root. */
async function makeHoles(size: string): Promise<void> {
  await sh(`mkdir /huge; truncate -s ${size} /huge/holes`);
  onTestFinished(() => box.files.delete("/huge"));
}

test("a lost client, a full disk and a killed daemon leave every file as it was", async () => {
  await expectWholeUploads(daemon, "box");
  await sh("umount /up");
});

test("a client of envd that leaves changes no file, with a form or without", async () => {
  await sh("mkdir /envd; mount -t tmpfs -o size=4m envd /envd; echo old >/envd/file");
  const token = String((await daemon.get("/v1/sandboxes/box"))["envd_token"]);
  const envd = { "x-sandbox-id": "box", "x-sandbox-port": "49983", "x-access-token": token };
  const head = '--x\r\nContent-Disposition: form-data; name="file"; filename="file"\r\n\r\n';
  for (const [type, body] of [
    ["application/octet-stream", LARGE],
    ["multipart/form-data; boundary=x", Buffer.concat([Buffer.from(head), LARGE])],
  ] as const) {
    const { hostname, port } = new URL(daemon.url);
    const path = "/files?path=/envd/file&username=root";
    const headers = { ...envd, "content-type": type };
    const upload = sendHalf({ hostname, port, path, method: "POST", headers }, body);
    await awaitPart(daemon, "box", "/envd", true);
    upload.destroy();
    await awaitPart(daemon, "box", "/envd", false);
  }
  expect(await sh("ls -A /envd; cat /envd/file; umount /envd")).toBe("file\nold\n");
});

test("a client that has left before the daemon reads its body changes no file", async () => {
  await sh("echo old >/early");
  const socket = connect(Number(new URL(daemon.url).port), "127.0.0.1");
  const head = "PUT /v1/sandboxes/box/files?path=/early HTTP/1.1\r\nHost: localhost";
  socket.end(`${head}\r\nContent-Length: 100\r\n\r\npart`).resume();
  await once(socket, "close");
  await box.files.write("/later", content);
  expect(await sh("cat /early")).toBe("old\n");
});

test("what cannot be renamed over is written all the same, and so is a running program", async () => {
  await sh(`mkdir /odd /fixed; cd /odd; mkfifo pipe; echo old >source; : >mounted; mount --bind source mounted
    mount -t tmpfs fixed /fixed; echo old >/fixed/file; mount --bind /fixed/file /fixed/file
    mount -o remount,bind,ro /fixed; ln -s missing dangling; cat /bin/busybox >busybox; chmod 755 busybox
    ./busybox sleep 600 >/dev/null 2>&1 &`);
  const reader = await box.spawn("exec 3<>/odd/pipe; echo ready; read line <&3; echo $line");
  await waitFor("the pipe's reader", async () => reader.stdout !== "");
  const files = ["/odd/mounted", "/fixed/file", "/odd/dangling", "/odd/busybox"];
  for (const path of [...files, "/odd/pipe", "/dev/null", "/proc/sys/kernel/domainname"])
    await box.files.write(path, content);
  expect((await reader.wait()).stdout).toBe("ready\nnew\n");
  const written = "/odd/source /fixed/file /odd/missing /odd/busybox /proc/sys/kernel/domainname";
  expect(await sh(`cat ${written} /dev/null`)).toBe("new\n".repeat(5));
  await unpack("/odd", toArchive({ name: "mounted", content: Buffer.from("unpacked") }));
  expect(await sh("cat /odd/source")).toBe("unpacked");
  await expect(box.files.write("/fixed/other", content)).rejects.toThrow("read-only");
});

test("a watch sees an upload as a write of its file", async () => {
  await box.files.write("/watched/old", content);
  const changes = await box.files.watch("/watched");
  for (const name of ["old", "new", "last"]) await box.files.write(`/watched/${name}`, content);
  const seen: string[] = [];
  for await (const { type, path } of changes) {
    if (path.endsWith("last")) break;
    seen.push(`${type} ${path.replace("/watched/", "")}`);
  }
  expect(seen).toEqual(["written old", "created new", "written new"]);
});

test("an archive keeps the owners of what it replaces, and stays in its folder", async () => {
  await sh("mkdir -m 700 /owned; echo old >/owned/old; chown -R 7:8 /owned");
  const entries = [{ name: "./", kind: "directory" as const }, { name: "old" }, { name: "a/new" }];
  await unpack("/owned", toArchive(...entries), { user: "5:6" });
  expect(await sh("cd /owned; stat -c '%a %u:%g' . old a a/new")).toBe(
    "700 7:8\n644 7:8\n755 5:6\n644 5:6\n",
  );
  await expect(unpack("/owned", toArchive({ name: "../out" }))).rejects.toThrow("leads out");
  const link = (name: string, linkName: string) => ({ name, linkName, kind: "symlink" as const });
  const escape = toArchive(link("alias", "a"), link("alias/root", "/"), { name: "a/root/out" });
  await expect(unpack("/owned", escape)).rejects.toThrow("leads out");
  await expect(unpack("/owned", toArchive({ name: "a" }))).rejects.toThrow("a: it is a folder");
  expect(await box.files.exists("/out")).toBe(false);
});

test("archives carry extended attributes both ways, and a write keeps all but capabilities", async () => {
  const capability = Buffer.from("0100000200200000000000000000000000000000", "hex");
  const xattrs = new Map([
    ["security.capability", capability],
    ["user.note", Buffer.from("a\0\nb")],
  ]);
  const name = "x/".padEnd(150, "n");
  const describe = async (archive: AsyncIterable<Uint8Array>) =>
    (await listArchive(archive, { withDigests: true })).find((entry) => entry.name === name);
  const expectStored = async (archive: Buffer) =>
    expect((await describe(box.files.readStream("/x", { archive: true })))?.digest).toBe(
      (await describe(ReadableStream.from([archive])))!.digest,
    );
  const archive = toArchive({ name, content, xattrs, uid: 7 });
  await unpack("/", archive, { owners: true });
  await expectStored(archive);
  await box.files.write(`/${name}`, content);
  xattrs.delete("security.capability");
  await expectStored(toArchive({ name, content, xattrs }));
});

test("a copy of the root or of /proc ends, and a copy that is given up leaves no process", async () => {
  const root = join(dir, "root");
  expect(await cli("cp box:/", root)).toMatchObject({ code: 0 });
  expect(fs.readFileSync(join(root, "bin/busybox"))).toEqual(
    Buffer.from(await box.files.read("/bin/busybox")),
  );
  expect(await cli("cp box:/proc", join(dir, "proc"))).toMatchObject({ code: 0 });
  for (const name of ["root/proc", "root/sys", "root/dev", "proc"])
    expect(fs.readdirSync(join(dir, name))).toEqual([]);
  await box.files.download("/proc/version", join(dir, "version"));
  expect(fs.readFileSync(join(dir, "version"), "utf8")).toContain("Linux version");

  await makeHoles("500G");
  for await (const bytes of box.files.readStream("/huge", { archive: true }))
    if (bytes.length > 0) break;
  await waitFor("its end", async () => !(await sh("busybox ps")).includes(".copy-files"));
});

test("a name that is not UTF-8 is listed, watched and changed, and no other file in its place", async () => {
  await sh(`mkdir /names; cd /names; b=$(printf '\\351'); mkdir "d$b"; ln -s "d$b" link
    for name in "a$b" a%E9 "a$(printf '\\357\\277\\275')"; do printf %s "$name" > "$name"; done`);
  const byte = "\uFFFD\0E9";
  const list = async (path: string) => (await box.files.list(path)).map(({ name }) => name);
  expect(await list("/names")).toEqual(["a%E9", "a\uFFFD", `a${byte}`, `d${byte}`, "link"]);
  expect(await box.files.info("/names/link")).toMatchObject({ target: `d${byte}` });
  expect(Buffer.from(await box.files.read(`/names/a${byte}`)).toString("hex")).toBe("61e9");

  const folder = `/names/d${byte}`;
  const changes = await box.files.watch(folder);
  const longest = byte.repeat(255);
  await box.files.write(`${folder}/${longest}`, content);
  for await (const change of changes) {
    expect(change.path).toBe(longest);
    break;
  }
  await box.files.rename(`${folder}/${longest}`, `${folder}/${byte}/moved`);
  const names = (await listArchive(box.files.readStream(folder, { archive: true }))).map(
    ({ name }) => name.replace(/\/$/, ""),
  );
  expect(names).toEqual(["d\xe9", "d\xe9/\xe9", "d\xe9/\xe9/moved"]);
  await expect(box.files.read(`${folder}/none`)).rejects.toThrow("/names/d\\xE9/none: no such");

  for (const path of ["a%E9", "a%00E9", "a%EF%BF%BD%00e9", ".."]) {
    const { status } = await daemon.request(
      "DELETE",
      `/v1/sandboxes/box/files?path=/names/${path}`,
    );
    expect(status, path).toBe(400);
  }
  await box.files.delete(`/names/a${byte}`);
  await box.files.delete(folder);
  expect(await list("/names")).toEqual(["a%E9", "a\uFFFD", "link"]);
});

test("cp replaces a file of this machine only when it is whole, and writes through no link", async () => {
  const results = join(dir, "results");
  const [kept, own] = [join(results, "holes"), join(dir, "own")];
  fs.mkdirSync(results);
  for (const path of [kept, own]) fs.writeFileSync(path, "old");
  await makeHoles("2G");
  const copy = start("cp box:/huge/holes", [kept]);
  await waitFor("the part", async () => fs.readdirSync(results).length === 2);
  copy.child.kill("SIGINT");
  expect((await copy.ended).code).not.toBe(0);
  expect([fs.readdirSync(results), fs.readFileSync(kept, "utf8")]).toEqual([["holes"], "old"]);

  await box.files.write("/later", content);
  fs.symlinkSync(own, join(results, "later"));
  expect(await cli("cp box:/later", `${results}/`)).toMatchObject({ code: 0 });
  expect((await execa("cat", [own, join(results, "later")])).stdout).toBe("oldnew");
});

test("a host folder gets whole files, with their modes and links", async () => {
  const work = join(dir, "work");
  fs.mkdirSync(work);
  for (const name of ["plain", "linked"])
    fs.writeFileSync(join(work, name), "old", { mode: 0o750 });
  fs.linkSync(join(work, "linked"), join(work, "second"));
  await cli(`run -d --name dev -v ${work}:/work web`);
  const dev = await new Client({ dataDir: daemon.dataDir }).getSandbox("dev");
  await waitFor("the folder", () => dev.files.exists("/work/plain"));
  const describe = () =>
    fs.readdirSync(work).map((name) => {
      const path = join(work, name);
      return `${name} ${fs.statSync(path).mode.toString(8)} ${fs.readFileSync(path, "utf8")}`;
    });
  const cut = toArchive({ name: "plain", content: LARGE }).subarray(0, 1e6);
  await expect(dev.files.write("/work", cut, { archive: true })).rejects.toThrow("in the middle");
  for (const name of ["plain", "linked", "new"]) await dev.files.write(`/work/${name}`, "new");
  expect(describe()).toEqual([
    "linked 100750 new",
    "new 100644 new",
    "plain 100750 new",
    "second 100750 new",
  ]);
  await dev.delete();
});
