/** A repository with the current sources, and a check of the package that npm installs from it. */
import { execFile, execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect } from "vitest";
import { assembleDemoImage } from "../../../scripts/lib/demo-image.mjs";
import { listProjectFiles } from "../../../scripts/lib/project-files.mjs";
import { fetchSandbox } from "../../support/fetch-sandbox.ts";
import { guestDaemon } from "../../support/guest-daemon.ts";
import { guestAssets } from "../../support/guest.ts";
import { npmEnvironment } from "../../support/npm.ts";

/** The settings of this project's .npmrc, which npm passes on, are not those of a user. */
export const env = Object.fromEntries(
  Object.entries(npmEnvironment()).filter(([name]) => !/^npm_config_(omit_|audit|fund)/.test(name)),
);
export const run = (file: string, args: string[], cwd = dir, PATH = env["PATH"]) =>
  promisify(execFile)(file, args, { cwd, env: { ...env, PATH } });
const source = join(import.meta.dirname, "../../..");
export let dir: string;
export let repository: string;
export const QUIET = ["--no-audit", "--no-fund"];
const git = (...args: string[]) => execFileSync("git", args, { cwd: repository });
export const commit = (...args: string[]) =>
  git("-c", "user.name=test", "-c", "user.email=test@example.org", "commit", "--quiet", ...args);

/** Commits the current sources to a repository of their own, without node_modules and dist. */
export function useRepository(): void {
  beforeAll(async () => {
    dir = mkdtempSync(join(tmpdir(), "tc-install-"));
    repository = join(dir, "repository");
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
}

/** Runs a template's sandbox with an installed package, whose folder is given. */
export async function mainJob(folder: string): Promise<void> {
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
