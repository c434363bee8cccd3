/** Volumes at several paths, their filling, and their serving to another guest. */
import { text } from "node:stream/consumers";
import { expect, test } from "vitest";
import type { DriverVolume, GuestOptions } from "../../../src/domain/index.ts";
import { scaled } from "../../support/time-scale.ts";
import { shareGuests, shell } from "./guests.ts";
import { VOLUME_BYTES, prepareVolume, stopSandbox } from "./mounted-volumes.ts";

const on = shareGuests();
const sh = (sandboxId: string, line: string) => shell(on.driver, sandboxId, line);
const volume = (name: string, ...places: string[]) => prepareVolume(on, name, ...places);

const start = (sandboxId: string, volumes: DriverVolume[] = [], options: GuestOptions = {}) =>
  on.driver.restore({
    sandboxId,
    snapshot: on.template,
    guest: { ...on.guest, options },
    newOptions: options,
    dir: on.sandboxDir(sandboxId),
    volumes,
  });
const restart = (sandboxId: string, volumes: DriverVolume[], options: GuestOptions = {}) =>
  on.driver.restart!({ sandboxId, guest: { ...on.guest, options }, volumes });

test("volumes, tmpfs and writable folders nest on a read-only root at each kind of boot", async () => {
  const sandboxId = "nested";
  const tmpfs = [{ path: "/a/t/" }, { path: "/t" }];
  const options = { read_only: true, tmpfs, writable_folders: ["/w", "/a/w"] };
  const volumes = [
    await volume("inner", "/a/t/inner", "/t/inner", "/w/inner", "/view/inner"),
    await volume("outer", "/a", "/view:ro"),
  ];
  const check = async (word: string) => {
    await sh(sandboxId, `echo ${word} | tee /view/inner/i /a/w/o /w/r /a/t/m`);
    expect(
      await sh(sandboxId, "cat /a/t/inner/i /t/inner/i /w/inner/i /view/w/o /w/r /a/t/m"),
    ).toBe(`${word}\n`.repeat(6));
    expect(await sh(sandboxId, "ls -A /a; ls -A /view/t; ls -A /a/inner")).toBe("inner\nt\nw\n");
    expect((await sh(sandboxId, "touch /view/x /x")).match(/Read-only/g)).toHaveLength(2);
  };
  const first = await start(sandboxId, volumes, options);
  await check("start");
  await stopSandbox(on, first);
  await restart(sandboxId, [await volume("added", "/new/path"), ...volumes], options);
  await check("restart");
  await sh(sandboxId, "echo new > /new/path/note");
  await on.driver.pause({ sandboxId, isDiskOnly: true });
  expect(await on.driver.paused()).toMatchObject([{ sandboxId, isDiskOnly: true }]);
  await on.driver.resume({ sandboxId, guest: { ...on.guest, options } });
  await check("resume");
  expect(await sh(sandboxId, "cat /new/path/note")).toBe("new\n");
});

test("an empty volume gets an exact copy from the root disk, also below another volume", async () => {
  const first = await start("filled");
  const made = await sh(
    "filled",
    `mkdir -p /o/data/sub /owned; ln -s /o /link; ln -s /not/yet /dangling; cd /o/data
    echo text > file; ln file sub/hard; ln -s /nowhere soft; mkfifo pipe; mknod null c 1 3
    truncate -s 1G sparse; echo end >> sparse; truncate -s 2G sparse
    chown -hR 70:71 . /owned; chmod 4751 file; chmod 2750 . /owned; touch -t 200101010000 file sub`,
  );
  expect(made).toBe("");
  const attributes = { "user.kind": "kept" };
  await (
    await on.driver.guest("filled")
  ).folders.setAttributes("/o/data/file", "user.", attributes);
  const describe = `cd /o/data; stat -c '%N %A %u:%g %h %Y %t:%T' * sub/*; stat -c '%A %u:%g' . /owned
    ls -A; cat file; stat -c %s sparse; dd if=sparse bs=4 skip=268435456 count=1`;
  const before = await sh("filled", describe);
  await stopSandbox(on, first);
  const volumes = [
    await volume("copy", "/tmp:fill", "/link/data:fill", "/dangling"),
    await volume("cover", "/o"),
    await volume("owned", "/owned:fill"),
  ];
  const second = await restart("filled", volumes);
  expect(await sh("filled", describe)).toBe(before);
  expect(await (await on.driver.guest("filled")).stat("/o/data/file")).toMatchObject({
    attributes,
  });
  await sh("filled", "echo changed > /not/yet/file; rm /o/data/pipe");
  await stopSandbox(on, second);
  await restart("filled", volumes);
  expect(await sh("filled", "cat /o/data/sub/hard; find /o -type p")).toBe("changed\n");
});

