/** An agent works on a git repository through MCP, with a token that it never gets. */
import { execFileSync, spawn } from "node:child_process";
import { chmodSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { afterAll, beforeAll, expect, test } from "vitest";
import { makeBaseImage } from "../support/base-images.ts";
import { buildExecutable } from "../support/build.ts";
import type { TestDaemon } from "../support/daemon.ts";
import { guestDaemon } from "../support/guest-daemon.ts";
import { VALUE, openSecretServer } from "../support/secret-server.ts";
import { openSmallInternet } from "../support/small-internet.ts";
import { connectMcp } from "./setup/mcp-client.ts";

const HOST = "git.example.test";
const dir = mkdtempSync(join(tmpdir(), "tc-mcp-git-"));
const web = await openSecretServer();
const { namespace, close } = await openSmallInternet({ 443: web.server });
let daemon: TestDaemon;
let image: string;

const git = (...args: string[]) =>
  String(execFileSync("git", ["-c", "user.name=a", "-c", "user.email=a@b", ...args], { cwd: dir }));

/** Serves a repository with git's own programs, to requests that have the secret's value. */
function serveRepository(name: string): void {
  git("clone", "-q", "--bare", "source", name);
  for (const service of ["upload-pack", "receive-pack"]) {
    for (const isListing of [true, false]) {
      const path = isListing ? `info/refs?service=git-${service}` : `git-${service}`;
      web.handlers.set(`/${name}/${path}`, (request, response) => {
        if (request.headers.authorization !== `Basic ${btoa(`agent:${VALUE}`)}`)
          return void response.writeHead(401, { "www-authenticate": "Basic" }).end();
        const type = `application/x-git-${service}-${isListing ? "advertisement" : "result"}`;
        response.writeHead(200, { "content-type": type });
        const title = `# service=git-${service}\n`;
        if (isListing) response.write(`00${(title.length + 4).toString(16)}${title}0000`);
        const options = ["--stateless-rpc", ...(isListing ? ["--advertise-refs"] : [])];
        const child = spawn("git", [service, ...options, name], { cwd: dir });
        request.pipe(child.stdin);
        child.stdout.pipe(response);
      });
    }
  }
}

beforeAll(async () => {
  mkdirSync(join(dir, "source"));
  writeFileSync(join(dir, "source/sum.sh"), "sum() {\n  echo $(($1 - $2))\n}\n");
  writeFileSync(join(dir, "source/test.sh"), "source ./sum.sh\n[[ $(sum 2 3) == 5 ]]\n");
  git("-C", "source", "init", "-q", "-b", "main");
  git("-C", "source", "add", ".");
  git("-C", "source", "commit", "-qm", "Add sum");
  for (const name of ["app.git", "payroll.git"]) serveRepository(name);
  image = await makeBaseImage(dir, "tools", {
    programs: ["/bin/bash", "/usr/bin/git", `${git("--exec-path").trim()}/git-remote-https`],
    config: { User: "app", WorkingDir: "/home/app" },
    prepare: (tree) => chmodSync(join(tree, "home/app"), 0o777),
  });
  const env = { TEMPLATECENTER_REGISTRY_CA_FILE: join(dir, "ca.pem") };
  writeFileSync(env.TEMPLATECENTER_REGISTRY_CA_FILE, web.authority.certificate);
  daemon = await guestDaemon([], { namespace, env });
  await daemon.start();
  const cli = [await buildExecutable(), "--data-dir", daemon.dataDir];
  const create = ["secret", "create", "GIT_TOKEN", "--host", HOST];
  const rules = ["--http", `allow ${HOST}/app.git/*`, "--http", "deny *"];
  await execa(process.execPath, [...cli, ...create, ...rules], { input: VALUE });
});
afterAll(async () => {
  await daemon.remove();
  close();
  rmSync(dir, { recursive: true });
});

test("an agent clones, edits, tests, forks and pushes, and cannot reach a second repository", async () => {
  const { client, call, run, sh, fork, progress } = await connectMcp(
    daemon,
    ...["--image", image, "--secret", "GIT_TOKEN", "--allow-out", HOST],
  );
  expect(client.getInstructions()).toContain(`The default image is ${image}.`);
  expect(client.getInstructions()).toContain(
    `GIT_TOKEN (for ${HOST}; rules: allow ${HOST}/app.git/*, deny *)`,
  );
  const box = await call("create_sandbox", { cpus: 1, memory: "256m" });
  expect(progress).not.toEqual([]);
  const clone = (name: string) => `git clone -q "https://agent:$GIT_TOKEN@${HOST}/${name}"`;
  expect(await sh(box, `${clone("app.git")}; id -un; cat app/.git/config`)).toMatch(
    /^app\n.*agent:tc_placeholder_/s,
  );

  const inApp = { working_dir: "app" };
  expect(await run(box, "source test.sh", inApp)).toMatchObject({ exit_code: 1, stderr: "" });
  await call("edit_file", { ...box, path: "app/sum.sh", old_text: "$1 - $2", new_text: "$1 + $2" });
  await call("write_file", { ...box, path: "app/docs/sum.md", content: "Adds.\n" });
  expect(await sh(box, "source test.sh && stat -c %U {sum.sh,docs,docs/sum.md}", inApp)).toBe(
    "app\napp\napp\n",
  );

  const copy = await fork(box);
  const commit = "git -c user.name=agent -c user.email=a@b commit -qm 'Repair sum'";
  await sh(copy, `git add . && ${commit} && git push -q`, inApp);
  expect(git("-C", "app.git", "show", "main:sum.sh", "main:docs/sum.md")).toBe(
    "sum() {\n  echo $(($1 + $2))\n}\nAdds.\n",
  );
  expect(await sh(box, "git log --format=%s", inApp)).toBe("Add sum\n");

  const denied = { exit_code: 128, stderr: expect.stringContaining("403") };
  expect(await run(box, clone("payroll.git"))).toMatchObject(denied);
  const push = `git push "https://agent:$GIT_TOKEN@${HOST}/payroll.git"`;
  expect(await run(copy, push, inApp)).toMatchObject(denied);
  // git first tries without its password.
  const payroll = web.seen.filter(({ url }) => url.includes("payroll"));
  expect(payroll.map(({ headers }) => headers.authorization)).toEqual([undefined, undefined]);
});
