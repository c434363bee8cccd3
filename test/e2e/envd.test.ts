/** The unmodified E2B SDK works in sandboxes: commands, terminals, files and ports. */
import { describe, expect, it } from "vitest";
import { node, one, request, useSdkSandbox } from "./setup/sdk-sandbox.ts";

useSdkSandbox();

it("the SDK sees whether a sandbox is running", async () => {
  expect(await request("return sandbox.isRunning()")).toBe(true);
  const gone = { ...one, id: "none" };
  expect(await node.runSdk(gone, "return sandbox.isRunning()")).toBe(false);
});

it("programs in the guest get its environment at localhost:49983, with its token", async () => {
  const ask = (token: string) =>
    `busybox wget -qO- --header 'X-Access-Token: ${token}' http://127.0.0.1:49983/envs 2>&1; echo`;
  const command = JSON.stringify(`${ask("wrong")}; ${ask(one.envdToken)}`);
  const output = await request(`return (await sandbox.commands.run(${command})).stdout`);
  expect(output).toMatch(/401 Unauthorized[^]*"OWN":"of one"/);
});

describe("commands.run", () => {
  it("gives output, errors, exit code, environment, folder and user", async () => {
    const found = await request(`
      const { commands } = sandbox;
      const envs = { A: "b c" };
      const script = 'echo "$A|$OWN|$USER|$E2B_SANDBOX_ID|$PWD"; echo problem >&2';
      const good = await commands.run(script, { envs, cwd: "/www", user: "root" });
      const parts = [];
      const bad = await commands.run("echo part; exit 7", { onStdout: (data) => parts.push(data) })
        .catch((error) => error);
      const none = await commands.run("true", { user: "nobody-here" }).catch((error) => error);
      const folder = await commands.run("true", { cwd: "/none" }).catch((error) => error);
      return {
        good: [good.stdout, good.stderr, good.exitCode], parts,
        bad: [bad.name, bad.exitCode, bad.stdout],
        errors: [none.name, folder.name],
      };`);
    expect(found).toEqual({
      good: ["b c|of one|root|one|/www\n", "problem\n", 0],
      parts: ["part\n"],
      bad: ["CommandExitError", 7, "part\n"],
      errors: ["AuthenticationError", "InvalidArgumentError"],
    });
  });

  it("writes a file with a here-document of 120 KB, beside a large variable", async () => {
    const found = await request(`
      const script = "cat > /tmp/long <<'END'\\n" + "a line $A\\n".repeat(12_000) + "END\\necho \${#A}";
      const { stdout } = await sandbox.commands.run(script, { envs: { A: "a".repeat(100_000) } });
      const error = await sandbox.commands.run(script + script).catch((error) => error);
      return [stdout, (await sandbox.files.getInfo("/tmp/long")).size, error.name, error.message];`);
    expect(found).toEqual([
      "100000\n",
      120_000,
      "InvalidArgumentError",
      expect.stringContaining("Linux allows 131071"),
    ]);
  });

  it("runs in the background, with input, until it is killed", async () => {
    const found = await request(`
      const { commands } = sandbox;
      const cat = await commands.run("cat", { background: true, stdin: true });
      const listed = await commands.list();
      await commands.sendStdin(cat.pid, "typed ");
      await cat.sendStdin("more");
      await cat.closeStdin();
      const { stdout } = await cat.wait();
      const sleep = await commands.run("sleep 1000", { background: true });
      const other = await commands.connect(sleep.pid);
      const killed = await commands.kill(sleep.pid);
      const ends = await Promise.all([sleep, other].map((one) => one.wait().catch((e) => e)));
      const again = await commands.kill(sleep.pid);
      return {
        listed: listed.map(({ cmd, args }) => [cmd, ...args]), stdout, killed, again,
        ends: ends.map((end) => [end.exitCode, end.error]),
      };`);
    expect(found).toEqual({
      listed: [["/bin/bash", "-l", "-c", "cat"]],
      stdout: "typed more",
      killed: true,
      again: false,
      ends: [
        [-1, "signal: killed"],
        [-1, "signal: killed"],
      ],
    });
  });
});

it("pty.create returns when the shell has shown its prompt", async () => {
  const shell = "#!/bin/sh\nbusybox sleep 0.5; echo > /tmp/profile-read; echo '$ '; read line\n";
  const found = await request(`
    const root = { user: "root" };
    await sandbox.files.write("/bin/slow", ${JSON.stringify(shell)}, root);
    await sandbox.commands.run("busybox chmod +x /bin/slow; busybox mv /bin/slow /bin/bash", root);
    const terminal = await sandbox.pty.create({ cols: 80, rows: 24, onData() {}, ...root });
    const isRead = await sandbox.files.exists("/tmp/profile-read");
    await sandbox.files.remove("/bin/bash", root);
    await terminal.kill();
    return isRead;`);
  expect(found).toBe(true);
});

