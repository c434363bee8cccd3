/** The package works when npm installs it from a tarball. */
import { execFile } from "node:child_process";
import { existsSync, mkdirSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { guestDir } from "../support/guest.ts";
import { scaled } from "../support/time-scale.ts";
import {
  dir,
  env,
  mainJob,
  QUIET,
  repository,
  run,
  useRepository,
} from "./setup/package-repository.ts";

useRepository();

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
