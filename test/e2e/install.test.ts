/** The package works when npm installs it, from a tarball and from a git repository. */
import { execFile, execFileSync } from "node:child_process";
import { existsSync, lstatSync, mkdirSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, test } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { listProjectFiles } from "../../scripts/lib/project-files.mjs";
import { fetchSandbox } from "../support/fetch-sandbox.ts";
import { guestDaemon } from "../support/guest-daemon.ts";
import { guestAssets, guestDir } from "../support/guest.ts";
import { installNode } from "../support/node-releases.ts";
import { npmEnvironment } from "../support/npm.ts";
import { scaled } from "../support/time-scale.ts";

/** The settings of this project's .npmrc, which npm passes on, are not those of a user. */
const env = Object.fromEntries(
  Object.entries(npmEnvironment()).filter(([name]) => !/^npm_config_(omit_|audit|fund)/.test(name)),
);
const run = (file: string, args: string[], cwd = dir, PATH = env["PATH"]) =>
  promisify(execFile)(file, args, { cwd, env: { ...env, PATH } });
const source = join(import.meta.dirname, "../..");
const dir = mkdtempSync(join(tmpdir(), "tc-install-"));
const repository = join(dir, "repository");
const QUIET = ["--no-audit", "--no-fund"];
const ALLOW_GIT = "--allow-git=all";
const git = (...args: string[]) => execFileSync("git", args, { cwd: repository });
const commit = (...args: string[]) =>
  git("-c", "user.name=test", "-c", "user.email=test@example.org", "commit", "--quiet", ...args);

/** Commits the current sources to a repository of their own, without node_modules and dist. */
beforeAll(async () => {
  await guestAssets();
  await assembleDemoImage(join(dir, "image"));
  mkdirSync(repository);
  const input = listProjectFiles(source).join("\0");
  const pack = ["-c", "--null", "-T", "-"];
  const files = execFileSync("tar", pack, { cwd: source, input, maxBuffer: 2 ** 30 });
  execFileSync("tar", ["-x", "-C", repository], { input: files });
  git("init", "--quiet");
  git("add", "--all");
  commit("--message", "All files");
});
afterAll(() => rmSync(dir, { recursive: true, force: true }));

/** Runs a template's sandbox with an installed package, whose folder is given. */
async function mainJob(folder: string): Promise<void> {
  const daemon = await guestDaemon([], { main: join(folder, "dist/daemon/main.js") });
  try {
    await daemon.start();
    const job = await daemon.submit({
      source_image_ref: `oci:${join(dir, "image")}:demo`,
      writable_layer_size: "64Mi",
      exposed_ports: [8080],
      container_overrides: {
        resources: { cpu: "1000m", mem: "128Mi" },
        probe: { port: 8080, path: "/health", timeout_ms: 120_000 },
      },
    });
    expect(await daemon.ended(job.job_id)).toMatchObject({ status: "READY" });
    const { template_id } = job;
    const { status, body } = await daemon.request("POST", "/v1/sandboxes", { template_id });
    expect({ status, body }).toMatchObject({ status: 201, body: { status: "RUNNING" } });
    expect(await fetchSandbox(body, "/")).toBe("hello from a sandbox\n");
  } finally {
    await daemon.remove();
  }
}

test(
  "a fresh clone's tarball is installed without a warning about Node.js, and works",
  async () => {
    const packed = join(dir, "packed");
    mkdirSync(packed);
    await run("npm", ["pack", "--pack-destination", packed], repository);
    rmSync(join(repository, "node_modules"), { recursive: true });
    const [tarball = ""] = readdirSync(packed);
    const prefix = join(dir, "global");
    const options = ["--global", "--prefix", prefix, ...QUIET];
    const { stderr } = await run("npm", ["install", ...options, join(packed, tarball)]);
    expect(stderr).not.toContain("EBADENGINE");
    const { stdout } = await run(join(prefix, "bin/templatecenter"), ["--version"]);
    expect(stdout).toMatch(/^\d+\.\d+\.\d+\n$/);
    const units = ["--prefix", join(dir, "usr"), "--config-dir", join(dir, "etc")];
    const install = ["install-units", ...units];
    await run(join(prefix, "bin/templatecenter"), [...install, "--cubemastercli"]);
    const old = join(prefix, "bin/cubemastercli");
    expect((await run(old, ["version"])).stdout).toMatch(/^cubemastercli of templatecenter \d/);
    await run(join(prefix, "bin/templatecenter"), [...install, "--remove"]);
    expect(existsSync(old)).toBe(false);
    const installed = join(prefix, "lib/node_modules/templatecenter");
    expect(existsSync(join(installed, "dist/daemon/runtime/assets/musl-licence.txt"))).toBe(true);
    await mainJob(installed);
    const flags = `--runs 1 --burst 2 --timeout ${scaled(180)} --json`.split(" ");
    const doctor = await promisify(execFile)(
      join(prefix, "bin/templatecenter"),
      ["--data-dir", join(dir, "unused"), "doctor", "--sandboxes", ...flags],
      { cwd: dir, env: { ...env, TEMPLATECENTER_GUEST_DIR: guestDir } },
    );
    expect(JSON.parse(doctor.stdout)).toHaveProperty("sandboxes.figures.run_ms");
  },
  scaled(600_000),
);

test("a git repository is built by its installation, and works", async () => {
  const folder = join(dir, "empty");
  mkdirSync(folder);
  await run("npm", ["install", ...QUIET, ALLOW_GIT, `git+file://${repository}`], folder);
  await mainJob(join(folder, "node_modules/templatecenter"));
});

test(
  "a git repository is installed globally, and then replaced by npm 12",
  async () => {
    const prefix = join(dir, "global-from-git");
    const folder = join(prefix, "lib/node_modules/templatecenter");
    for (const round of ["first", "second"]) {
      const PATH = round === "first" ? env["PATH"] : await installNode(dir, "26.15.1", "12.2.3");
      const url = `git+file://${repository}`;
      await run(
        "npm",
        ["install", "--global", "--prefix", prefix, ...QUIET, ALLOW_GIT, url],
        dir,
        PATH,
      );
      // A link would lead to npm's temporary clone.
      expect(lstatSync(folder).isDirectory(), round).toBe(true);
      const { stdout } = await run(join(prefix, "bin/templatecenter"), ["--version"]);
      expect(stdout, round).toMatch(/^\d+\.\d+\.\d+\n$/);
      // A new commit, so that npm has something to replace the installation with.
      commit("--allow-empty", "--message", "Next version");
    }
    await mainJob(folder);
  },
  scaled(900_000),
);
