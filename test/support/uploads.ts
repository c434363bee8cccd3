/** Uploads that stop halfway, and what every guest must make of them. */
import { once } from "node:events";
import { type ClientRequest, type IncomingMessage, type RequestOptions, request } from "node:http";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { expect } from "vitest";
import { ARCHIVE_END, paddingFor, tarHeaders } from "../../src/formats/tar/tar-writer.ts";
import { type TestDaemon, waitFor } from "./daemon.ts";

type Entry = Partial<Parameters<typeof tarHeaders>[0]> & { name: string; content?: Buffer };

const BLANK = { linkName: "", uid: 0, gid: 0, mtimeSeconds: 0, deviceMajor: 0, deviceMinor: 0 };
export const LARGE = Buffer.alloc(2_000_000, "x");

export const toArchive = (...entries: Entry[]): Buffer =>
  Buffer.concat([
    ...entries.flatMap(({ content = Buffer.alloc(0), ...entry }) => [
      ...tarHeaders({ ...BLANK, kind: "file", mode: 0o644, sizeBytes: content.length, ...entry }),
      content,
      paddingFor(content.length),
    ]),
    ARCHIVE_END,
  ]);

/** Runs a script in which all parts of busybox are commands. */
export async function runScript(daemon: TestDaemon, id: string, script: string): Promise<string> {
  const parts = "cat chmod chown grep ln ls mkdir mkfifo mount rm stat truncate umount wc";
  const prelude = `for part in ${parts}; do eval "$part() { busybox $part \\"\\$@\\"; }"; done`;
  const ended = await daemon.cli(["exec", "-u0", id, "sh", "-ec", `${prelude}\n${script}`]);
  expect(ended, script).toMatchObject({ code: 0 });
  return ended.stdout;
}

/** Sends the first half of a body, whose length it does not announce. */
export function sendHalf(options: RequestOptions, body: Buffer): ClientRequest {
  const upload = request(options).on("error", () => undefined);
  upload.write(body.subarray(0, body.length / 2));
  return upload;
}

/** The folder must be a small tmpfs, which has nothing else of that size. */
export const awaitPart = (daemon: TestDaemon, id: string, folder: string, isThere: boolean) =>
  waitFor(`an upload's part to ${isThere ? "arrive" : "go"}`, async () => {
    const blocks = await runScript(daemon, id, `stat -f -c '%b %f' ${folder}`);
    const [all = 0, free = 0] = blocks.split(" ").map(Number);
    return (all - free) * 4_096 > LARGE.length / 4 === isThere;
  });

export async function expectWholeUploads(daemon: TestDaemon, id: string): Promise<void> {
  const sh = (script: string) => runScript(daemon, id, script);
  // The daemon's port may be in a network namespace of its own.
  const toRequest = (query: string): RequestOptions => ({
    socketPath: join(daemon.dataDir, "templatecenter.sock"),
    method: "PUT",
    path: `/v1/sandboxes/${id}/files?path=/up${query}`,
    agent: false,
    headers: { connection: "keep-alive" },
  });
  /** Returns the response's body, which is blank after a success. */
  const put = async (query: string, body: Buffer | string) => {
    const upload = request(toRequest(query)).on("error", () => undefined);
    const [response] = (await once(upload.end(body), "response")) as [IncomingMessage];
    return text(response).finally(() => upload.destroy());
  };
  await sh(`mkdir /up; mount -t tmpfs -o size=1500k up /up; cd /up
    for name in plain linked; do echo old >$name; chown 7:8 $name; chmod 4750 $name; done
    ln linked second; ln -s plain pointer`);
  const describe = () =>
    sh("cd /up; for name in $(ls -A); do stat -c '%n %a %u:%g %h' $name; cat $name; done");
  const before = await describe();
  const uploads = [
    ["/pointer", LARGE],
    ["/linked", LARGE],
    ["/new", LARGE],
    ["&archive=true", toArchive({ name: "plain", content: LARGE })],
  ] as const;

  for (const [query, body] of uploads) {
    expect(await put(query, body)).toContain("disk is full");
    const upload = sendHalf(toRequest(query), body);
    await awaitPart(daemon, id, "/up", true);
    upload.destroy();
    await awaitPart(daemon, id, "/up", false);
  }
  // The new content fits once, but not also in the file that must keep its inode.
  expect(await put("/linked", LARGE.subarray(1e6))).toContain("disk is full");
  expect(await describe()).toBe(before);

  const cut = uploads.map(([query, body]) => sendHalf(toRequest(query), body.subarray(0, 500_000)));
  await waitFor("all parts", async () => Number(await sh("stat -f -c %f /up")) < 150);
  await Promise.all([daemon.kill(), ...cut.map((upload) => once(upload, "error"))]);
  await daemon.start();
  await awaitPart(daemon, id, "/up", false);
  expect(await describe()).toBe(before);

  for (const name of ["pointer", "linked"]) expect(await put(`/${name}`, "new\n")).toBe("");
  expect(await describe()).toBe(before.replaceAll("old", "new"));
}