test("a volume that is too small stays empty, and is filled once it is larger", async () => {
  const first = await start("large", [await volume("small", "/v")]);
  // What is in lost+found takes space, and leaves the volume empty.
  await sh(
    "large",
    "mkdir /v/lost+found; cd /v/l*; fallocate -l 1G x; truncate -s $(($(stat -c %s x) - 1000000)) x",
  );
  const sum = "cat /big/a /big/b | md5sum";
  const before = await sh(
    "large",
    `mkdir /big; echo a > /big/a; dd if=/dev/zero of=/big/b bs=1M count=4 2> /dev/null; ${sum}`,
  );
  await stopSandbox(on, first);
  const small = await volume("small", "/big:fill");
  await expect(restart("large", [small])).rejects.toThrow(
    "volume small is too small for the files at /big",
  );
  await on.images.grow(small.path, 4 * VOLUME_BYTES);
  await restart("large", [small]);
  expect(await sh("large", sum)).toBe(before);
});

test("a guest that is killed during a copy leaves nothing that passes for the files", async () => {
  const first = await start("killed");
  const sum = "cd /big; ls -A; cat * | md5sum";
  await sh("killed", "mkdir /big; for n in 1 2 3 4 5 6; do cp /bin/busybox /big/$n; done");
  const before = await sh("killed", sum);
  await stopSandbox(on, first);
  const volumes = [await volume("killed", "/big:fill")];
  const measure = async () => (await on.images.measure(volumes[0]!.path)).usedBytes;
  const [emptyBytes, abort] = [await measure(), new AbortController()];
  // This probe never passes, so the start cannot end before the abort.
  const guest = { ...on.guest, probe: { ...on.guest.probe!, path: "/missing" } };
  const starting = on.driver.restart!({ sandboxId: "killed", guest, volumes }, abort);
  await expect
    .poll(measure, { interval: 2, timeout: scaled(60_000) })
    .toBeGreaterThan(emptyBytes + 2_000_000);
  abort.abort(new Error("interrupted"));
  await expect(starting).rejects.toThrow("interrupted");
  await restart("killed", volumes);
  expect(await sh("killed", sum)).toBe(before);
});

test("an interrupted copy is made again, and an interrupted move into place is completed", async () => {
  await start("cut", [await volume("copying", "/a"), await volume("moving", "/b")]);
  await sh(
    "cut",
    `mkdir -p /a/.templatecenter-fill-partial/files /b/.templatecenter-fill-complete
    cd /a/.t*/files; echo as > note; cd /b/.t*; touch ../moved left; chown 7 .`,
  );
  await on.driver.remove("cut");
  await stopSandbox(on, await start("next"));
  await restart("next", [await volume("copying", "/a", "/srv:fill"), await volume("moving", "/b")]);
  expect(await sh("next", "cat /a/note; find /a -name '.t*'; ls -A /b; stat -c %u /b")).toBe(
    "as built\nleft\nmoved\n7\n",
  );
});

