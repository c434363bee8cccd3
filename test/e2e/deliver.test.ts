/** A guest resumes from its frozen memory on a node that has never booted its template. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { fetchSandbox } from "../support/fetch-sandbox.ts";
import { TestDaemon, waitFor, type Row } from "../support/daemon.ts";
import { startMember, startWebDaemon } from "../support/guest-daemon.ts";

let templateId: string;
const daemons: TestDaemon[] = [];

const daemon = (index: number): TestDaemon => {
  const found = daemons[index];
  if (found === undefined) throw new Error(`there is no daemon ${index}`);
  return found;
};

beforeAll(async () => {
  const web = await startWebDaemon();
  templateId = web.templateId;
  daemons.push(web.daemon);
  daemons.push(await startMember(web.daemon, "b"));
});

afterAll(async () => {
  await Promise.all(daemons.map((one) => one.remove()));
});

async function start(index: number, template_id: string, sandbox_id: string): Promise<Row> {
  const sandbox = { template_id, sandbox_id };
  const { status, body } = await daemon(index).request("POST", "/v1/sandboxes", sandbox);
  expect({ status, body }).toMatchObject({ status: 201, body: { status: "RUNNING" } });
  return body;
}
const note = async (sandbox: Row, word = "") =>
  (await fetchSandbox(sandbox, `/cgi-bin/note?${word}`)).trim();

it("is delivered to a second node, where the guest resumes from its memory", async () => {
  const sandbox = await start(0, templateId, "sb-here");
  expect(await note(sandbox, "moved")).toBe("moved");
  const frozen = await daemon(0).request("POST", "/v1/sandboxes/sb-here/snapshots", {});
  expect(frozen).toMatchObject({ status: 201, body: { status: "READY" } });
  const id = String(frozen.body["snapshot_id"]);
  expect(await note(sandbox, "later")).toBe("later");
  const delivered = await daemon(1).request("POST", `/v1/snapshots/${id}/nodes`, { nodes: ["b"] });
  expect(delivered, JSON.stringify(delivered.body)).toMatchObject({
    status: 200,
    body: { operation: "DELIVER", status: "READY", nodes: ["b"] },
  });
  const far = await start(1, id, "sb-there");
  expect(far).toMatchObject({ snapshot_id: id, template_id: templateId });
  expect(await note(far)).toBe("moved");
  expect(await note(far, "there")).toBe("there");
  expect(await note(sandbox)).toBe("later");
  expect(await daemon(1).items(`/v1/templates/${templateId}/replicas`)).toMatchObject([
    { node_id: "a" },
  ]);

  await daemon(1).request("DELETE", "/v1/sandboxes/sb-there");
  expect((await daemon(1).request("DELETE", `/v1/snapshots/${id}`)).status).toBe(200);
  await waitFor("its files to go from both", async () => {
    const left = await Promise.all(daemons.map((one) => one.names("templates")));
    return !left.flat().some((name) => name.startsWith(id));
  });
  await waitFor("all that was frozen to go from the second", async () => {
    await daemon(1).request("POST", "/v1/gc");
    return (await daemon(1).items("/v1/artifacts")).length === 1;
  });
  await daemon(0).request("DELETE", "/v1/sandboxes/sb-here");
});