it("pty gives a terminal that can be resized, left and found again", async () => {
  const found = await request(`
    let text = "";
    const decoder = new TextDecoder();
    const onData = (data) => (text += decoder.decode(data));
    const until = async (part) => {
      for (let left = 300; left > 0 && !text.includes(part); left--)
        await new Promise((resolve) => setTimeout(resolve, 50));
      if (!text.includes(part)) throw new Error("no " + part + " in " + text);
    };
    const type = (line) => sandbox.pty.sendInput(first.pid, new TextEncoder().encode(line + "\\n"));
    const first = await sandbox.pty.create({ cols: 90, rows: 30, onData, timeoutMs: 0 });
    await type("busybox stty size; echo $TERM");
    await until("30 90");
    await until("xterm-256color");
    await sandbox.pty.resize(first.pid, { cols: 50, rows: 20 });
    await type("busybox stty size");
    await until("20 50");
    await first.disconnect();
    const again = await sandbox.pty.connect(first.pid, { onData });
    await type("echo again $((40 + 2))");
    await until("again 42");
    await type("exit 3");
    return (await again.wait().catch((error) => error)).exitCode;`);
  expect(found).toBe(3);
});

describe("files", () => {
  it("writes, reads, lists, renames and removes", async () => {
    const found = await request(`
      const { files } = sandbox;
      const written = await files.write("/tmp/new/folder/ä b.txt", "content");
      const many = await files.write([
        { path: "/tmp/new/1", data: "one" },
        { path: "/tmp/new/2", data: new Blob([new Uint8Array(2_000_000)]) },
      ]);
      const metadata = { owner: "me" };
      await files.write("/tmp/new/3", "zipped", { gzip: true, metadata });
      const text = await files.read("/tmp/new/folder/ä b.txt");
      const zipped = await files.read("/tmp/new/3");
      const empty = (await files.write("/tmp/new/4", ""), await files.read("/tmp/new/4"));
      const info = await files.getInfo("/tmp/new/3");
      const made = [await files.makeDir("/tmp/new/deep/er"), await files.makeDir("/tmp/new/deep")];
      const list = await files.list("/tmp/new", { depth: 2 });
      const renamed = await files.rename("/tmp/new/1", "/tmp/new/moved/1");
      const before = await files.exists("/tmp/new/moved/1");
      await files.remove("/tmp/new/moved");
      const missing = await files.read("/tmp/new/moved/1").catch((error) => error.name);
      const folder = await files.read("/tmp/new").catch((error) => error.name);
      return {
        written, many: many.map((one) => one.name), text, zipped, empty, made, missing, folder,
        info: [info.name, info.type, info.size, info.mode, info.permissions, info.owner, info.metadata],
        list: list.map((one) => [one.path, one.type, one.size]),
        renamed: renamed.path, before, after: await files.exists("/tmp/new/moved/1"),
      };`);
    expect(found).toEqual({
      written: { name: "ä b.txt", type: "file", path: "/tmp/new/folder/ä b.txt" },
      many: ["1", "2"],
      text: "content",
      zipped: "zipped",
      empty: "",
      made: [true, false],
      missing: "FileNotFoundError",
      folder: "InvalidArgumentError",
      info: ["3", "file", 6, 0o644, "-rw-r--r--", "root", { owner: "me" }],
      list: [
        ["/tmp/new/1", "file", 3],
        ["/tmp/new/2", "file", 2_000_000],
        ["/tmp/new/3", "file", 6],
        ["/tmp/new/4", "file", 0],
        ["/tmp/new/deep", "dir", expect.any(Number)],
        ["/tmp/new/deep/er", "dir", expect.any(Number)],
        ["/tmp/new/folder", "dir", expect.any(Number)],
        ["/tmp/new/folder/ä b.txt", "file", 7],
      ],
      renamed: "/tmp/new/moved/1",
      before: true,
      after: false,
    });
  });

  it("watches folders, also those that are made later", async () => {
    const found = await request(`
      const { files, commands } = sandbox;
      await files.makeDir("/tmp/watched");
      const events = [];
      const watch = await files.watchDir("/tmp/watched", (event) => events.push(event), {
        recursive: true, includeEntry: true,
      });
      const until = async (type, name) => {
        for (let left = 200; left > 0; left--) {
          if (events.some((one) => one.type === type && one.name === name)) return true;
          await new Promise((resolve) => setTimeout(resolve, 50));
        }
        return false;
      };
      await commands.run("mkdir -p /tmp/watched/a/b");
      const seen = [await until("create", "a"), await until("create", "a/b")];
      await commands.run("cd /tmp/watched; echo 1 > a/b/c; busybox mv a/b/c d; busybox rm d");
      for (const [type, name] of [["write", "a/b/c"], ["rename", "a/b/c"], ["remove", "d"]])
        seen.push(await until(type, name));
      await watch.stop();
      const entry = events.find(({ name }) => name === "a")?.entry;
      return [...seen, entry?.type];`);
    expect(found).toEqual([true, true, true, true, true, "dir"]);
  });

  it("gives URLs that need no token, but their signature", async () => {
    const found = await request(`
      const up = await sandbox.uploadUrl("/tmp/by-url", { useSignatureExpiration: 60 });
      const form = new FormData();
      form.append("file", new Blob(["by url"]), "ignored");
      const sent = await fetch(up, { method: "POST", body: form });
      const down = await sandbox.downloadUrl("/tmp/by-url");
      const got = await fetch(down);
      const part = await fetch(down, { headers: { range: "bytes=3-" } });
      const wrong = await fetch(down.replace("by-url", "other"));
      const late = await sandbox.downloadUrl("/tmp/by-url", { useSignatureExpiration: -5 });
      return [
        sent.status, got.headers.get("content-length"), await got.text(),
        part.status, await part.text(), wrong.status, await (await fetch(late)).json(),
      ];`);
    const expired = { code: 401, message: "signature is already expired" };
    expect(found).toEqual([200, "6", "by url", 206, "url", 401, expired]);
  });

  it("writes or refuses every part of a form", async () => {
    const found = await request(`
      const send = async (parts, headers) => {
        const body = new FormData();
        for (const part of parts) body.append(...part);
        const url = await sandbox.uploadUrl("/tmp/form");
        const response = await fetch(url, { method: "POST", body, headers });
        return (await response.json()).message ?? sandbox.files.read("/tmp/form");
      };
      return [
        await send([["file", "no file name"]]),
        await send([["other", "text"]]),
        await send([["file", "one"], ["file", "two"]]),
        await send([["file", "one"]], { "content-encoding": "br" }),
      ];`);
    expect(found).toEqual([
      "no file name",
      'the form\'s part "other" is no file: name it file',
      "the form has several files for /tmp/form; only the first was written",
      "Content-Encoding br is not supported: use gzip",
    ]);
  });

  it("follows the links that a user has made in /tmp", async () => {
    const found = await request(`
      const { commands, files } = sandbox;
      const as = { user: "1234" };
      await commands.run("busybox chmod 1777 /tmp");
      await commands.run(
        "cd /tmp; mkdir own; echo old > own/file; for p in 'own/file to-file' 'own to-folder' " +
        "'own/later to-none'; do busybox ln -s $p; done", as);
      await files.write("/tmp/to-file", "new", { ...as, metadata: { by: "link" } });
      await files.write("/tmp/to-none", "created", as);
      await files.write("/tmp/to-folder/deep/er", "below", as);
      const watch = await files.watchDir("/tmp/to-folder", () => {}, as);
      await watch.stop();
      return {
        texts: await Promise.all(["to-file", "own/file", "own/later"].map((name) => files.read("/tmp/" + name, as))),
        list: (await files.list("/tmp/to-folder", { ...as, depth: 2 })).map((one) => one.name + " " + one.owner),
        mode: (await files.getInfo("/tmp/to-folder", as)).mode,
        metadata: (await files.getInfo("/tmp/own/file", as)).metadata,
      };`);
    expect(found).toEqual({
      texts: ["new", "new", "created"],
      list: ["deep 1234", "er 1234", "file 1234", "later 1234"],
      mode: 0o755,
      metadata: { by: "link" },
    });
  });

  it("keeps the names of several files that are written at once", async () => {
    const names = ['say "a"', "two\nlines\r", "100% b%20c", "back\\slash", "ä;語=1"];
    const found = await request(`
      const paths = ${JSON.stringify(names)}.map((name) => "/tmp/names/" + name);
      await sandbox.files.write(paths.map((path) => ({ path, data: "x" })));
      return (await sandbox.files.list("/tmp/names")).map((one) => one.name);`);
    expect(found).toEqual(names.toSorted());
  });

  it("gives the absolute path at which a link ends", async () => {
    const found = await request(`
      await sandbox.commands.run(
        "mkdir -p /tmp/l/a/b; cd /tmp/l; : > a/real; for p in 'a/b dir' '../real a/b/up' " +
        "'dir/up chain' 'none broken' 'loop loop'; do busybox ln -s $p; done");
      const listed = (await sandbox.files.list("/tmp/l")).filter((one) => one.symlinkTarget);
      const { symlinkTarget } = await sandbox.files.getInfo("/tmp/l/dir/up");
      return { symlinkTarget, ...Object.fromEntries(listed.map((one) => [one.name, one.symlinkTarget])) };`);
    expect(found).toMatchObject({
      symlinkTarget: "/tmp/l/a/real",
      chain: "/tmp/l/a/real",
      dir: "/tmp/l/a/b",
    });
  });

  it("composes a file from parts, which stay if one is missing", async () => {
    const found = await request(`
      await sandbox.files.write([{ path: "/tmp/p/1", data: "one " }, { path: "/tmp/p/2", data: "two" }]);
      const compose = async (source_paths) => {
        const body = { source_paths, destination: "/tmp/p/whole" };
        const { response } = await sandbox.envdApi.api.POST("/files/compose", { body });
        return [response.status, (await sandbox.files.list("/tmp/p")).map(({ name }) => name)];
      };
      return [
        await compose(["/tmp/p/1", "/tmp/p/3"]),
        await compose(["/tmp/p/1", "/tmp/p/2"]),
        await sandbox.files.read("/tmp/p/whole"),
      ];`);
    expect(found).toEqual([[404, ["1", "2"]], [200, ["whole"]], "one two"]);
  });
});
