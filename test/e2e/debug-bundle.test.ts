/** Gives a daemon every kind of secret, lets its work fail, and searches its debug bundles. */
import { describe, expect, it } from "vitest";
import { leaksIn } from "../support/debug-bundle.ts";
import {
  bundle,
  failedBoot,
  sandbox,
  secrets,
  usePlantedSecrets,
} from "./setup/planted-secrets.ts";

usePlantedSecrets();

describe("the debug bundle of a running daemon", () => {
  it("has its state and logs, and no secret", async () => {
    const files = await bundle();
    expect(leaksIn(files, secrets)).toEqual([]);
    expect(files["README.txt"]).not.toContain("not included");
    const wanted = {
      "host.json": `"node": "${process.versions.node}"`,
      "data-folder.json": "identity.key",
      "config.toml": 'driver = "exec"  # flag',
      "doctor.txt": "exec: reference 1.0",
      "cluster.json": '"clustered": true',
      "metrics.txt": "templatecenter_http_requests_total",
      "jobs.json": '"error_code": "registry_unauthorized"',
      "sandboxes.json": String(sandbox["sandbox_id"]),
      "snapshots.json": '"status": "READY"',
      "log.jsonl": '"msg":"job failed"',
      "stored-log.jsonl": `"job_id":"${failedBoot.job_id}"`,
      [`jobs/${failedBoot.job_id}.log`]: "the guest did not start",
    };
    for (const [name, text] of Object.entries(wanted)) expect(files[name], name).toContain(text);
    expect(leaksIn(files, { output: "printed {" })).toEqual([]);
  });
});
