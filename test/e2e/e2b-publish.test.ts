/** E2B's CLI publishes templates, with two projects on two real daemons. */
import { expect, it } from "vitest";
import { e2bCli } from "../support/e2b-cli.ts";
import { admin, nodes, other, own, useTwoProjects } from "./setup/two-projects.ts";

useTwoProjects();

it("E2B's CLI publishes a project's template for the others, and takes it back", async () => {
  const { body: sandbox } = await own(0, "POST", "/v1/sandboxes", { template_id: "web" });
  const commit = { sandbox_id: sandbox["sandbox_id"], display_name: "tool" };
  const { body: job } = await own(0, "POST", "/v1/templates/commit", commit);
  const read = async () => (await own(0, "GET", `/v1/jobs/${String(job["job_id"])}`)).body;
  await expect.poll(read).toMatchObject({ status: "READY" });
  const key = await admin(0, "POST", "/v1/tokens", { project: "own", role: "write", e2b: true });
  const env = { E2B_API_KEY: String(key.body["token"]), E2B_API_URL: `${nodes[0]!.url}/e2b` };
  const find = () => other(0, "GET", "/e2b/templates/aliases/own%2Ftool:default");
  expect(await find()).toMatchObject({ status: 404 });
  const published = await e2bCli(["template", "publish", "--yes", "tool"], env);
  expect(published.stdout, published.stderr).toContain("own/tool");
  expect(await find()).toMatchObject({ status: 200, body: { public: true } });
  await e2bCli(["template", "unpublish", "--yes", "tool"], env);
  expect(await find()).toMatchObject({ status: 404 });
});
