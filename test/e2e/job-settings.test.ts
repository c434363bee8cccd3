/** Jobs that fail because of their daemon's settings: a wrong saved login, or a deadline. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { TestDaemon } from "../support/daemon.ts";
import { leftovers } from "../support/leftovers.ts";
import {
  demo,
  dir,
  locked,
  request,
  slow,
  useFailingRegistries,
} from "./setup/failing-registries.ts";

useFailingRegistries();

describe("a job that must fail", () => {
  it("succeeds by a redo once the saved login is right, without a restart", async () => {
    const saved = join(dir, "logins.json");
    const env = { REGISTRY_AUTH_FILE: saved };
    const own = await TestDaemon.make("rootfs", [], { env });
    const save = (password: string) => {
      const auth = Buffer.from(`user:${password}`).toString("base64");
      return writeFile(saved, JSON.stringify({ auths: { [locked.host]: { auth } } }));
    };
    try {
      await save("wrong");
      await own.start();
      const login = { registry_username: "other", registry_password: "wrong" };
      const first = await own.submit(request(`${locked.host}/demo:demo`, login));
      const { template_id, error_message } = await own.ended(first.job_id);
      expect(error_message).toContain("refused the login of other given for this pull");
      const redo = async () => {
        const { body } = await own.request("POST", `/v1/templates/${template_id}/redo`, {});
        return own.ended(String(body["job_id"]));
      };
      expect((await redo()).error_message).toContain(`refused the login of user from ${saved}`);
      await save("right");
      expect(await redo()).toMatchObject({ status: "READY", template_id });
    } finally {
      await own.remove();
    }
  });

  it("ends with job_deadline_exceeded when it takes too long", async () => {
    const hasty = await TestDaemon.make("rootfs", ["--job-deadline", "1s"]);
    try {
      await hasty.start();
      slow.bytesPerSecond = 20_000;
      const job = await hasty.ended((await hasty.submit(request(demo()))).job_id);
      expect(job).toMatchObject({ status: "FAILED", error_code: "job_deadline_exceeded" });
      expect(await hasty.names("artifacts/sha256")).toEqual([]);
      expect(await leftovers(hasty)).toEqual([]);
    } finally {
      slow.bytesPerSecond = Infinity;
      await hasty.remove();
    }
  });
});
