/** Debug bundles with guests' output, for a caller who is no admin, and of a stopped daemon. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { leaksIn } from "../support/debug-bundle.ts";
import {
  bundle,
  config,
  daemon,
  dir,
  failedBoot,
  file,
  plant,
  secrets,
  usePlantedSecrets,
} from "./setup/planted-secrets.ts";

usePlantedSecrets();

describe("the debug bundle of a running daemon", () => {
  it("has the output of guests on request, without the values that they were given", async () => {
    const admin = ["--server", daemon.url, "--token", plant("API token")];
    const files = await bundle(...admin, "--guest-output");
    expect(files[`jobs/${failedBoot.job_id}.log`]).toMatch(/printed .*A=\(hidden\)/);
    expect(leaksIn(files, secrets)).toEqual([]);
  });

  it("is only for admins, and replaces no file", async () => {
    const writer = bundle("--server", daemon.url, "--token", plant("access token"));
    await expect(writer).rejects.toThrow("needs the role admin");
    await expect(bundle(join(dir, "log"))).rejects.toThrow("exists already");
  });
});

describe("the debug bundle of a daemon that is down", () => {
  beforeAll(async () => {
    await daemon.kill();
    return () => daemon.start();
  });

  it("has host, configuration and the log, and no secret", async () => {
    const files = await bundle("--log", join(dir, "log"));
    expect(leaksIn(files, secrets)).toEqual([]);
    expect(files["README.txt"]).toContain("not included: the daemon's state: no daemon responds");
    expect(files["config.toml"]).toContain('join = "(hidden)"  # file');
    expect(files["data-folder.json"]).toContain("cluster.json");
    expect(files["stored-log.jsonl"]).toContain('"code":"registry_unauthorized"');
  });

  it.each([
    [`listen = "${plant("misplaced value")}"`, "listen = (hidden): must be HOST:PORT"],
    [`password = "${plant("misplaced value")}`, "not valid TOML"],
  ])("explains why it cannot start, without quoting the file (%#)", async (line, problem) => {
    const log = await readFile(join(dir, "log"), "utf8");
    onTestFinished(async () => {
      await file("config.toml", config);
      await file("log", log);
    });
    await file("config.toml", `${config}\n${line}\n`);
    const { stderr } = await daemon.cli(["daemon", "--config", join(dir, "config.toml")]);
    await file("log", stderr);
    const files = await bundle("--data-dir", daemon.dataDir);
    expect(leaksIn(files, secrets)).toEqual([]);
    expect(files["config-check.txt"]).toContain(problem);
    expect(files["stored-log.jsonl"]).toContain(problem);
  });
});