test("reads of a stopped sandbox are refused where a mount would change their result", async () => {
  const first = await start("read");
  await sh(
    "read",
    `mkdir -p /real/data /links; ln -s /real /alias; ln -s ../real/data /links/in
    echo hidden > /real/data/note; ln -s /srv /real/data/out; echo beside > /real/data2`,
  );
  await stopSandbox(on, first);
  await stopSandbox(on, await restart("read", [await volume("unread", "/v", "/alias/data")]));
  const files = on.driver.stoppedFiles!("read", { mountPaths: ["/never/bound"] });
  const refusal = { code: "wrong_status", meta: { needs_guest: true } };
  for (const path of [
    "/v",
    "//v/x",
    "/real/data/note",
    "/links/in/out/note",
    "/srv/../v",
    "/never",
  ]) {
    await expect(files.stat(path), path).rejects.toMatchObject(refusal);
    await expect(files.read(path), path).rejects.toMatchObject(refusal);
  }
  for (const path of ["/", "/real/.", "/alias/", "/never/bound"])
    await expect(files.pack(path), path).rejects.toMatchObject(refusal);
  for (const path of ["/real", "/links"])
    await expect(files.folders.list(path), path).rejects.toMatchObject(refusal);
  expect(await text(await files.read("/alias/data2"))).toBe("beside\n");
  expect(await text(await files.pack("/srv"))).toContain("as built");
  expect(await files.stat("/real")).toMatchObject({ type: "folder" });
  await expect(files.stat("/nothing")).rejects.toMatchObject({ code: "file_not_found" });
  await on.driver.remove("read");
});

async function serve(holder: string, from: string, user: string, path: string) {
  const server = await (await on.driver.guest(holder)).exportVolume(from, false);
  const { links } = await on.driver.guest(user);
  let sending: Promise<unknown> = Promise.resolve();
  const link = links.attachFolder({ path, is_volume: true }, [], (request) => {
    const copy = Buffer.from(request);
    sending = sending.then(() => server.write(copy)).catch(() => undefined);
  });
  const relay = async () => {
    let rest = Buffer.alloc(0);
    for await (const part of server.output()) {
      rest = Buffer.concat([rest, part]);
      for (
        ;
        rest.length >= 4 && rest.length >= rest.readUInt32LE();
        rest = rest.subarray(rest.readUInt32LE())
      )
        link.send(rest.subarray(0, rest.readUInt32LE()));
    }
  };
  // The relay fails when the sandboxes are removed.
  relay().catch(() => undefined);
  await links.awaitFolders([{ path }]);
}

test("a served volume has permissions, pipes and sockets, whatever its holder has mounted", async () => {
  await start("holder", [
    await volume("served", "/data", "/plain"),
    await volume("in", "/data/in"),
  ]);
  await start("user", [], { read_only: true });
  await sh(
    "holder",
    `cd /plain; echo secret > own; chmod 600 own; echo below > in/note
    mkdir group; chgrp 50 group; chmod 2777 group; mount -t tmpfs over /data`,
  );
  await serve("holder", "/data", "user", "/new/shared");
  expect(await sh("user", "cat /new/shared/in/note /new/shared/own")).toBe("below\nsecret\n");
  const asUser = (line: string) => shell(on.driver, "user", `cd /new/shared; ${line}`, "1234:1234");
  const refused = await asUser("cat own; echo x >> own; rm -f own; mkdir new; chmod 666 own");
  expect(refused.match(/Permission denied|not permitted/g)).toHaveLength(5);
  expect(await asUser("cd group; mkfifo p; chmod 640 p; echo piped > p & cat p")).toBe("piped\n");
  expect(await sh("holder", "stat -c '%A %u:%g' /plain/group/p")).toBe("prw-r----- 1234:50\n");
  await sh("user", "ln -s /new/shared/log /dev/log; syslogd -O /dev/messages");
  await expect.poll(() => sh("user", "logger hello; cat /dev/messages")).toContain("hello");
  expect(await sh("holder", "stat -c %F /plain/log")).toBe("socket\n");
});

test("a start command that boots begins after the volumes, in the mounted working folder", async () => {
  const start = { command: "echo started >> log", ready: "[ -s /work/log ]" };
  await on.driver.restore({
    sandboxId: "booted",
    snapshot: on.template,
    guest: { ...on.guest, start, workingDir: "/work" },
    dir: on.sandboxDir("booted"),
    volumes: [await volume("work", "/work")],
    from: "disk",
  });
  expect(await sh("booted", "cat /work/log")).toBe("started\n");
});
