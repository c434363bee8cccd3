/** Snapshots over a crash, by the command line, and in commits and exports. */
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { waitFor, type Row } from "../support/daemon.ts";
import { guestDaemon } from "../support/guest-daemon.ts";
import {
  daemon,
  note,
  snapshot,
  start,
  templateId,
  useNoteSandboxes,
} from "./setup/note-sandboxes.ts";

let dir: string;

useNoteSandboxes();

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-snapshot-"));
});
afterAll(() => rm(dir, { recursive: true, force: true }));

describe("a running sandbox", () => {
  it("survives a kill of the daemon during the freeze, and the operation is settled", async () => {
    const sandbox = await start(templateId, "sb-three");
    await note(sandbox, "alive");
    const path = "/v1/sandboxes/sb-three/snapshots";
    const requested = daemon.request("POST", path, { request_id: "cut" }).catch(() => undefined);
    const active = async () =>
      (await daemon.items("/v1/jobs")).find((job) => job["operation"] === "SNAPSHOT_CREATE");
    const job = await waitFor("the operation", async () => {
      const found = await active();
      if (found?.["status"] !== "RUNNING") return undefined;
      // Until the snapshot's record exists, only the job must be settled.
      const record = await daemon.request("GET", `/v1/snapshots/${String(found["resource_id"])}`);
      return record.status === 200 ? found : undefined;
    });
    await daemon.kill();
    await requested;
    await daemon.start();
    const operation = `/v1/snapshot-operations/${String(job["job_id"])}`;
    const settled = await waitFor("it to be settled", async () => {
      const found = await daemon.get(operation);
      return ["READY", "FAILED"].includes(String(found["status"])) ? found : undefined;
    });
    const left = await daemon.get(`/v1/snapshots/${String(settled["snapshot_id"])}`);
    expect(left["status"]).toBe(settled["status"]);
    expect(await note(await daemon.get("/v1/sandboxes/sb-three"))).toBe("alive");
    const again = await snapshot("sb-three", { request_id: "after" });
    expect((await daemon.get(`/v1/snapshots/${again}/nodes`))["items"]).toHaveLength(1);
    await daemon.request("DELETE", "/v1/sandboxes/sb-three");
  });

  it("is frozen and rolled back from the command line", async () => {
    const sandbox = await start(templateId, "sb-four");
    await note(sandbox, "one");
    const made = await daemon.cli(["snapshot", "create", "sb-four", "--name", "cli", "--json"]);
    expect(made.code).toBe(0);
    const id = String((JSON.parse(made.stdout) as Row)["snapshot_id"]);
    const list = await daemon.cli(["snapshot", "list", "--sandbox", "sb-four"]);
    expect(list.stdout).toMatch(new RegExp(`${id} +cli +READY +sb-four`));
    await note(sandbox, "two");
    expect((await daemon.cli(["snapshot", "rollback", "sb-four", id])).code).toBe(0);
    expect(await note(await daemon.get("/v1/sandboxes/sb-four"))).toBe("one");
    const used = await daemon.cli(["snapshot", "delete", id]);
    expect(used.code).toBe(4);
    expect(used.stderr).toContain("active runtime ref of sb-four@");
    await daemon.request("DELETE", "/v1/sandboxes/sb-four");
    const gone = await daemon.cli(["snapshot", "delete", id]);
    expect(gone).toMatchObject({ code: 0, stdout: `snapshot deleted: ${id}\n` });
    expect((await daemon.cli(["snapshot", "info", id])).code).toBe(3);
  });

  it("becomes a template with the data its guest has just written, in memory and on disk", async () => {
    const origin = await start(templateId, "sb-origin");
    expect(await note(origin, "fresh")).toBe("fresh");
    const requested = await daemon.request("POST", "/v1/templates/commit", {
      sandbox_id: "sb-origin",
    });
    expect(requested.status).toBe(202);
    const job = await daemon.ended(String(requested.body["job_id"]));
    expect(job).toMatchObject({ status: "READY", ready_node_count: 1 });
    expect(job).not.toHaveProperty("warning");
    const committed = `/v1/templates/${job.template_id}`;
    expect(await note(await start(job.template_id, "sb-frozen"))).toBe("fresh");
    await daemon.request("DELETE", "/v1/sandboxes/sb-frozen");
    const redo = await daemon.request("POST", `${committed}/redo`, {
      memory_only: true,
      discard_memory: true,
    });
    const redone = await daemon.ended(String(redo.body["job_id"]));
    expect(redone).toMatchObject({ status: "READY" });
    expect(await note(await start(job.template_id, "sb-booted"))).toBe("fresh");
    for (const id of ["sb-origin", "sb-booted"])
      await daemon.request("DELETE", `/v1/sandboxes/${id}`);
    expect((await daemon.request("DELETE", committed)).status).toBe(200);
  });

  it("is exported, and continues in another cluster", async () => {
    const sandbox = await start(templateId, "sb-carried");
    expect(await note(sandbox, "carried")).toBe("carried");
    const id = await snapshot("sb-carried", { display_name: "far" });
    const bundle = join(dir, "far.bundle");
    const exported = await daemon.cli(["snapshot", "export", id, "-o", bundle]);
    expect(exported).toMatchObject({ code: 0, stderr: "" });
    const bytes = await readFile(bundle);
    const other = await guestDaemon();
    const upload = async (query: string) => {
      const headers = { "content-type": "application/x-tar" };
      const options = { method: "POST", body: bytes, headers };
      const response = await other.fetch(other.url, `/v1/import${query}`, options);
      return { status: response.status, body: (await response.json()) as Row };
    };
    try {
      await other.start();
      const refused = await upload("");
      expect(refused).toMatchObject({ status: 403, body: { code: "bundle_untrusted" } });
      const imported = await upload(`?trust=${String(refused.body["key"])}`);
      expect(imported).toMatchObject({
        status: 201,
        body: { template_id: id, kind: "snapshot", outcome: "imported" },
      });
      // The row is durable: a restarted daemon still has it.
      await other.kill();
      await other.start();
      const [here] = await other.items("/v1/snapshots");
      expect(here).toMatchObject({ snapshot_id: id, status: "READY", display_name: "far" });
      const body = { template_id: id, sandbox_id: "sb-far" };
      const started = await other.request("POST", "/v1/sandboxes", body);
      expect(started).toMatchObject({ status: 201, body: { status: "RUNNING", snapshot_id: id } });
      expect(await note(started.body)).toBe("carried");
      expect(await note(started.body, "there")).toBe("there");
      expect(await note(sandbox)).toBe("carried");
      await other.request("DELETE", "/v1/sandboxes/sb-far");
      const deleted = await other.request("DELETE", `/v1/snapshots/${id}`);
      expect(deleted).toMatchObject({ status: 200 });
      await waitFor("its files to go", async () => (await other.names("templates")).length === 0);
      expect(await other.names("work/artifacts")).toEqual([]);
    } finally {
      await other.remove();
      await daemon.request("DELETE", "/v1/sandboxes/sb-carried");
    }
  });
});
